"""The requests with which the task manager finds out whether the entries of a job's `waitFor` pass."""

from msgspec import Raw, Struct

from beehive.api.objects.nodeupgradejob import ObjectSelection
from beehive.message import Request
from beehive.messages.kubernetes import Rejected, Unreachable


class Objects(Struct, frozen=True, gc=False):
    """Kubernetes objects of one kind, as JSON."""

    items: tuple[Raw, ...]


class ListObjects(
    Request[Objects | Rejected | Unreachable], frozen=True, kw_only=True, gc=False, tag="workloads.list-objects"
):
    """A request to the informer for objects that it does not cache. It reads only the kinds that its settings list."""

    selection: ObjectSelection


class QueryResult(Struct, frozen=True, gc=False):
    """The result of an instant query."""

    series: str | None
    """A description of the series that it returns, or None if there are none."""


class RunQuery(Request[QueryResult | Unreachable], frozen=True, kw_only=True, gc=False, tag="workloads.run-query"):
    """A request to the rollout module, which owns the connection to Prometheus, to run an instant query."""

    query: str
