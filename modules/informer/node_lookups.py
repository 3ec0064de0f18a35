"""Read a node's Lease and Pods on request. Neither is watched, because a large cluster changes them constantly."""

from urllib.parse import quote, urlencode

import msgspec
from msgspec import Struct

from beehive.api.objects.meta import ObjectMeta
from beehive.errors import UnavailableError
from beehive.messages.kubernetes import GetNodeLease, ListPods, Pods, Rejected, Unreachable
from modules.clients.kube.client import Client
from modules.clients.kube.kinds import header
from modules.clients.kube.responses import error_message, is_missing, succeeded

_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
_NO_LEASE_ACCESS = "Beehive may not get Leases in kube-node-lease; upgrade the chart or apply configs/rbac.yaml"
_NO_POD_ACCESS = "Beehive may not list Pods; set the chart value allowPodVerification=true"


class _PodCondition(Struct, frozen=True):
    type: str
    status: str


class _PodStatus(Struct, frozen=True):
    phase: str = ""
    conditions: tuple[_PodCondition, ...] | None = None


class _Pod(Struct, frozen=True):
    metadata: ObjectMeta
    status: _PodStatus = _PodStatus()


class _PodList(Struct, frozen=True):
    items: tuple[_Pod, ...] | None = None


_READY = _PodCondition("Ready", "True")
_decode_pods = msgspec.json.Decoder(_PodList).decode


async def get_node_lease(client: Client, request: GetNodeLease) -> bool | Rejected | Unreachable:
    """Return whether the node has a Lease."""
    renewal = await get_lease_renewal(client, request.node)
    return bool(renewal) if isinstance(renewal, str) else renewal


async def get_lease_renewal(client: Client, node: str) -> str | Rejected | Unreachable:
    """Return a text that changes whenever the node's Lease is renewed, or an empty string if it has none."""
    try:
        reply = await client.get(f"{_LEASES}/{quote(node, safe='')}")
    except UnavailableError as error:
        return Unreachable(error.reason)
    if succeeded(reply):
        return f"version {header(reply.body).resource_version}"
    if is_missing(reply):
        return ""
    return Rejected(_NO_LEASE_ACCESS, may_pass=True) if reply.status == 403 else Unreachable(error_message(reply))


async def list_pods(client: Client, request: ListPods) -> Pods | Rejected | Unreachable:
    """Return the names of the node's ready and unready Pods, without those that have succeeded or are being deleted.

    A request without a node only checks the permission to list Pods, and returns no names.
    """
    query = {"fieldSelector": f"spec.nodeName={request.node}"} if request.node else {"limit": "1"}
    try:
        reply = await client.get(f"/api/v1/pods?{urlencode(query)}")
        if not succeeded(reply):
            return Rejected(_NO_POD_ACCESS, may_pass=True) if reply.status == 403 else Unreachable(error_message(reply))
        pods = _decode_pods(reply.body).items if request.node else None
    except UnavailableError as error:
        return Unreachable(error.reason)
    except msgspec.MsgspecError as error:
        return Unreachable(f"the list of Pods cannot be decoded: {error}")
    is_ready = {
        f"{pod.metadata.namespace}/{pod.metadata.name}": _READY in (pod.status.conditions or ())
        for pod in pods or ()
        if not pod.metadata.deletion_timestamp and pod.status.phase != "Succeeded"
    }
    ready = tuple(name for name in is_ready if is_ready[name])
    not_ready = tuple(name for name in is_ready if not is_ready[name])
    return Pods(ready, not_ready)
