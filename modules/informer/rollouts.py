"""Watch NodeRollouts, write their status and create their jobs.

Their CRD is optional. Nothing here affects the informer's readiness, and a CRD that is installed later is noticed.
"""

import asyncio
from collections.abc import Callable
from urllib.parse import quote

import msgspec

from beehive.api import noderollout
from beehive.api.noderollout import NodeRollout
from beehive.api.nodeupgradejob import NodeUpgradeJob
from beehive.environment import Environment
from beehive.errors import UnavailableError
from beehive.messages.kubernetes import Conflict, Patched, PatchOperation, Rejected, Unreachable, WriteResult
from beehive.messages.rollouts import AnnotateRollout, CreateJob, ListRollouts, PutRolloutStatus, Rollouts
from modules.clients.kube.cache import Change
from modules.clients.kube.client import JSON_PATCH, Client
from modules.clients.kube.crd_check import STRICT_ERROR
from modules.clients.kube.deadline import LeaderUntil
from modules.clients.kube.kinds import JOBS, ROLLOUTS
from modules.clients.kube.optional import OptionalKind
from modules.clients.kube.reflector import Reflector
from modules.clients.kube.responses import succeeded, write_failure
from modules.informer.config import Config
from modules.informer.patcher import guarded

_OUTDATED_CRD = Rejected(
    "the installed CRD is that of an earlier Beehive; "
    "replace it: beehive crd noderollouts | kubectl apply --server-side --force-conflicts -f -"
)


class RolloutStore:
    """The cache and the writer of rollouts. `on_change` is called when the cache or the problem has changed."""

    def __init__(
        self,
        client: Client,
        config: Config,
        environment: Environment,
        leader_until: LeaderUntil,
        on_change: Callable[[], None],
    ) -> None:
        self._client = client
        self._leader_until = leader_until
        self._on_change = on_change
        self._reflector = Reflector(ROLLOUTS, client, config, environment, self._changed)
        self._wanted = asyncio.Event()
        self._optional = OptionalKind(self._reflector, client)

    async def run(self) -> None:
        """Watch from the first request on, whenever the API server serves rollouts."""
        await self._wanted.wait()
        await self._optional.run(self._on_change)

    def relist(self) -> None:
        """List again, because etcd was restored."""
        self._reflector.relist()

    async def rollouts(self, request: ListRollouts) -> Rollouts:
        """Return the cached rollouts. Raise UnavailableError if a fresh list fails."""
        self._wanted.set()
        reflector = self._reflector
        if request.fresh and len(reflector.cache):
            await reflector.fresh()
        return Rollouts(
            reflector.cache.objects(), self._optional.forbidden or (reflector.last_error if reflector.cache else "")
        )

    async def put_status(self, request: PutRolloutStatus) -> WriteResult:
        """Replace the status. Strict validation keeps an outdated CRD from dropping what the next decision needs."""
        operation = PatchOperation("add", "/status", request.status)
        result = await self._patch(request, "/status?fieldValidation=Strict", operation)
        return _OUTDATED_CRD if isinstance(result, Rejected) and STRICT_ERROR in result.reason else result

    async def annotate(self, request: AnnotateRollout) -> WriteResult:
        """Replace the annotations."""
        return await self._patch(request, "", PatchOperation("add", "/metadata/annotations", request.annotations))

    async def _patch(
        self, request: PutRolloutStatus | AnnotateRollout, suffix: str, operation: PatchOperation
    ) -> WriteResult:
        """Patch a rollout. The cache has the current one afterwards, also after a conflict."""
        address = f"{ROLLOUTS.path}/{quote(request.name, safe='')}"
        body = guarded((operation,), request.uid, request.resource_version)
        try:
            reply = await self._client.patch(address + suffix, body, JSON_PATCH, self._leader_until)
            failure = write_failure(reply)
            if isinstance(failure, Conflict):
                reply = await self._client.get(address)
            if succeeded(reply):
                self._changed(self._reflector.cache.learn(ROLLOUTS.read(reply.body)))
        except (UnavailableError, msgspec.MsgspecError, ValueError) as error:
            return Unreachable(str(error))
        return failure or Patched()

    def _changed(self, changes: list[Change[NodeRollout]]) -> None:
        if changes:
            self._on_change()


async def create_job(
    request: CreateJob,
    client: Client,
    leader_until: LeaderUntil,
    on_created: Callable[[NodeUpgradeJob], None],
) -> WriteResult:
    """Create the job with an owner reference. Strict validation keeps an outdated CRD from dropping its fields."""
    job = msgspec.to_builtins(request.job)
    del job["status"]
    owner = {"apiVersion": noderollout.API_VERSION, "kind": noderollout.KIND, "controller": True}
    job["metadata"]["ownerReferences"] = [{**owner, "name": request.owner, "uid": request.owner_uid}]
    try:
        path = f"{JOBS.path}?fieldValidation=Strict"
        reply = await client.create(path, msgspec.json.encode(job), leader_until=leader_until)
        if failure := write_failure(reply):
            return failure
        created = JOBS.read(reply.body)
    except (UnavailableError, msgspec.MsgspecError, ValueError) as error:
        return Unreachable(str(error))
    on_created(created)
    return Patched(created)
