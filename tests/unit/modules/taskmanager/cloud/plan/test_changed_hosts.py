"""A plain job stops when the hosts that it has changed go down, and goes on through ordinary life."""

import asyncio
import signal

import pytest
from msgspec.structs import replace

from beehive.api.nodes.inventory import DOWN, HEALTHY, HOST_UP, INVENTORY, Health, Inventory, TargetInfo, encoded
from beehive.api.nodes.node import HOLD
from beehive.api.objects.kind_specs import ConfigUpdate, Reboot, TaskJobSpec
from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.nodeupgradejob import LabelSelector, NodeUpgradeJob, NodeUpgradeJobSpec, Rollback
from beehive.messages.fleet import Session
from beehive_cli.job import rollback
from tests.support.fakes import jobs
from tests.support.fakes.jobs import a_job, a_node, fleet, phases, success
from tests.support.taskmanager.planning import planned, settled
from tests.support.year import defaults
from tests.support.year.generated import NEW, OLD, Fault, Rhythm
from tests.support.year.host import DAY, HOUR
from tests.support.year.scripted import ScriptedFleet

DIES = Fault("signal", 20, Rhythm(DAY, True, 0), 1)
KEEPS_CRASHING = Fault("crash", 20, Rhythm(120, True, 0), 1)
CUTS_POWER = Fault("power-off", 5, Rhythm(DAY, True, 3 * DAY), 1)


class JobFleet(ScriptedFleet):
    """Eight hosts, so that the default tolerance allows no failure."""

    def __init__(self, directory, script):
        super().__init__(directory, script)
        self.size = 8

    def note_install(self, host, origin):
        if self.fault and host.program.version == NEW:
            self.start(host.show_fault(self.fault, host.random))

    def create(self, name="north", version=NEW, **spec):
        selector = None if "node_names" in spec else LabelSelector()
        spec = NodeUpgradeJobSpec(version=version, label_selector=selector, **spec)
        self.cloud.create_job(NodeUpgradeJob(metadata=ObjectMeta(name=name), spec=spec))

    @property
    def job(self):
        return self.cloud.store.jobs["north"]

    @property
    def upgraded(self):
        return [host for host in self.hosts if host.program.version == NEW]

    async def halt(self, fault=DIES):
        self.fault = fault
        self.create()
        await asyncio.sleep(HOUR)

    async def upgrade_first_host(self):
        self.create()
        while not self.job.status.successful:  # noqa: ASYNC110
            await asyncio.sleep(1)
        return self.hosts[0]


@pytest.fixture
def live(tmp_path):
    return lambda script: JobFleet(tmp_path, script).run()


@pytest.mark.parametrize("fault", [DIES, KEEPS_CRASHING, CUTS_POWER], ids=lambda fault: fault.effect)
def test_bad_release_stops_early_and_needs_a_person(live, fault):
    async def script(fleet):
        await fleet.halt(fault)
        await asyncio.sleep(2 * HOUR)

        assert len(fleet.upgraded) <= 3
        assert fleet.job.status.phase == "InProgress"
        assert "unhealthy since the change" in fleet.job.status.waiting
        assert fleet.job.status.waiting.endswith("beehive job rollback north")
        assert any(title.startswith("Job north") for title in fleet.messages)

    live(script)


def test_job_goes_on_once_its_hosts_recover_even_under_a_new_leader(live):
    async def script(fleet):
        await fleet.halt()
        await fleet.change_leader()
        await asyncio.sleep(HOUR)
        assert len(fleet.upgraded) <= 3

        fleet.fault = None
        for host in fleet.upgraded:
            host.start_service()
        await asyncio.sleep(HOUR)

        assert fleet.job.status.phase == "Completed"
        assert set(phases(fleet.job.status).values()) == {"Successful"}

    live(script)


