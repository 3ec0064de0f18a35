"""Maintain the Pod label with which the CloudHub Service selects the leader.

Changing another Pod's label needs the Lease, or a former leader could remove its successor's. Removing one's own does
not. The leader lists the labelled Pods every 10 s.
"""

import asyncio
import logging

import anyio
import msgspec
from msgspec import Struct

from beehive.api.objects.meta import ObjectMeta
from beehive.errors import UnavailableError
from modules.clients.kube.client import MERGE_PATCH, Client
from modules.clients.kube.deadline import LeaderUntil
from modules.clients.kube.responses import Reply, error_message, succeeded

LABEL = "beehive/role"
LEADER = "leader"
_RETRY_DELAY = 2.0
"""Seconds before a retry after the API server failed to respond or rejected a request."""
_CHECK_INTERVAL = 10.0
"""Seconds between the leader's label checks. A user, an etcd restore or a delayed write can change the labels."""
_log = logging.getLogger("beehive.informer")


class _Pod(Struct, frozen=True):
    metadata: ObjectMeta = ObjectMeta()


class _Pods(Struct, frozen=True):
    items: tuple[_Pod, ...] | None = None


class LeaderLabel:
    """The reconciler of the leader label.

    A process removes the label from its own Pod at startup and when it loses leadership. The leader removes it from all
    other Pods and then labels its own.
    """

    def __init__(self, client: Client, namespace: str, pod: str, leader_until: LeaderUntil) -> None:
        self._client = client
        self._pod = pod
        self._leader_until = leader_until
        self._pods = f"/api/v1/namespaces/{namespace}/pods"
        self._is_leader = False
        self._changed = asyncio.Event()
        self._changed.set()

    def set_leader(self, is_leader: bool) -> None:
        """Record whether this process is the leader."""
        if is_leader != self._is_leader:
            self._is_leader = is_leader
            self._changed.set()

    async def run(self) -> None:
        """Reconcile the label until cancelled."""
        last_error = ""
        while True:
            with anyio.move_on_after(_CHECK_INTERVAL if self._is_leader else None):
                await self._changed.wait()
            self._changed.clear()
            try:
                await self._apply()
                last_error = ""
            except UnavailableError as error:
                if error.reason != last_error:
                    last_error = error.reason
                    _log.warning("the hub's Service may not find the leader: %s", last_error)
                self._changed.set()
                await anyio.sleep(_RETRY_DELAY)

    async def _apply(self) -> None:
        if not self._is_leader:
            await self._label(self._pod, None, leader_until=None)
            return
        labelled = await self._labelled()
        for other_pod in sorted(labelled - {self._pod}):
            await self._label(other_pod, None, self._leader_until)
        if self._pod not in labelled:
            await self._label(self._pod, LEADER, self._leader_until)

    async def _labelled(self) -> set[str]:
        reply = _require_success(await self._client.list(self._pods, selector=f"{LABEL}={LEADER}"))
        try:
            pods = msgspec.json.decode(reply.body, type=_Pods)
        except (msgspec.MsgspecError, RecursionError) as error:
            raise UnavailableError(f"the list of Pods cannot be read: {error}") from None
        return {pod.metadata.name for pod in pods.items or ()}

    async def _label(self, pod: str, value: str | None, leader_until: LeaderUntil | None) -> None:
        """Set the label on a Pod, or remove it if `value` is None."""
        body = msgspec.json.encode({"metadata": {"labels": {LABEL: value}}})
        reply = await self._client.patch(f"{self._pods}/{pod}", body, MERGE_PATCH, leader_until)
        # Another Pod may be gone, or not be one of the cloud side's, which the Service does not select either.
        if reply.status not in (403, 404) or pod == self._pod:
            _require_success(reply)


def _require_success(reply: Reply) -> Reply:
    if not succeeded(reply):
        raise UnavailableError(error_message(reply))
    return reply
