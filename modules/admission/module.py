"""The webhook's I/O layer. It binds the port, serves, and keeps the certificate and registration up to date.

Every replica serves, whether or not it is the leader. The module is ready immediately, because the schema and the
controller validate jobs even without it. `/readyz?verbose` shows what it is waiting for.
"""

import contextlib
import logging
import os
import socket

import anyio
from anyio.abc import TaskGroup

from beehive.backoff import doubling
from beehive.environment import Environment
from beehive.errors import RejectedError, UnavailableError
from beehive.message import Draining
from beehive.messages.drain import CheckDrainAccess
from beehive.messages.kubernetes import (
    GetSecret,
    ListJobs,
    ListNodes,
    ListPods,
    NotFound,
    PatchObject,
    PutSecret,
    Rejected,
    Unreachable,
)
from beehive.module import Endpoint
from beehive.module_metrics import CERTIFICATE_EXPIRY, Labels, ModuleMetrics
from modules.admission import metrics as declared
from modules.admission.cert_source import Keys, ask_informer, context, keys
from modules.admission.certificates import expiry
from modules.admission.cluster_poller import ClusterPoller
from modules.admission.config import Config
from modules.admission.registration import OPTIONAL_CRD, patches, unreachable
from modules.admission.server import Webhook, bind_port

log = logging.getLogger(__name__)


