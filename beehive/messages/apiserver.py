"""What the informer tells the task manager about the cluster itself: its version, and whether it has a CloudCore."""

from beehive.message import Event, Request
from beehive.messages.kubernetes import Unreachable


class GetServerVersion(
    Request[str | Unreachable], frozen=True, kw_only=True, gc=False, tag="apiserver.get-server-version"
):
    """A request for the version of the API server that responds, such as `v1.34.3`."""


class CloudCoreDetected(Event, frozen=True, kw_only=True, gc=False, tag="apiserver.cloud-core-detected"):
    """Published by the informer every 30 s while KubeEdge's CloudCore is installed, and once when it has gone.

    The first one precedes the leader lease. If it is lost, the next one corrects that.
    """

    present: bool
