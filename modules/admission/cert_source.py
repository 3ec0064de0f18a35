"""Load the webhook's certificate from a Secret that all replicas share, or from externally managed files."""

import ssl
import tempfile
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from msgspec import Struct

from beehive.errors import PeerFailedError, RejectedError, RequestTimeoutError, UnavailableError
from beehive.files import read_bytes
from beehive.message import Request
from beehive.messages.kubernetes import GetSecret, NotFound, Patched, PutSecret, Rejected, Unreachable
from modules.admission.certificates import is_ca, is_valid, make_ca, make_server
from modules.admission.config import Config, Files
from modules.admission.registration import service_names
from modules.clients.certificates import Pair

Ask = Callable[[Request[Any]], Awaitable[Any]]
_MAX_CONFLICTS = 20


class Keys(Struct, frozen=True):
    """The serving certificate with its key, and the CA (PEM) that the API server must trust."""

    server: Pair
    ca: bytes


async def keys(config: Config, ask: Ask, now: float) -> Keys:
    """Return the keys to use now.

    Raise UnavailableError if the API server is unreachable, and RejectedError if a file cannot be read or the Secret
    cannot be written.
    """
    if config.files.certificate:
        return _from_files(config.files)
    return await _from_secret(config, ask, now)


def _from_files(files: Files) -> Keys:
    try:
        pair = Pair(read_bytes(Path(files.certificate)), read_bytes(Path(files.key)))
        return Keys(pair, read_bytes(Path(files.ca)))
    except OSError as error:
        raise RejectedError(f"the webhook's certificate cannot be read: {error.filename}: {error.strerror}") from None


async def _from_secret(config: Config, ask: Ask, now: float) -> Keys:
    """Read the Secret and renew it if needed. Compare-and-swap ensures that concurrent replicas create one CA."""
    names = (*config.names, *service_names(config.register))
    for _ in range(_MAX_CONFLICTS):
        secret = await ask_informer(ask, GetSecret(name=config.secret))
        if isinstance(secret, Unreachable):
            raise UnavailableError(secret.reason)
        ca = Pair(secret.data.get("ca.crt", b""), secret.data.get("ca.key", b""))
        server = Pair(secret.data.get("tls.crt", b""), secret.data.get("tls.key", b""))
        if is_valid(ca, server, names, now):
            return Keys(server, ca.certificate)
        ca = ca if is_ca(ca) else make_ca(now)
        server = make_server(ca, names, now, config.lifetime)
        data = {"ca.crt": ca.certificate, "ca.key": ca.key, "tls.crt": server.certificate, "tls.key": server.key}
        put = PutSecret(name=config.secret, data={**secret.data, **data}, resource_version=secret.resource_version)
        result = await ask_informer(ask, put)
        if isinstance(result, Patched):
            return Keys(server, ca.certificate)
        if isinstance(result, Unreachable):
            raise UnavailableError(result.reason)
        if isinstance(result, Rejected | NotFound):
            reason = result.reason if isinstance(result, Rejected) else "its namespace is missing"
            raise RejectedError(f"the Secret {config.secret} cannot be written: {reason}")
    raise UnavailableError(f"the Secret {config.secret} changes too often")


async def ask_informer(ask: Ask, request: Request[Any]) -> Any:
    """Send a request to the informer. Raise UnavailableError if the informer fails or does not respond."""
    try:
        return await ask(request)
    except (RequestTimeoutError, PeerFailedError) as error:
        raise UnavailableError(str(error)) from None


def context(pair: Pair) -> ssl.SSLContext:
    """Create a server context for TLS 1.2 or later. Raise RejectedError if the certificate or key is invalid."""
    server_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server_context.minimum_version = ssl.TLSVersion.TLSv1_2
    server_context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_COMPRESSION
    with tempfile.TemporaryDirectory(prefix="beehive-admission-") as directory:  # OpenSSL loads chains only from files
        path = Path(directory, "server.pem")
        path.touch(0o600)
        path.write_bytes(pair.certificate + b"\n" + pair.key)
        try:
            server_context.load_cert_chain(path)
        except ssl.SSLError as error:
            raise RejectedError(f"the webhook's certificate or its key cannot be used: {error.reason}") from None
    return server_context