class Admission:
    """The admission module. Its handlers are in `review`, `mutation` and `conversion`."""

    accepts = (Draining,)
    sends = ()
    asks = (GetSecret, PutSecret, PatchObject, ListNodes, ListJobs, ListPods, CheckDrainAccess)

    def __init__(self, config: Config, environment: Environment) -> None:
        self._config = config
        self._environment = environment
        self.port = 0
        """The bound port, or 0 before it is bound."""
        self.ca = b""
        """The PEM of the CA that the API server must trust. Empty until a certificate is loaded."""
        self.webhook: Webhook | None = None
        """The server, or None until a certificate is loaded."""
        self.metrics = ModuleMetrics(*declared.ALL)
        self.metrics.derived(CERTIFICATE_EXPIRY, self._seconds_until_expiry)
        self._unreachable = unreachable(config.register, in_pod="KUBERNETES_SERVICE_HOST" in os.environ)
        self.warning = self._unreachable
        """A problem that does not prevent serving. It is shown by `/readyz?verbose`."""
        self._last_certificate_warning = ""
        self._expiry: dict[str, float] = {}
        """Expiry times in seconds since the epoch, by certificate name. Empty until a certificate is loaded."""
        self._listening: socket.socket | None = None
        self._last_registration_warnings: dict[str, str] = {}
        """The last warning about each registration, by API path."""

    @property
    def counters(self) -> dict[int, int]:
        """The number of responses by HTTP status."""
        return dict(self.webhook.responses) if self.webhook else {}

    def claim(self) -> None:
        """Bind the port. Raise RuntimeFailedError if it is in use."""
        if self._listening is None:
            self._listening = bind_port(self._config.address, self._config.port)
            self.port = self._listening.getsockname()[1]
            log.info("webhook on port %d", self.port)
            if self._unreachable:
                log.warning("%s", self._unreachable)

    def release(self) -> None:
        """Close the port."""
        if self._listening is not None:
            self._listening.close()
            self._listening = None

    async def run(self, endpoint: Endpoint) -> None:
        """Serve until the inbox closes. Raise RuntimeFailedError if the port is in use."""
        self.claim()
        assert self._listening is not None
        server_socket = self._listening.dup()
        try:
            endpoint.ready()
            # There are two task groups because they end differently. The maintenance is cancelled, while the server is
            # asked to stop and is waited for.
            async with anyio.create_task_group() as serving:
                async with anyio.create_task_group() as maintenance:
                    maintenance.start_soon(self._start, endpoint, server_socket, serving)
                    async for _ in endpoint.messages():
                        pass
                    maintenance.cancel_scope.cancel()
                if self.webhook:
                    self.webhook.stop()  # cancelling uvicorn would leave its sockets open
        finally:
            self.release()
            server_socket.close()

    async def _start(self, endpoint: Endpoint, server_socket: socket.socket, serving: TaskGroup) -> None:
        """Wait for the first certificate, start the server, and then keep its certificate and registration current."""
        first_keys = await self._keys(endpoint)
        self._record_keys(first_keys)
        self.webhook = Webhook(self._environment, context(first_keys.server), ClusterPoller(endpoint.ask))
        serving.start_soon(self.webhook.serve, server_socket)
        await self.webhook.until_started()
        endpoint.ready()
        await self._maintain(endpoint, self.webhook, first_keys)

    async def _maintain(self, endpoint: Endpoint, webhook: Webhook, before: Keys) -> None:
        """Maintain the registration and certificate until cancelled.

        A new CA is added to the caBundle, next to the old one, before a certificate that it issued is served.

        The old CA stays in the bundle for one more interval. `before` holds the keys that are being served.
        """
        trusted: tuple[bytes, ...] = (before.ca,)
        while True:
            await self._register(endpoint, trusted)
            await anyio.sleep(self._config.resync_interval)
            current = await self._keys(endpoint)
            self.warning = self._unreachable
            trusted = (current.ca,)
            if current == before:
                continue
            if current.ca != before.ca:
                trusted = (current.ca, before.ca)
                await self._register(endpoint, trusted)
            log.info("the webhook's certificate was renewed")
            webhook.context = context(current.server)
            before = current
            self._record_keys(current)

    def _record_keys(self, keys: Keys) -> None:
        self.ca = keys.ca
        expiries: dict[str, float] = {}
        for name, certificate in (("webhook", keys.server.certificate), ("webhook_ca", keys.ca)):
            with contextlib.suppress(ValueError):  # OpenSSL may accept an external file that cannot be parsed here
                expiries[name] = expiry(certificate)
        self._expiry = expiries

    def _seconds_until_expiry(self) -> dict[Labels, float]:
        return {(name,): end - self._environment.now() for name, end in self._expiry.items()}

    async def _keys(self, endpoint: Endpoint) -> Keys:
        """Load the certificate and its CA, retrying with backoff until they are usable."""
        for delay in doubling(self._config.initial_backoff, self._config.max_backoff):
            try:
                loaded = await keys(self._config, endpoint.ask, self._environment.now())
                # Building a context proves that OpenSSL accepts the certificate and its key.
                context(loaded.server)
            except (UnavailableError, RejectedError) as problem:
                self._report_certificate_error(endpoint, problem)
                await anyio.sleep(delay)
            else:
                return loaded
        raise AssertionError("the backoff sequence is infinite")

    def _report_certificate_error(self, endpoint: Endpoint, problem: UnavailableError | RejectedError) -> None:
        """Report a certificate error. A running server keeps its certificate and stays ready, as does CloudHub."""
        if self.webhook is None:
            endpoint.waiting_for(f"its certificate: {problem}")
            text = f"the webhook cannot serve yet: {problem}"
        else:
            self.warning = f"keeps serving its previous certificate: {problem}"
            text = f"the webhook {self.warning}"
        if text != self._last_certificate_warning:
            self._last_certificate_warning = text
            log.warning("%s", text)

    async def _register(self, endpoint: Endpoint, trusted: tuple[bytes, ...]) -> None:
        """Update the webhook address and caBundle in each registration. Missing objects are not created."""
        for request in patches(self._config.register, trusted):
            await self._patch_registration(endpoint, request)

    async def _patch_registration(self, endpoint: Endpoint, request: PatchObject) -> None:
        """Send one patch, and repeat it with backoff for as long as the API server is unreachable."""
        for delay in doubling(self._config.initial_backoff, self._config.max_backoff):
            try:
                result = await ask_informer(endpoint.ask, request)
            except UnavailableError as problem:
                result = Unreachable(problem.reason)
            if not isinstance(result, Unreachable):
                self._log_registration_result(request.path, result)
                return
            await anyio.sleep(delay)

    def _log_registration_result(self, path: str, result: object) -> None:
        """Log a warning if a registration is missing or its patch was rejected. Do not repeat the same warning."""
        if path == OPTIONAL_CRD:
            return
        warning = ""
        if isinstance(result, NotFound):
            warning = (
                f"{path} does not exist, so the API server does not call this webhook; apply configs/webhooks.yaml"
            )
        elif isinstance(result, Rejected):
            warning = f"the registration {path} cannot be updated: {result.reason}"
        if warning and self._last_registration_warnings.get(path) != warning:
            log.warning("%s", warning)
        self._last_registration_warnings[path] = warning
