"""gRPC channels to etcd with mutual TLS, one per address, recreated when a certificate file changes.

aetcd 1.0.0 can only open a plaintext channel to a single host, so only its stubs are used. By default, gRPC waits up to
two minutes before it reconnects, and it never reloads certificates. gRPC's own logging to stderr is disabled, because
EtcdError includes the error text.
"""

import os
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any

os.environ.setdefault("GRPC_VERBOSITY", "NONE")

import grpc
import grpc.aio

from beehive.errors import RejectedError
from beehive.files import read_bytes
from modules.etcdmanager.config import Config
from modules.etcdmanager.probe.errors import NEXT, UNKNOWN, describe_error, meaning
from modules.etcdmanager.probe.tls_diagnosis import address, context, stamp

_OPTIONS = (
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1000),
    ("grpc.enable_http_proxy", 0),
    ("grpc.use_local_subchannel_pool", 1),
)


class EtcdError(Exception):
    """A call that etcd rejected or that failed in transit."""

    def __init__(
        self, url: str, kind: str, message: str, *, timed_out: bool = False, ours: bool = False, details: str = ""
    ) -> None:
        super().__init__(f"{url}: {message}")
        self.url = url
        self.kind = kind
        """The error class, which is one of the constants in `errors.py`."""
        self.message = message
        self.details = details
        """The text from gRPC or etcd, which have no codes for what `errors.py` tells apart."""
        self.timed_out = timed_out
        self.ours = ours
        """True if nothing was sent because the address or the certificate files are invalid."""


class Channels:
    """The open channels, keyed by client URL."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._open: dict[str, grpc.aio.Channel] = {}
        self._credentials: grpc.ChannelCredentials | None = None
        self._stamp = stamp(config)
        self.reloads = 0

    async def refresh(self) -> None:
        """Close all channels if a certificate file has changed. This is called at the start of each probe."""
        current = stamp(self._config)
        if current != self._stamp:
            self._stamp = current
            self._credentials = None
            self.reloads += 1
            await self.close()

    async def keep_only(self, urls: frozenset[str]) -> None:
        """Close the channels to all URLs other than `urls`."""
        for url in self._open.keys() - urls:
            await self._open.pop(url).close()

    async def close(self) -> None:
        """Close all channels."""
        while self._open:
            _url, channel = self._open.popitem()
            await channel.close()

    async def call(
        self, url: str, stub: Callable[[grpc.aio.Channel], Any], method: str, request: Any, seconds: float
    ) -> Any:
        """Call a stub method at `url` with a timeout. Raise EtcdError if the call fails."""
        try:
            return await getattr(stub(self._channel(url)), method)(request, timeout=seconds)
        except RejectedError as error:
            raise EtcdError(url, NEXT, error.reason, ours=True) from None
        except grpc.aio.AioRpcError as error:
            code = error.code().name
            details = error.details() or ""
            timed_out = code == "DEADLINE_EXCEEDED"
            message = f"did not respond in {seconds:g} s" if timed_out else describe_error(code, details)
            raise EtcdError(
                url, UNKNOWN if timed_out else meaning(code, details), message, timed_out=timed_out, details=details
            ) from None

    def _channel(self, url: str) -> grpc.aio.Channel:
        if url not in self._open:
            parts = address(url)
            options: Any = list(_OPTIONS)
            self._open[url] = (
                grpc.aio.secure_channel(parts.netloc, self._secure(), options=options)
                if parts.scheme == "https"
                else grpc.aio.insecure_channel(parts.netloc, options=options)
            )
        return self._open[url]

    def _secure(self) -> grpc.ChannelCredentials:
        if self._credentials is None:
            names = (self._config.ca_file, self._config.key_file, self._config.cert_file)
            _check_tls_files(self._config)
            self._credentials = grpc.ssl_channel_credentials(*(_read(name) for name in names))
        return self._credentials


def _check_tls_files(config: Config) -> None:
    try:
        context(config)
    except ssl.SSLError as error:
        files = ", ".join(name for name in (config.ca_file, config.cert_file, config.key_file) if name)
        raise RejectedError(f"{files} are not a valid CA, certificate and matching key: {error.reason}") from None
    except OSError as error:
        name = next((file for file in (config.ca_file, config.cert_file, config.key_file) if _missing(file)), "")
        raise RejectedError(f"{name}: {error.strerror}; etcdmanager needs it for TLS") from None


def _missing(name: str) -> bool:
    return bool(name) and not os.access(name, os.R_OK)


def _read(name: str) -> bytes | None:
    return read_bytes(Path(name)) if name else None
