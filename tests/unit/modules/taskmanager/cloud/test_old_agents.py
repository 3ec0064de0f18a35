"""An agent that is older than the previous release starts only its own upgrade, and a start waits for the version."""

import pytest

from beehive.api.nodes.inventory import INVENTORY, Inventory, TargetInfo, encoded
from beehive.api.objects.nodeupgradejob import Prefetch
from beehive.messages.kubernetes import PatchNode
from beehive.messages.tasks import StartTask
from modules.rules.agent_versions import PREVIOUS_RELEASE
from tests.support.fakes.jobs import AGENT, OLD, OLD_AGENT, a_report, phases, success
from tests.support.taskmanager.controller import ControllerHarness

pytestmark = pytest.mark.virtual_time
UID = "uid-of-north"


@pytest.fixture
async def cluster(environment):
    return ControllerHarness(environment, "a", "b")


def store_inventory(cluster, agent):
    targets = (TargetInfo(name="edgecore", version=OLD), TargetInfo(name="beehive", version=agent, agent=True))
    inventory = Inventory(agent_version=agent, targets=targets, default_target="edgecore")
    cluster.change_node("a", annotations={INVENTORY: encoded(inventory)})


@pytest.mark.parametrize("agent", [OLD_AGENT, "v0.1.0", "", None])
@pytest.mark.parametrize("other", [{"agent": PREVIOUS_RELEASE}, {"agent": "v99.0.0"}, {"legacy": True}], ids=str)
async def test_old_agent_is_skipped_without_a_cordon_and_the_job_goes_on(cluster, agent, other):
    cluster.connect("a", agent=agent)
    cluster.connect("b", **other)
    async with cluster.run_controller():
        cluster.apply("a", "b")
        await cluster.advance()

        assert phases(cluster.status()) == {"a": "Skipped/AgentTooOld", "b": "InProgress"}
        assert cluster.started() == ["b#1"]
        assert not cluster.is_cordoned("a")


@pytest.mark.parametrize(("agent", "phase"), [(AGENT, "InProgress"), (OLD_AGENT, "Skipped/AgentTooOld")])
async def test_node_waits_for_the_version_of_its_session_whatever_its_node_says(cluster, agent, phase):
    cluster.connect("a", reports=False)
    async with cluster.run_controller():
        store_inventory(cluster, AGENT)
        cluster.apply("a")
        await cluster.advance(600)
        assert phases(cluster.status()) == {"a": "Pending"}

        cluster.report_agent("a", agent)
        await cluster.advance()

        assert phases(cluster.status()) == {"a": phase}


@pytest.mark.parametrize(("agent", "starts"), [(AGENT, ["a#1"]), (OLD_AGENT, [])])
async def test_assigned_node_that_reconnects_is_started_only_once_its_version_is_known(cluster, agent, starts):
    def reconnect_at_the_cordon(write):
        if isinstance(write, PatchNode):
            cluster.intercept = None
            cluster.connect("a", reports=False)

    cluster.connect("a")
    async with cluster.run_controller():
        cluster.intercept = reconnect_at_the_cordon
        cluster.apply("a")
        await cluster.advance(30)
        assert cluster.started() == []

        cluster.report_agent("a", agent)
        await cluster.advance()

        assert cluster.started() == starts
        assert cluster.is_cordoned("a") == bool(starts)


async def test_old_agent_gets_its_own_upgrade_and_no_prefetch(cluster):
    async with cluster.run_controller():
        store_inventory(cluster, OLD_AGENT)
        cluster.connect("a", agent=OLD_AGENT)

        cluster.apply("a", target="beehive", version=AGENT, prefetch=Prefetch())
        await cluster.advance()

    assert [type(body) for _, body in cluster.sent_to_nodes] == [StartTask]


async def test_attempt_that_an_old_agent_has_begun_ends_with_its_report(cluster):
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "the node starts")
        await cluster.deliver("a", a_report(2, uid=UID))
        await cluster.advance()
    cluster.connect("a", agent=OLD_AGENT)

    async with cluster.run_controller():
        await cluster.advance()
        await cluster.deliver("a", success(uid=UID))
        await cluster.advance(30)

        assert phases(cluster.status()) == {"a": "Successful"}
        assert cluster.started() == ["a#1"]
