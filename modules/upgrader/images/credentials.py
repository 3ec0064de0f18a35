"""Reads registry credentials from a file in the format of Docker's `config.json` when a registry requires them.

The file's content never appears in an error message, a log or a request file.
"""

import base64
import binascii
from pathlib import Path

import msgspec

from beehive.errors import RejectedError
from modules.upgrader.images.reference import address_of


class Credentials(msgspec.Struct, frozen=True, kw_only=True):
    """A username and password for one registry."""

    username: str
    password: str

    def __repr__(self) -> str:
        return f"Credentials(username={self.username!r}, password=…)"


class _Login(msgspec.Struct):
    auth: str = ""
    """`username:password` in base64."""
    username: str = ""
    password: str = ""


class _File(msgspec.Struct):
    auths: dict[str, _Login] = {}


_FILE = msgspec.json.Decoder(_File)
_WHOLE_REGISTRY = ("", "v1", "v2")


def parse(data: bytes) -> dict[str, Credentials]:
    """Return credentials by the `host[:port]` to connect to. Raises ValueError, which never quotes the content.

    Entries without a username and password, such as credential helper tokens, are skipped. So are entries that apply to
    only part of a registry.
    """
    try:
        logins = _FILE.decode(data).auths
    except (msgspec.MsgspecError, RecursionError):
        raise ValueError("it is not in the format of Docker's config.json") from None
    found = {}
    for key, login in logins.items():
        host, _, path = key.rpartition("://")[2].partition("/")
        username, _, password = _pair(login)
        if username and password and path.strip("/") in _WHOLE_REGISTRY:
            found[address_of(host.lower())] = Credentials(username=username, password=password)
    return found


def _pair(login: _Login) -> tuple[str, str, str]:
    if not login.auth:
        return login.username, ":", login.password
    try:
        return base64.b64decode(login.auth, validate=True).decode().partition(":")
    except (binascii.Error, UnicodeDecodeError):
        raise ValueError("an 'auth' in it is not a name and a password in base64") from None


def credentials_for(address: str, file: Path | None) -> Credentials | None:
    """Return a registry's credentials, or None if there are none. Blocks. Raises RejectedError for an unusable file."""
    if file is None:
        return None
    try:
        return parse(file.read_bytes()).get(address)
    except OSError as error:
        raise RejectedError(f"{file} (upgrader.images.authFile) cannot be read: {error.strerror}.") from error
    except ValueError as error:
        raise RejectedError(f"{file} (upgrader.images.authFile) cannot be used: {error}.") from None
