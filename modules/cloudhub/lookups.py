"""What remains of cloudhub in a controller whose hubs are separate: the parts that need the jobs and the Nodes."""

import anyio

from beehive.bus.inbox import fail
from beehive.bus.router import Kinds
from beehive.environment import Environment
from beehive.errors import PeerFailedError, RequestTimeoutError, UnavailableError
from beehive.message import Envelope, Lagged
from beehive.messages.hubs import ListGrants, NodeExists
from beehive.messages.kubernetes import (
    GetSecret,
    LeadershipChanged,
    ListJobs,
    ListNodes,
    PutSecret,
    RecordEvent,
    SecretChanged,
)
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from modules.cloudhub import metrics
from modules.cloudhub.config import Config
from modules.cloudhub.credentials.trust_monitor import TrustMonitor
from modules.cloudhub.mirror.grants import JobGrants, encoded


class HubLookups:
    """The module that saves each hub from caching every job and Node."""

    accepts: Kinds = (ListGrants, NodeExists, LeadershipChanged, SecretChanged, Lagged)
    sends: Kinds = (RecordEvent,)
    asks: Kinds = (ListJobs, ListNodes, GetSecret, PutSecret)

    def __init__(self, config: Config, environment: Environment) -> None:
        self._config = config
        self._environment = environment
        self.metrics = ModuleMetrics(metrics.TRUST_PROBLEMS)

    async def run(self, endpoint: Endpoint) -> None:
        """Serve requests concurrently until the inbox is closed."""
        grants = JobGrants(endpoint.ask, self._config.mirror.images)
        trust = TrustMonitor(endpoint, self._config.secrets, self._environment, self.metrics)
        monitoring: anyio.TaskHandle[None] | None = None
        endpoint.ready()
        async with anyio.create_task_group() as group:
            try:
                async for envelope in endpoint.messages():
                    match envelope.body:
                        case LeadershipChanged(until=until):
                            is_leader = bool(until)
                            if is_leader and not monitoring:
                                monitoring = group.create_task(trust.run())
                            elif monitoring and not is_leader:
                                monitoring.cancel()
                                monitoring = None
                        case SecretChanged(name=self._config.secrets.tokens):
                            pass
                        case SecretChanged() | Lagged():
                            trust.stale.set()
                        case _:
                            group.create_task(_serve(endpoint, grants, envelope))
            finally:
                if monitoring:
                    monitoring.cancel()
                grants.close()


async def _serve(endpoint: Endpoint, grants: JobGrants, envelope: Envelope) -> None:
    request = envelope.body
    try:
        if isinstance(request, ListGrants):
            endpoint.reply(envelope, encoded(*await grants.find(request)))
        else:
            endpoint.reply(envelope, await node_exists(endpoint, request.name))
    except (UnavailableError, RequestTimeoutError, PeerFailedError) as error:
        fail(envelope, str(error))


async def node_exists(endpoint: Endpoint, name: str) -> bool:
    """Return whether the informer has a Node of this name. Raise RequestTimeoutError or PeerFailedError."""
    return any(node.metadata.name == name for node in (await endpoint.ask(ListNodes(), 5.0)).items)
