"""Read registry logins from a file in the format of Docker's `config.json`. Errors never quote the file's content."""

import base64
import binascii
from collections.abc import Mapping
from pathlib import Path

import msgspec

from beehive.errors import RejectedError

_DOCKER_HUB = ("docker.io", "index.docker.io", "registry-1.docker.io")


class Credentials(msgspec.Struct, frozen=True, kw_only=True):
    """The login for a registry: a user name and password, or an identity token."""

    username: str = ""
    password: str = ""
    identity_token: str = ""
    """An OAuth 2 refresh token, which the registry's token server exchanges for an access token."""

    def __repr__(self) -> str:
        return f"Credentials(username={self.username!r}, password=…)"


class Login(msgspec.Struct, frozen=True):
    """A login as Docker, containerd and K3s store it."""

    auth: str = ""
    """`username:password` in base64."""
    username: str = ""
    password: str = ""
    identitytoken: str = ""
    identity_token: str = ""

    def credentials(self) -> Credentials | None:
        """Return the credentials, or None if the entry has none. Raise ValueError if `auth` is malformed."""
        username, password, token = self.username, self.password, self.identitytoken or self.identity_token
        if self.auth:
            try:
                username, _, password = base64.b64decode(self.auth, validate=True).decode().partition(":")
            except (binascii.Error, UnicodeDecodeError):
                raise ValueError("an 'auth' in it is not a name and a password in base64") from None
        if not token and not (username and password):
            return None
        return Credentials(username=username, password=password, identity_token=token)


class _File(msgspec.Struct):
    auths: dict[str, Login] = {}


def canonical(host: str) -> str:
    """Return the form in which registry hosts are compared: lower case, without `:443`, and one name for Docker Hub."""
    host = host.lower().removesuffix(":443")
    return _DOCKER_HUB[-1] if host in _DOCKER_HUB else host


def parse(data: bytes) -> dict[str, Credentials]:
    """Return the credentials by `host[:port][/path]`. Raise ValueError, which never quotes the content."""
    try:
        logins = msgspec.json.decode(data.removeprefix(b"\xef\xbb\xbf"), type=_File).auths
    except (msgspec.MsgspecError, RecursionError):
        raise ValueError("it is not in the format of Docker's config.json") from None
    found = {}
    for key, login in logins.items():
        scheme, _, rest = key.rpartition("://")
        host, _, path = rest.strip("/").partition("/")
        whole = scheme or path in ("", "v1", "v2")  # The path of a URL is the API's, not a repository's.
        if credentials := login.credentials():
            found[canonical(host) if whole else f"{canonical(host)}/{path}"] = credentials
    return found


def best_match(logins: Mapping[str, Credentials], address: str, repository: str) -> Credentials | None:
    """Return the login with the longest path that contains the repository."""
    key = f"{canonical(address)}/{repository}"
    while key and key not in logins:
        key = key.rpartition("/")[0]
    return logins.get(key)


def credentials_for(
    address: str, file: Path | None, repository: str = "", setting: str = "upgrader.images.authFile"
) -> Credentials | None:
    """Return a repository's credentials, or None if there are none. Blocks. Raise RejectedError for an unusable
    file.
    """
    if file is None:
        return None
    try:
        return best_match(parse(file.read_bytes()), address, repository)
    except OSError as error:
        raise RejectedError(f"{file} ({setting}) cannot be read: {error.strerror}.") from error
    except ValueError as error:
        raise RejectedError(f"{file} ({setting}) cannot be used: {error}.") from None
