"""The webhook's I/O layer. It binds the port, serves, and keeps the certificate and registration up to date.

Every replica serves, whether or not it is the leader. The module is ready immediately, because the schema and the
controller validate jobs even without it. `/readyz?verbose` shows what it is waiting for.
"""

import asyncio
import contextlib
import logging
import os
import socket

from beehive.backoff import doubling
from beehive.environment import Environment
from beehive.errors import RejectedError, UnavailableError
from beehive.messages.kubernetes import (
    GetSecret,
    ListJobs,
    ListNodes,
    NotFound,
    PatchObject,
    PutSecret,
    Rejected,
    Unreachable,
)
from beehive.messages.runtime import Draining
from beehive.module import Endpoint
from beehive.module_metrics import CERTIFICATE_EXPIRY, Labels, ModuleMetrics
from modules.admission import metrics as shown
from modules.admission.cert_source import Keys, asked, context, keys
from modules.admission.certificates import ends
from modules.admission.cluster_poller import ClusterPoller
from modules.admission.config import Config
from modules.admission.connections import bound
from modules.admission.registration import patches, unreachable
from modules.admission.server import Webhook

log = logging.getLogger(__name__)


class Admission:
    """The admission module. Its handlers are in `review`, `mutation` and `conversion`."""

    accepts = (Draining,)
    sends = ()
    asks = (GetSecret, PutSecret, PatchObject, ListNodes, ListJobs)

    def __init__(self, config: Config, world: Environment) -> None:
        self._config = config
        self._world = world
        self.port = 0
        """The bound port, or 0 before it is bound."""
        self.ca = b""
        """The PEM of the CA that the API server must trust. Empty until a certificate is loaded."""
        self.webhook: Webhook | None = None
        """The server, or None until a certificate is loaded."""
        self.figures = ModuleMetrics(*shown.ALL)
        self.figures.derived(CERTIFICATE_EXPIRY, self._certificate_ends)
        self._unreachable = unreachable(config.register, in_pod="KUBERNETES_SERVICE_HOST" in os.environ)
        self.warning = self._unreachable
        """A problem that does not prevent serving. It is shown by `/readyz?verbose`."""
        self._said = ""
        self._ends: dict[str, float] = {}
        """Expiry times in seconds since the epoch, by certificate name. Empty until a certificate is loaded."""
        self._listening: socket.socket | None = None
        self._told: dict[str, str] = {}
        """The last warning about each registration, by API path."""

    @property
    def counters(self) -> dict[int, int]:
        """The number of responses by HTTP status."""
        return dict(self.webhook.answered) if self.webhook else {}

    def claim(self) -> None:
        """Bind the port. Raise RuntimeFailedError if it is in use."""
        if self._listening is None:
            self._listening = bound(self._config.address, self._config.port)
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
        lent = self._listening.dup()
        try:
            endpoint.ready()
            async with asyncio.TaskGroup() as group:
                working = group.create_task(self._work(endpoint, lent, group))
                async for _ in endpoint.messages():
                    pass
                working.cancel()
                if self.webhook:
                    self.webhook.stop()  # cancelling uvicorn would leave its sockets open
        finally:
            self.release()
            lent.close()

    async def _work(self, endpoint: Endpoint, lent: socket.socket, group: asyncio.TaskGroup) -> None:
        found = await self._keys(endpoint)
        self._shows(found)
        self.webhook = Webhook(self._world, context(found.server), ClusterPoller(endpoint.ask))
        serving = group.create_task(self.webhook.serve(lent))
        await self.webhook.until_started(serving)
        endpoint.ready()
        await self._keep(endpoint, self.webhook, found)

    async def _keep(self, endpoint: Endpoint, webhook: Webhook, before: Keys) -> None:
        """Maintain the registration and certificate until cancelled.

        A new CA is added to the caBundle, next to the old one, before a certificate that it issued is served.
        """
        trusted: tuple[bytes, ...] = (before.ca,)
        while True:
            await self._register(endpoint, trusted)
            await asyncio.sleep(self._config.resync_interval)
            found = await self._keys(endpoint)
            self.warning = self._unreachable
            trusted = (found.ca,)
            if found == before:
                continue
            if found.ca != before.ca:
                trusted = (found.ca, before.ca)
                await self._register(endpoint, trusted)
            log.info("the webhook's certificate was renewed")
            webhook.context, before = context(found.server), found
            self._shows(found)

    def _shows(self, keys: Keys) -> None:
        self.ca = keys.ca
        found: dict[str, float] = {}
        for name, certificate in (("webhook", keys.server.certificate), ("webhook_ca", keys.ca)):
            with contextlib.suppress(ValueError):  # OpenSSL may accept an external file that cannot be parsed here
                found[name] = ends(certificate)
        self._ends = found

    def _certificate_ends(self) -> dict[Labels, float]:
        return {(name,): end - self._world.now() for name, end in self._ends.items()}

    async def _keys(self, endpoint: Endpoint) -> Keys:
        for pause in doubling(self._config.initial_backoff, self._config.max_backoff):
            try:
                found = await keys(self._config, endpoint.ask, self._world.now())
                context(found.server)
            except (UnavailableError, RejectedError) as problem:
                self._cannot(endpoint, problem)
                await asyncio.sleep(pause)
            else:
                return found
        raise AssertionError("the pauses never end")

    def _cannot(self, endpoint: Endpoint, problem: UnavailableError | RejectedError) -> None:
        """Report a certificate error. A running server keeps its certificate and stays ready, as does CloudHub."""
        if self.webhook is None:
            endpoint.waiting_for(f"its certificate: {problem}")
            text = f"the webhook cannot serve yet: {problem}"
        else:
            self.warning = f"serves with the certificate of before: {problem}"
            text = f"the webhook {self.warning}"
        if text != self._said:
            self._said = text
            log.warning("%s", text)

    async def _register(self, endpoint: Endpoint, trusted: tuple[bytes, ...]) -> None:
        """Update the webhook address and caBundle in each registration. Missing objects are not created."""
        for request in patches(self._config.register, trusted):
            await self._registered(endpoint, request)

    async def _registered(self, endpoint: Endpoint, request: PatchObject) -> None:
        for pause in doubling(self._config.initial_backoff, self._config.max_backoff):
            try:
                answer = await asked(endpoint.ask, request)
            except UnavailableError as problem:
                answer = Unreachable(problem.reason)
            if not isinstance(answer, Unreachable):
                self._tell(request.path, answer)
                return
            await asyncio.sleep(pause)

    def _tell(self, path: str, answer: object) -> None:
        """Log a warning if a registration is missing or its patch was rejected. Do not repeat the same warning."""
        said = ""
        if isinstance(answer, NotFound):
            said = f"there is no {path}: the API server does not ask this webhook there; apply configs/webhooks.yaml"
        elif isinstance(answer, Rejected):
            said = f"the registration {path} cannot be kept right: {answer.reason}"
        if said and self._told.get(path) != said:
            log.warning("%s", said)
        self._told[path] = said
