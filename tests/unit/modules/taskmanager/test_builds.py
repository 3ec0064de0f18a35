"""A job without digests is bound to one build: the cloud's planner and the host's state machine, each alone."""

import pytest
from msgspec import UNSET
from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import BACK_UP, CHECK, UPGRADE, Build, ImageDigests
from beehive.messages.tasks import ReportAck
from beehive_cli.rollout import actions
from modules.taskmanager.cloud.rules.commands import start_task
from tests.support.fakes.jobs import NEW, a_report
from tests.support.rollouts.simulation import RolloutSimulation, job_size
from tests.support.samples.noderollouts import REST
from tests.support.taskmanager.edge_logic import attempt, done, hellos, play, ran, report, start

FIRST = Build(architecture="amd64", program="sha256:" + "a" * 64, manifest="sha256:" + "a" * 64)
MOVED = Build(architecture="amd64", program="sha256:" + "b" * 64, manifest="sha256:" + "b" * 64)
ARM = replace(MOVED, architecture="arm64")
CHECKED = (start(needs_build=True), done(CHECK, build=FIRST), done(BACK_UP))


# ---- the host -------------------------------------------------------------------------------------------------------


def test_host_reports_its_build_and_waits_until_the_job_is_bound():
    waiting = play(*CHECKED)
    assert (ran(waiting), hellos(waiting), report(waiting).build) == ([], 1, FIRST)
    for not_yet in (start(needs_build=True), start(needs_build=True, builds=(ARM,))):
        assert play(not_yet, record=waiting.record).effects == (), "asking again at once would never end"
    stored = play(ReportAck(job="job-u1", uid="u1", attempt=1, revision=3, lease_seconds=300), record=waiting.record)
    assert (ran(stored), hellos(stored)) == ([], 1)
    bound = play(start(needs_build=True, builds=(ARM, FIRST)), record=stored.record)
    assert (ran(bound), report(bound).build) == ([UPGRADE], UNSET)


def test_host_that_staged_another_build_checks_again_with_the_bound_one():
    again = play(*CHECKED, start(needs_build=True, builds=(MOVED,)))
    assert (ran(again), attempt(again).spec.builds, attempt(again).results) == ([CHECK], (MOVED,), ())
    assert ran(play(done(CHECK, build=MOVED), done(BACK_UP), record=again.record)) == [UPGRADE]


@pytest.mark.parametrize(
    "messages",
    [
        (start(), done(CHECK, build=FIRST), done(BACK_UP)),
        (start(needs_build=True), done(CHECK), done(BACK_UP)),
        (start(needs_build=True, builds=(FIRST,)), done(CHECK, build=FIRST), done(BACK_UP)),
        (*CHECKED, start()),
    ],
    ids=["older cloud", "provider without an image", "bound before", "older cloud takes over"],
)
def test_host_does_not_wait(messages):
    assert ran(play(*messages)) == [UPGRADE]


# ---- the cloud ------------------------------------------------------------------------------------------------------


def stage(sim, **builds):
    """Let nodes in progress report these builds."""
    for job, entry in sim.in_flight():
        if build := builds.get(entry.node_name):
            about = {"job": job.metadata.name, "uid": job.metadata.uid, "attempt": entry.attempt}
            sim.receive(entry.node_name, a_report(entry.revision + 1, build=build, **about))
    sim.manage_jobs()


def sent(sim):
    return {start_task(job, entry, sim.now).spec.builds for job, entry in sim.in_flight()}


@pytest.fixture
def sim():
    made = RolloutSimulation()
    for name in "abc":
        made.add_node(name)
    made.slow = set("abc")
    return made


def test_first_valid_build_of_each_architecture_binds_the_job(sim):
    sim.create_job(list("abc"), NEW, concurrency=3)
    sim.run()
    stage(sim, a=replace(FIRST, program="../x"), b=replace(FIRST, architecture="\n"))
    assert sent(sim) == {()}
    stage(sim, a=FIRST, b=MOVED)
    stage(sim, b=MOVED, c=ARM)
    assert sent(sim) == {(FIRST, ARM)}


@pytest.mark.parametrize(
    ("names", "spec"), [("a", {}), ("ab", {"image_digest_gatter": ImageDigests(amd64=FIRST.manifest)})]
)
def test_single_node_and_pinned_job_need_no_binding(sim, names, spec):
    sim.create_job(list(names), NEW, **spec)
    sim.run()
    assert [start_task(job, entry, sim.now).spec.needs_build for job, entry in sim.in_flight()] == [False]


@pytest.mark.parametrize(("failing", "kept"), [("abc", None), ("bc", (FIRST,))])
def test_retry_lifts_the_binding_only_if_no_node_has_the_build(sim, failing, kept):
    name = sim.create_job(list("abc"), NEW, concurrency=3)
    sim.run()
    stage(sim, a=FIRST)
    sim.failing, sim.slow = set(failing), set()
    sim.run()
    sim.edit_job(name, retry=1)
    sim.run()
    assert sim.jobs[name].status.builds == kept


def test_jobs_of_a_rollout_share_one_build_that_outlasts_them(sim):
    with job_size(1):
        sim.apply(template={"concurrency": 2}, stages=[{"name": "two", "size": 2, "approval": "Manual"}, REST])
        sim.run()
        first, second = (entry.node_name for _, entry in sim.in_flight())
        stage(sim, **{first: FIRST, second: MOVED})
        assert (len(sim.jobs), sent(sim)) == (2, {(FIRST,)})
        sim.slow -= {first, second}
        sim.run()
        sim.delete_finished_jobs()
        sim.annotate(actions.approve(sim.rollout, "two"))
        sim.run()
    assert (sent(sim), sim.status.builds) == ({(FIRST,)}, (FIRST,))