def test_single_crash_delays_the_job_and_calls_nobody(live):
    async def script(fleet):
        host = await fleet.upgrade_first_host()

        await fleet.cause("crash", [host], pause=200)
        assert len(fleet.upgraded) <= 2
        await asyncio.sleep(HOUR)

        assert fleet.job.status.phase == "Completed"
        assert fleet.messages == ["Job north has completed"]

    live(script)


def test_service_that_is_stopped_on_request_does_not_count(live):
    async def script(fleet):
        host = await fleet.upgrade_first_host()

        host.stop_service(signal.SIGTERM)
        await asyncio.sleep(HOUR)

        assert fleet.job.status.phase == "Completed"

    live(script)


def test_host_that_is_off_as_usual_does_not_count(live):
    async def script(fleet):
        first, last = fleet.hosts[0], fleet.hosts[-1]
        await fleet.cause("shutdown", [first], length=12 * HOUR, times=2, pause=12 * HOUR)
        last.shut_down()
        fleet.create(on_offline="Wait")
        await asyncio.sleep(3 * HOUR)

        first.shut_down()
        await asyncio.sleep(HOUR)
        last.power_on()
        await asyncio.sleep(HOUR)

        assert fleet.job.status.phase == "Completed"

    live(script)


def test_rollback_ends_the_job_instead_of_letting_it_go_on(live):
    async def script(fleet):
        await fleet.halt()
        selection = rollback.select(fleet.job, fleet.cloud.store.nodes)

        fleet.create("back", OLD, node_names=tuple(selection.versions), rollback=Rollback(job="north"))
        await asyncio.sleep(HOUR)

        assert not fleet.upgraded
        assert (fleet.job.status.phase, fleet.job.status.reason) == ("Failure", "BudgetExceeded")

    live(script)


def test_corrected_release_does_not_wait_for_the_stopped_job(live):
    async def script(fleet):
        await fleet.halt()

        fleet.create("fix", "v1.1.1")
        await asyncio.sleep(HOUR)

        assert {host.program.version for host in fleet.hosts} == {"v1.1.1"}
        assert fleet.job.status.phase == "Failure"

    live(script)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_generated_job_stops_when_the_cloud_can_know(seed):
    result = defaults.run_case(seed, is_bad=True, as_job=True)

    assert result["hosts that bad reached"] < 20
    assert not result["hosts started although the cloud could know"]
    assert not result["bad completed although the cloud could know"]


# ---- single rules of the planner ------------------------------------------------------------------------------------

WORKS = Health(state=HEALTHY, host=HOST_UP)
DEAD = Health(state=DOWN, reason="has crashed", failure="has crashed", host=HOST_UP)


def world(version=jobs.OLD, annotations=None, **healths):
    """Return the arguments of a plan in which each host's agent reports this health."""
    nodes, sessions = {}, {}
    for name, health in healths.items():
        target = TargetInfo(name="broker", version=version if name == "a" else jobs.OLD, health=health)
        inventory = Inventory(agent_version=jobs.AGENT, targets=(target,), default_target="broker", allows_reboot=True)
        text = encoded(inventory)
        nodes[name] = a_node(name, annotations={INVENTORY: text, **((annotations or {}) if name == "a" else {})})
        sessions[name] = Session(name, 1, jobs.HOUR_AGO, inventory=text)
    return {"nodes": nodes, "online": fleet(*healths, sessions=sessions)}


def after_first_node(job, before=WORKS):
    job = settled(job, **world(a=before, b=WORKS, c=WORKS))
    return settled(job, node_reports={"a": success()}, **world(jobs.NEW, a=WORKS, b=WORKS, c=WORKS))


def after_second_node(job, **more):
    return settled(job, node_reports={"b": success()}, **world(jobs.NEW, a=DEAD, b=WORKS, c=WORKS, **more))


