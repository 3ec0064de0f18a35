"""Check a ServiceAccount token with a TokenReview, and find the Pod to which it is bound.

The Pod is read as well, because a review names no Node before Kubernetes 1.30, and because the API server still accepts
the token of a deleted Pod for up to a minute.
"""

from urllib.parse import quote

import msgspec
from msgspec import Struct

from beehive.api.objects.meta import ObjectMeta
from beehive.errors import UnavailableError
from beehive.messages.accounts import BoundPod, ReviewPodToken
from beehive.messages.kubernetes import Rejected, Unreachable
from modules.clients.kube.client import Client
from modules.clients.kube.responses import Reply, error_message, is_missing, succeeded

_REVIEWS = "/apis/authentication.k8s.io/v1/tokenreviews"
_POD_NAME = "authentication.kubernetes.io/pod-name"
_POD_UID = "authentication.kubernetes.io/pod-uid"


class _User(Struct, frozen=True):
    username: str = ""
    extra: dict[str, tuple[str, ...]] = {}


class _Verdict(Struct, frozen=True):
    authenticated: bool = False
    audiences: tuple[str, ...] = ()
    user: _User = _User()
    error: str = ""


class _Review(Struct, frozen=True):
    status: _Verdict = _Verdict()


class _PodSpec(Struct, frozen=True, rename="camel"):
    node_name: str = ""
    service_account_name: str = ""


class _Pod(Struct, frozen=True):
    metadata: ObjectMeta
    spec: _PodSpec


async def review_pod_token(client: Client, request: ReviewPodToken) -> BoundPod | Rejected | Unreachable:
    """Return the token's Pod, or why the token is not accepted."""
    spec = {"token": request.token, "audiences": [request.audience]}
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": spec}
    try:
        reply = await client.create(_REVIEWS, msgspec.json.encode(review))
        verdict = msgspec.json.decode(_body(reply), type=_Review).status
        if not verdict.authenticated or request.audience not in verdict.audiences:
            return Rejected(f"the API server does not accept the token: {verdict.error or 'it has another audience'}")
        if verdict.user.username != f"system:serviceaccount:{request.namespace}:{request.account}":
            return Rejected(f"the token is not of the ServiceAccount {request.namespace}/{request.account}")
        return await _pod_of(client, request, verdict.user)
    except UnavailableError as error:
        return Unreachable(error.reason)
    except msgspec.MsgspecError as error:
        return Unreachable(f"the API server's response cannot be decoded: {error}")


async def _pod_of(client: Client, request: ReviewPodToken, user: _User) -> BoundPod | Rejected:
    """Return the Pod to which a reviewed token is bound, if it still exists and runs under the expected account."""
    # Each of the user's extra fields is a list, which has one item here.
    name = "".join(user.extra.get(_POD_NAME, ()))
    uid = "".join(user.extra.get(_POD_UID, ()))
    if not name:
        return Rejected("the token is not bound to a Pod")
    reply = await client.get(f"/api/v1/namespaces/{quote(request.namespace, safe='')}/pods/{quote(name, safe='')}")
    pod = None if is_missing(reply) else msgspec.json.decode(_body(reply), type=_Pod)
    if pod is None or pod.metadata.uid != uid or pod.metadata.deletion_timestamp:
        return Rejected(f"the token's Pod {name} was deleted")
    if pod.spec.service_account_name != request.account:
        return Rejected(f"the token's Pod {name} runs under another ServiceAccount")
    return BoundPod(name, pod.spec.node_name)


def _body(reply: Reply) -> bytes:
    if not succeeded(reply):
        hint = "; set the chart value agent.enabled=true" if reply.status == 403 else ""
        raise UnavailableError(f"{error_message(reply)}{hint}")
    return reply.body
