"""The health of a job's target in its disruption budget and its verification. All Nodes stay Ready."""

from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from beehive.api.nodes.inventory import INVENTORY, Health
from beehive.api.objects.nodeupgradejob import DisruptionBudget, Rollback, Verification
from beehive.api.objects.remarks.codes import RemarkCode
from beehive.messages.fleet import InventoryReported
from beehive.messages.tasks import RollBackTask, WatchHealth
from beehive_cli.display.formatting import table
from beehive_cli.job import render, watch
from beehive_cli.node import render as node_render
from beehive_cli.node.summary import summary
from modules.informer.node_metrics import health_states
from tests.support.fakes.jobs import NEW, START, a_job, a_node, fleet, phases, result, rolled_back, success
from tests.support.samples.health import CHANGING, CRASHED, DEGRADED, EXIT, WELL, inventory
from tests.support.taskmanager.controller import ControllerHarness
from tests.support.taskmanager.planning import settled

pytestmark = pytest.mark.virtual_time
UID = "uid-of-north"


class HealthHarness(ControllerHarness):
    async def report(self, health, node="a"):
        epoch = self.sessions[node].epoch
        self.peers.publish(InventoryReported(node=node, epoch=epoch, inventory=inventory(health)))
        await self.advance(3)

    def sent(self, kind):
        self.collect_sent()
        return [body for _, body in self.sent_to_nodes if isinstance(body, kind)]

    async def answer(self, health):
        assert self.sent(WatchHealth)[-1].needs_answer
        await self.report(replace(health, asked_at=self.sent(WatchHealth)[-1].sent_at))


@asynccontextmanager
async def changing(environment, **spec):
    site = HealthHarness(environment, "a", "b")
    site.connect("a", "b")
    async with site.run_controller():
        site.apply("a", "b", failure_tolerate="1", **spec)
        await site.until(site.started, "a is started")
        await site.report(CHANGING)
        yield site


async def test_host_whose_rollback_failed_uses_the_budget_until_it_is_healthy(environment):
    async with changing(environment, concurrency=2, disruption_budget=DisruptionBudget()) as site:
        await site.deliver(
            "a", replace(rolled_back(uid=UID), code="RollbackFailed")
        )  # keadm may report before the agent.
        for health in (CHANGING, CRASHED, DEGRADED):
            await site.report(health)
            assert (site.started(), f"a (broker is {health.state}: " in site.status().waiting) == (["a#1"], True)
        await site.report(WELL)
        assert site.started() == ["a#1", "b#1"]


async def test_host_whose_rollback_failed_uses_the_budget_while_its_agent_is_gone(environment):
    async with changing(environment, concurrency=2, disruption_budget=DisruptionBudget()) as site:
        site.change_node("a", annotations=site.store.nodes["a"].metadata.annotations | {INVENTORY: inventory()})
        await site.deliver("a", replace(rolled_back(uid=UID), code="RollbackFailed"))
        site.disconnect("a")
        await site.advance(10)
        assert "a (RollbackFailed, and its agent has not reported since)" in site.status().waiting
        site.connect("a")
        await site.report(WELL)
        assert site.started() == ["a#1", "b#1"]


async def test_crash_within_min_ready_seconds_is_rolled_back(environment):
    async with changing(environment, verify=Verification(min_ready_seconds=60)) as site:
        await site.report(WELL)
        await site.deliver("a", success(uid=UID))
        await site.advance(70)
        assert [one.needs_answer for one in site.sent(WatchHealth)] == [False, True]
        await site.answer(replace(WELL, failure=EXIT))
        assert EXIT in site.sent(RollBackTask)[0].reason


async def test_finding_from_before_a_repair_does_not_roll_it_back(environment):
    async with changing(environment) as site:
        await site.report(CRASHED)
        await site.deliver("a", success(uid=UID))
        await site.advance(20)
        await site.answer(WELL)
        assert (phases(site.status())["a"], site.sent(RollBackTask)) == ("Successful", [])