@pytest.mark.parametrize(
    ("kind", "spec"),
    [
        ("NodeUpgradeJob", NodeUpgradeJobSpec(version=jobs.NEW)),
        ("ConfigUpdateJob", TaskJobSpec(version="", work=ConfigUpdate(update_fields={"a": "b"}))),
        ("NodeRebootJob", TaskJobSpec(version="", work=Reboot())),
    ],
)
def test_no_further_node_starts_in_any_kind_that_disrupts(kind, spec):
    job = after_first_node(replace(a_job(), kind=kind, spec=replace(spec, node_names=("a", "b", "c"))))

    job = after_second_node(job)

    assert phases(job.status) == {"a": "Successful/Unhealthy", "b": "Successful", "c": "Pending"}


@pytest.mark.parametrize("spec", [{"failure_tolerate": "0.34"}, {"rollback": Rollback()}])
def test_job_goes_on_within_its_tolerance_and_as_a_rollback(spec):
    job = after_second_node(after_first_node(a_job("a", "b", "c", **spec)))

    assert phases(job.status)["c"] == "InProgress"


def test_host_that_was_broken_before_does_not_count():
    job = after_second_node(after_first_node(a_job("a", "b", "c"), before=DEAD))

    assert phases(job.status) == {"a": "Successful", "b": "Successful", "c": "InProgress"}


def test_held_host_does_not_count():
    job = after_second_node(after_second_node(after_first_node(a_job("a", "b", "c"))), annotations={HOLD: ""})

    assert phases(job.status)["c"] == "InProgress"


def test_host_that_is_taken_back_by_hand_has_failed():
    job = after_second_node(after_first_node(a_job("a", "b", "c")))

    job = settled(job, **world(jobs.OLD, a=WORKS, b=WORKS, c=WORKS))

    assert phases(job.status) == {"a": "Failure/NodeUnhealthy", "b": "Successful", "c": "Skipped/BudgetExceeded"}


def test_job_whose_nodes_have_all_ended_is_not_completed():
    job = after_second_node(after_first_node(a_job("a", "b")))

    assert job.status.phase == "InProgress"


def test_node_of_kubeedges_edgecore_counts_while_it_is_not_ready():
    nodes = jobs.nodes("a", "b", "c")
    job = settled(a_job(*nodes), nodes=nodes)
    job = settled(job, nodes=nodes | {"a": a_node("a", jobs.NEW)}, node_reports={"a": success()})

    changed = {"a": a_node("a", jobs.NEW, ready=False), "b": a_node("b", jobs.NEW)}
    job = settled(job, nodes=nodes | changed, node_reports={"b": success()})

    assert phases(job.status) == {"a": "Successful/Unhealthy", "b": "Successful", "c": "Pending"}


def test_first_changed_host_goes_on_running_its_command_probes():
    job = settled(a_job("a", "b", "c"), **world(a=WORKS, b=WORKS, c=WORKS))

    plan = planned(job, reports={"uid-north": {"a": (success(),)}}, **world(jobs.NEW, a=WORKS, b=WORKS, c=WORKS))

    assert [(name, request.seconds) for name, request in plan.health_requests] == [("a", HOUR)]


# ---- nothing to do --------------------------------------------------------------------------------------------------


def test_mistyped_target_fails_the_job_even_beside_a_host_that_has_never_connected():
    arguments = world(a=WORKS, b=WORKS)
    arguments["nodes"]["new"] = a_node("new")

    job = settled(a_job("a", "b", "new", target="borker"), **arguments)

    assert (job.status.phase, job.status.reason) == ("Failure", "NothingSelected")


def test_job_whose_nodes_have_the_version_completes():
    job = settled(a_job("a"), nodes=jobs.nodes("a", version=jobs.NEW))

    assert (job.status.phase, job.status.reason) == ("Completed", "")


def test_retry_selects_again_after_a_selector_has_found_nothing():
    nodes = jobs.nodes("a")
    job = settled(a_job(label_selector=LabelSelector(match_labels={"site": "north"})), nodes=nodes)

    job = settled(jobs.with_spec(job, retry=1), nodes={"a": a_node("a", labels={"site": "north"})})

    assert phases(job.status) == {"a": "InProgress"}
