"""Read the TLS settings, the login and the request headers for Prometheus from their files.

No error quotes a file's content, which may be a secret.
"""

import base64
import re
import ssl
from pathlib import Path

from beehive.documents import DocumentError, read_text
from beehive.errors import UnavailableError
from modules.clients.net import trust
from modules.rollout.config import Prometheus

_HEADER = re.compile(r"([-!#$%&'*+.^_`|~0-9A-Za-z]+):[ \t]*([!-~][ -~]*)")
_SET_BY_THE_CLIENT = ("connection", "content-length", "content-type", "transfer-encoding")


def tls_context(config: Prometheus) -> ssl.SSLContext:
    """Return the context with the CAs and the client certificate. Blocks. Raises UnavailableError."""
    try:
        uses_system = config.url.lower().startswith("https:") and not config.ca_file
        context = trust.client_context(filter(None, [config.ca_file]), system=uses_system)
    except OSError as error:
        raise UnavailableError(f"rollout.prometheus.caFile cannot be used: {error.strerror or error}") from None
    try:
        if config.cert_file:  # With a password, OpenSSL does not prompt for that of an encrypted key.
            context.load_cert_chain(config.cert_file, config.key_file or None, password="")
    except OSError as error:
        is_content = isinstance(error, ssl.SSLError)
        why = "they must hold a PEM certificate and its unencrypted key" if is_content else error.strerror
        raise UnavailableError(f"rollout.prometheus.certFile and keyFile cannot be used: {why}") from None
    return context


def headers(config: Prometheus) -> dict[str, str]:
    """Return the headers of a request, with the login. Blocks. Raises UnavailableError."""
    listed = _listed_headers(config.headers_file) if config.headers_file else {}
    login = _login(config)
    if login and "authorization" in map(str.lower, listed):
        raise UnavailableError("rollout.prometheus.headersFile sets Authorization, so remove tokenFile or passwordFile")
    return listed | ({"Authorization": login} if login else {})


def _login(config: Prometheus) -> str | None:
    """Return the value of the Authorization header, or None if no login is configured."""
    if config.token_file:
        token = _text("tokenFile", config.token_file).strip()
        if not (token and token.isascii() and token.isprintable()):  # an HTTP library's error would quote it
            raise UnavailableError("rollout.prometheus.tokenFile must hold one line with a token")
        return f"Bearer {token}"
    if not config.username_file:
        return None
    user = _text("usernameFile", config.username_file).strip()
    password = _text("passwordFile", config.password_file).strip("\r\n")
    if not (user and user.isprintable()) or ":" in user:
        raise UnavailableError("rollout.prometheus.usernameFile must hold one line with a name, which has no colon")
    if not password or set(password) & set("\r\n"):
        raise UnavailableError("rollout.prometheus.passwordFile must hold one line with a password")
    return f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"


def _listed_headers(file: str) -> dict[str, str]:
    by_name: dict[str, str] = {}
    for number, line in enumerate(map(str.strip, _text("headersFile", file).splitlines()), 1):
        if not line or line.startswith("#"):
            continue
        header = _HEADER.fullmatch(line)
        where = f"rollout.prometheus.headersFile, line {number}"
        if not header:
            raise UnavailableError(f"{where}: write a header in ASCII, like X-Scope-OrgID: edge")
        name, value = header.groups()
        if name.lower() in (*_SET_BY_THE_CLIENT, *map(str.lower, by_name)):
            raise UnavailableError(f"{where}: {name} is set already; remove this line")
        by_name[name] = value
    return by_name


def _text(setting: str, file: str) -> str:
    try:
        with Path(file).open("rb") as opened:
            return read_text(opened)
    except (OSError, DocumentError) as error:
        why = error.strerror if isinstance(error, OSError) else error
        raise UnavailableError(f"rollout.prometheus.{setting} cannot be read: {why}") from None