@pytest.mark.parametrize("outcome", ["stays away", "returns Ready", "returns and is not Ready"])
async def test_host_that_loses_its_power_while_it_is_verified_is_not_rolled_back_for_that(environment, outcome):
    async with changing(environment) as site:
        await site.report(WELL)
        site.change_node("a", annotations=site.store.nodes["a"].metadata.annotations | {INVENTORY: inventory()})
        site.report_node("a", NEW, ready=False)
        await site.deliver("a", success(uid=UID))
        site.disconnect("a")
        await site.advance(400)
        if outcome != "stays away":
            site.connect("a")
            await site.report(WELL)
            await site.advance(30)
            site.report_node("a", NEW, ready=outcome == "returns Ready")
        await site.advance(300)
        expected = {"stays away": "Failure/NodeUnhealthy", "returns Ready": "Successful"}
        assert phases(site.status())["a"] == expected.get(outcome, "InProgress/RollbackRequested")
        assert bool(site.sent(RollBackTask)) is (outcome not in expected)


async def test_health_that_stays_unknown_fails_the_node_without_a_rollback(environment):
    async with changing(environment) as site:
        await site.deliver("a", success(uid=UID))
        await site.advance(310)
        assert (phases(site.status())["a"], site.sent(RollBackTask)) == ("Failure/NodeUnhealthy", [])


@pytest.mark.parametrize(
    ("own", "other", "spec", "started"),
    [
        (inventory(), inventory(CRASHED), {}, 0),
        (inventory(), inventory(CRASHED, name="another"), {}, 1),
        (inventory(), inventory(None), {}, 1),
        (inventory(), inventory(CRASHED), {"rollback": Rollback()}, 1),
        (inventory(CRASHED), inventory(CRASHED), {}, 2),
        (inventory(DEGRADED), inventory(DEGRADED), {}, 1),
        (inventory(DEGRADED), inventory(CRASHED), {}, 0),
        (inventory(CRASHED, NEW, shown_by_node=True), inventory(), {}, 2),
    ],
    ids=["down", "another target", "old agent", "rollback", "repair", "degraded", "may serve", "down at the version"],
)
def test_how_many_of_two_nodes_start_beside_a_third(own, other, spec, started):
    texts = {"a": own, "b": own, "c": other}
    nodes = {name: a_node(name, NEW, annotations={INVENTORY: text}) for name, text in texts.items()}
    job = a_job("a", "b", target="broker", concurrency=2, disruption_budget=DisruptionBudget(), **spec)
    online = fleet(*nodes)
    assert settled(job, nodes=nodes, online=online).status.in_progress == started


@pytest.mark.parametrize("count", [1, 501])
@pytest.mark.parametrize(
    ("prefix", "what"),
    [
        (RemarkCode.IGNORED_PROBES.heading, "probes that already failed were left out"),
        (RemarkCode.UNVERIFIED_TARGETS.heading, "targets that were not healthy before were not verified"),
    ],
)
def test_probe_or_target_that_was_left_out_is_shown(count, prefix, what):
    nodes = {f"n{number}": a_node(f"n{number}") for number in range(count)}
    report = success(results=(result("Upgrade", reason=f"{prefix}ready; broker was down for 0.1 s"),))
    job = settled(settled(a_job(*nodes), nodes=nodes), nodes=nodes, node_reports={"n0": report})
    warning = f"Warning: {what} on n0: ready."
    assert warning in render.described(job, START)
    assert watch.final_summary(job).endswith(warning)


@pytest.mark.parametrize(
    ("health", "mark", "state"),
    [
        (WELL, " ", "Healthy"),
        (CRASHED, "(Down)", "Down"),
        (None, " ", "NotReported"),
        (replace(WELL, failure=EXIT), "(Recovered)", "Healthy"),
        (Health(state="Odd"), " ", "Unknown"),
    ],
)
def test_node_list_and_the_metric_show_the_health(health, mark, state):
    node = a_node("a", annotations={INVENTORY: inventory(health, NEW)})
    assert f"broker={NEW}{mark}" in table(node_render.list_rows([summary(node, {})], START))[1]
    assert health_states(node) == [("broker", state)]
