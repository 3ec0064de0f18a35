"""The request with which the hub has the informer check the ServiceAccount token of a Pod."""

from msgspec import Struct

from beehive.message import Request
from beehive.messages.kubernetes import Rejected, Unreachable


class BoundPod(Struct, frozen=True, gc=False):
    """The existing Pod to which a token is bound."""

    name: str
    node: str
    """The Node to which the Pod is bound, or empty if it has not been scheduled."""


class ReviewPodToken(
    Request[BoundPod | Rejected | Unreachable], frozen=True, kw_only=True, gc=False, tag="accounts.review-pod-token"
):
    """A request for the Pod that holds a token. The response is Rejected unless the token has this account and
    audience.
    """

    token: str
    audience: str
    namespace: str
    account: str

    def __repr__(self) -> str:
        return f"ReviewPodToken(account={self.namespace}/{self.account})"
