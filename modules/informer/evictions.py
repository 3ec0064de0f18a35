"""List a node's Pods for a drain, and evict them through the Eviction API."""

from urllib.parse import quote, urlencode

import msgspec
from msgspec import Struct

from beehive.api.meta import ObjectMeta
from beehive.errors import UnavailableError
from beehive.messages.drain import Evicted, EvictPod, ListNodePods, NodePod, NodePods
from beehive.messages.kubernetes import Rejected, Unreachable
from modules.kube.client import Client
from modules.kube.deadline import LeaderUntil
from modules.kube.responses import budget_cause, error_message, is_missing, succeeded

_NO_ACCESS = Rejected("Beehive may not list and evict Pods; set the chart value allowDrain=true", may_pass=True)
_ACCESS_REVIEWS = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
_PERMISSIONS = ({"verb": "list", "resource": "pods"}, {"verb": "create", "resource": "pods", "subresource": "eviction"})
_MIRROR = "kubernetes.io/config.mirror"
_CORDON_TAINT = "node.kubernetes.io/unschedulable"
_OWN_LABELS = [{"app.kubernetes.io/name": "beehive", "app.kubernetes.io/component": one} for one in ("cloud", "hub")]


class _Owner(Struct, frozen=True):
    kind: str
    controller: bool = False


class _Metadata(ObjectMeta, frozen=True, kw_only=True, rename="camel"):
    owner_references: tuple[_Owner, ...] | None = None


class _Volume(Struct, frozen=True, rename="camel"):
    empty_dir: dict[str, object] | None = None


class _Toleration(Struct, frozen=True):
    key: str = ""
    effect: str = ""


class _Spec(Struct, frozen=True):
    volumes: tuple[_Volume, ...] | None = None
    tolerations: tuple[_Toleration, ...] | None = None


class _Status(Struct, frozen=True):
    phase: str = ""


class _Pod(Struct, frozen=True):
    metadata: _Metadata
    spec: _Spec = _Spec()
    status: _Status = _Status()


class _PodList(Struct, frozen=True):
    items: tuple[_Pod, ...] | None = None


class _Verdict(Struct, frozen=True):
    allowed: bool


class _AccessReview(Struct, frozen=True):
    status: _Verdict


async def check_drain_access(client: Client) -> Rejected | Unreachable | None:
    """Return None if this process may list and evict the Pods of all namespaces."""
    for permission in _PERMISSIONS:
        try:
            body = msgspec.json.encode({"spec": {"resourceAttributes": permission}})
            reply = await client.create(_ACCESS_REVIEWS, body)
            if not succeeded(reply):
                reason = f"the permission to evict Pods cannot be checked: {error_message(reply)}"
                return Rejected(reason) if reply.status in (403, 404) else Unreachable(reason)
            if not msgspec.json.decode(reply.body, type=_AccessReview).status.allowed:
                return _NO_ACCESS
        except UnavailableError as error:
            return Unreachable(error.reason)
        except msgspec.MsgspecError as error:
            return Unreachable(f"the access review cannot be decoded: {error}")
    return None


async def list_node_pods(client: Client, request: ListNodePods) -> NodePods | Rejected | Unreachable:
    """Return all Pods that are bound to the node."""
    try:
        reply = await client.get(f"/api/v1/pods?{urlencode({'fieldSelector': f'spec.nodeName={request.node}'})}")
        if not succeeded(reply):
            return _NO_ACCESS if reply.status == 403 else Unreachable(error_message(reply))
        return NodePods(tuple(map(_summary, msgspec.json.decode(reply.body, type=_PodList).items or ())))
    except UnavailableError as error:
        return Unreachable(error.reason)
    except msgspec.MsgspecError as error:
        return Unreachable(f"the list of Pods cannot be decoded: {error}")


def _summary(pod: _Pod) -> NodePod:
    meta, tolerations = pod.metadata, pod.spec.tolerations or ()
    return NodePod(
        namespace=meta.namespace,
        name=meta.name,
        uid=meta.uid,
        created_at=meta.creation_timestamp or "",
        controller=next((owner.kind for owner in meta.owner_references or () if owner.controller), ""),
        is_mirror=_MIRROR in (meta.annotations or {}),
        is_finished=pod.status.phase in ("Succeeded", "Failed"),
        is_terminating=bool(meta.deletion_timestamp),
        is_beehive=any(own.items() <= (meta.labels or {}).items() for own in _OWN_LABELS),
        has_empty_dir=any(volume.empty_dir is not None for volume in pod.spec.volumes or ()),
        tolerates_cordon=any(
            one.key in ("", _CORDON_TAINT) and one.effect in ("", "NoSchedule") for one in tolerations
        ),
    )


async def evict_pod(client: Client, request: EvictPod, leader_until: LeaderUntil) -> Evicted | Rejected | Unreachable:
    """Evict the Pod, unless another one has taken its name."""
    eviction = {
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"namespace": request.namespace, "name": request.name},
        "deleteOptions": {"preconditions": {"uid": request.uid}},
    }
    path = f"/api/v1/namespaces/{quote(request.namespace, safe='')}/pods/{quote(request.name, safe='')}/eviction"
    try:
        reply = await client.create(path, msgspec.json.encode(eviction), leader_until=leader_until)
    except UnavailableError as error:
        return Unreachable(error.reason)
    if succeeded(reply) or is_missing(reply):
        return Evicted()
    return Rejected(budget_cause(reply) or error_message(reply), may_pass=True)
