"""The request with which the task manager has the informer read the API server's version."""

from beehive.message import Request
from beehive.messages.kubernetes import Unreachable


class GetServerVersion(
    Request[str | Unreachable], frozen=True, kw_only=True, gc=False, tag="apiserver.get-server-version"
):
    """A request for the version of the API server that responds, such as `v1.34.3`."""
