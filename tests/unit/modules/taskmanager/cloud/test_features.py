"""A new feature needs one file, such as this one, and one row in the table."""

import pytest

from beehive.api.objects.waits import WaitCode
from beehive.message import Request
from beehive.messages.kubernetes import Rejected, Unreachable
from modules.taskmanager.cloud.features.base import PreparationStep, find_feature
from modules.taskmanager.cloud.features.table import FEATURES
from modules.taskmanager.cloud.lookup import Lookup
from modules.taskmanager.cloud.rules.model import End, Wait
from modules.taskmanager.cloud.rules.result import OK, Failed, Pending
from tests.support.fakes.jobs import success
from tests.support.taskmanager.controller import ControllerHarness

pytestmark = pytest.mark.virtual_time


class StopTraffic(Request[Rejected | Unreachable | None], frozen=True, kw_only=True):
    """A request to a load balancer. Without a node, it only checks the permission."""

    node: str | None = None


class LoadBalancer(PreparationStep):
    """Takes a node out of a load balancer before it starts."""

    asks = (StopTraffic,)

    def set_up(self):
        self.access = Lookup(self._term, lambda uid: uid in self._cache.beginning, retry_after=5)
        self.stops = Lookup(self._term, lambda node: node in self._cache.owners, retry_after=5)
        self.nodes = set()

    def precheck(self, job):
        return self.access.ask(job.metadata.uid, StopTraffic())

    def prepare(self, owners):
        for node in owners:
            self.nodes.add(node)
            self.stops.ask(node, StopTraffic(node=node))

    def is_ready(self, node, owner):
        return self.stops.peek(node) == OK

    def obstacles(self):
        for node, result in self.stops.results():
            match result:
                case Pending(str(reason)):
                    yield node, Wait(WaitCode.PREPARING, reason)
                case Failed(reason):
                    yield node, End("Failure", "DrainFailed", reason)

    def release(self, assigned):
        self.nodes = {node for node in self.nodes if node in assigned}


@pytest.fixture
async def cluster(environment):
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    FEATURES.append(LoadBalancer)
    yield cluster
    FEATURES.remove(LoadBalancer)


async def test_later_step_delays_the_start_and_is_released(cluster):
    cordoned_at_start = {}

    def hold_up(request):
        if request.node is None:
            return None
        cordoned_at_start.setdefault(request.node, cluster.is_cordoned(request.node))
        return Unreachable("the load balancer does not respond")

    async with cluster.run_controller():
        cluster.peers.answer(StopTraffic, hold_up)
        cluster.apply("a", timeout_seconds=20)
        await cluster.advance(5)
        feature = find_feature(LoadBalancer, cluster.manager._reconciler._features)
        assert (cordoned_at_start, feature.nodes) == ({"a": True}, {"a"})
        await cluster.advance(60)
        assert (cluster.started(), cluster.entry("a").phase) == ([], "InProgress"), "the timeout has not begun"
        assert cluster.status().waiting == "a: the load balancer does not respond"
        cluster.peers.answer(StopTraffic, lambda _: None)
        await cluster.until(cluster.started, "the node is started", limit=30)
        await cluster.deliver("a", success(uid="uid-of-north"))
        await cluster.until(lambda: not cluster.is_cordoned("a"), "the node is uncordoned", limit=10)
        assert feature.nodes == set()


async def test_step_can_end_a_node(cluster):
    async with cluster.run_controller():
        cluster.peers.answer(StopTraffic, lambda request: request.node and Rejected("it is the last backend"))
        cluster.apply("a")
        await cluster.advance()
        assert (cluster.entry("a").phase, cluster.entry("a").reason) == ("Failure", "it is the last backend")
        assert (cluster.started(), cluster.is_cordoned("a")) == ([], False)


async def test_new_job_waits_for_a_precheck_and_fails_with_it(cluster):
    async with cluster.run_controller():
        cluster.peers.answer(StopTraffic, lambda _: Unreachable("no response"))
        cluster.apply("a")
        await cluster.advance(60)
        assert cluster.writes() == 0
        cluster.peers.answer(StopTraffic, lambda _: Rejected("no permission"))
        await cluster.advance(10)
        assert (cluster.status().reason, cluster.status().conditions[0].message) == ("Invalid", "no permission")
