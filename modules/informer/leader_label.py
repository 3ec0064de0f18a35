"""Maintain the Pod label with which the CloudHub Service selects the leader."""

import asyncio
import contextlib
import logging

import msgspec
from msgspec import Struct

from beehive.api.meta import ObjectMeta
from beehive.errors import UnavailableError
from modules.informer.client import MERGE_PATCH, Client
from modules.informer.deadline import Grant
from modules.informer.responses import Reply, sentence, succeeded

LABEL, LEADER = "beehive/role", "leader"
_AGAIN = 2.0
"""Seconds before a retry after the API server failed to respond or rejected a request."""
_CHECK = 10.0
"""Seconds between the leader's label checks. A user, an etcd restore or a delayed write can change the labels."""
_log = logging.getLogger("beehive.informer")


class _Pod(Struct, frozen=True):
    metadata: ObjectMeta = ObjectMeta()


class _Pods(Struct, frozen=True):
    items: tuple[_Pod, ...] | None = None


class Role:
    """The reconciler of the leader label.

    A process removes the label from its own Pod at startup and when it loses leadership. The leader removes it from all
    other Pods and then labels its own.
    """

    def __init__(self, client: Client, namespace: str, pod: str, grant: Grant) -> None:
        self._client, self._pod, self._grant = client, pod, grant
        self._pods = f"/api/v1/namespaces/{namespace}/pods"
        self._leads = False
        self._changed = asyncio.Event()
        self._changed.set()

    def tell(self, leads: bool) -> None:
        """Record whether this process is the leader."""
        if leads != self._leads:
            self._leads = leads
            self._changed.set()

    async def run(self) -> None:
        """Reconcile the label until cancelled."""
        trouble = ""
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_CHECK if self._leads else None):
                    await self._changed.wait()
            self._changed.clear()
            try:
                await self._apply()
                trouble = ""
            except UnavailableError as error:
                if error.reason != trouble:
                    trouble = error.reason
                    _log.warning("the hub's Service may not find the leader: %s", trouble)
                self._changed.set()
                await asyncio.sleep(_AGAIN)

    async def _apply(self) -> None:
        if not self._leads:
            await self._label(self._pod, None, grant=None)
            return
        labelled = await self._labelled()
        for other in sorted(labelled - {self._pod}):
            await self._label(other, None, self._grant)
        if self._pod not in labelled:
            await self._label(self._pod, LEADER, self._grant)

    async def _labelled(self) -> set[str]:
        reply = _good(await self._client.list(self._pods, selector=f"{LABEL}={LEADER}"))
        try:
            pods = msgspec.json.decode(reply.body, type=_Pods)
        except (msgspec.MsgspecError, RecursionError) as error:
            raise UnavailableError(f"the list of Pods cannot be read: {error}") from None
        return {pod.metadata.name for pod in pods.items or ()}

    async def _label(self, pod: str, value: str | None, grant: Grant | None) -> None:
        body = msgspec.json.encode({"metadata": {"labels": {LABEL: value}}})
        reply = await self._client.patch(f"{self._pods}/{pod}", body, MERGE_PATCH, grant)
        if reply.status != 404 or pod == self._pod:  # another Pod that no longer exists has no label to remove
            _good(reply)


def _good(reply: Reply) -> Reply:
    if not succeeded(reply):
        raise UnavailableError(sentence(reply))
    return reply
