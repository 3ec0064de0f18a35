"""A job that raises an exception or cannot be written does not hold up other jobs."""

import pkgutil

import msgspec
import pytest

from beehive.api.objects.nodeupgradejob import ImageDigests, RegistryAPI
from beehive.environment import Environment
from beehive.messages.kubernetes import PatchJob, PatchJobStatus, Rejected
from modules.taskmanager.cloud.plan import Planner
from modules.taskmanager.cloud.plan.phases import next_status
from tests.support.fakes.jobs import success
from tests.support.taskmanager.controller import ControllerHarness, Write, unreachable

pytestmark = pytest.mark.virtual_time


def trip(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make planning the job `north` raise an exception until its spec changes."""

    def trips(job: object, scene: object) -> object:
        if job.metadata.name == "north" and job.metadata.generation == 1:  # type: ignore[attr-defined]
            raise RuntimeError("a bug")
        return next_status(job, scene)  # type: ignore[arg-type]

    monkeypatch.setattr("modules.taskmanager.cloud.plan.planner.next_status", trips)


def trip_on(monkeypatch: pytest.MonkeyPatch, rule: str, trigger: str) -> None:
    """Make the task manager's function `rule` raise whenever `trigger` appears in its arguments."""
    sound = pkgutil.resolve_name(f"modules.taskmanager.{rule}")
    monkeypatch.setattr(
        f"modules.taskmanager.{rule}", lambda *given: 1 / 0 if trigger in repr(given) else sound(*given)
    )


def progressing_reason(cluster: ControllerHarness) -> str:
    """Return the reason of the Progressing condition of the job `north`."""
    return next((one.reason for one in cluster.status().conditions or () if one.type == "Progressing"), "")


async def test_planning_error_quarantines_only_its_job(
    environment: Environment, monkeypatch: pytest.MonkeyPatch
) -> None:
    trip(monkeypatch)
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.apply("a")
        cluster.apply("b", name="south")
        await cluster.until(lambda: cluster.started() == ["b#1"], "the other goes on")
        conditions = {one.type: one for one in cluster.status().conditions or ()}
        assert (conditions["Progressing"].status, conditions["Progressing"].reason) == ("False", "SetAside")
        assert cluster.status().waiting == conditions["Progressing"].message
        assert "incident" in conditions["Progressing"].message
        before = cluster.writes()
        await cluster.advance(600)
        assert cluster.writes() - before <= 2, "it is not tried over and over"
        cluster.edit("north", suspend=False)
        await cluster.until(lambda: "a#1" in cluster.started(), "a change of its spec takes it up again")


async def test_quarantined_job_releases_its_pending_nodes(
    environment: Environment, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.apply("a", "b")
        await cluster.until(cluster.started, "it is told")
        trip(monkeypatch)
        await cluster.until(lambda: progressing_reason(cluster) == "SetAside", "it is set aside", limit=400)
        cluster.apply("b", "a", name="south", version="v1.24.0")
        await cluster.until(lambda: cluster.started() == ["a#1", "b#1"], "the younger job has it", limit=10)
        await cluster.advance(600)
        assert "b#1" in cluster.started()
        assert cluster.started().count("a#1") == 1, "what may be at work is nobody else's"


async def test_quarantine_condition_is_retried_until_stored(
    environment: Environment, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    lost: list[Write] = []

    def loses_three(request: Write) -> object:
        if not isinstance(request, PatchJobStatus) or len(lost) == 3:
            return None
        lost.append(request)
        return unreachable(request)

    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
        await cluster.advance()
        trip(monkeypatch)
        cluster.intercept = loses_three
        cluster.connect("a")
        await cluster.until(lambda: progressing_reason(cluster) == "SetAside", "it is said", limit=30)
        before = len(cluster.peers.all_of(PatchJobStatus))
        await cluster.advance(600)
        assert len(cluster.peers.all_of(PatchJobStatus)) == before, "once is enough"


async def test_permanently_rejected_job_releases_its_nodes(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")

    def refuses(request: Write) -> object:
        is_status = isinstance(request, PatchJobStatus) and request.name == "north"
        return Rejected("status.nodeStatus: Invalid value") if is_status and cluster.status().phase == "Init" else None

    cluster.intercept = refuses
    async with cluster.run_controller():
        cluster.apply("a", "b")
        await cluster.until(lambda: "StatusRefused" in cluster.events(), "its first mark is refused")
        cluster.apply("a", name="south", version="v1.24.0")
        await cluster.until(lambda: cluster.started() == ["a#1"], "the younger job has it", limit=10)


async def test_deleted_job_with_foreign_finalizer_releases_its_nodes(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        job = cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
        await cluster.advance()
        job = cluster.store.jobs["north"]
        kept = (*(job.metadata.finalizers or ()), "example.com/keep")
        meta = msgspec.structs.replace(job.metadata, finalizers=kept, resource_version=cluster.store.next())
        cluster.store.jobs["north"] = msgspec.structs.replace(job, metadata=meta)
        cluster.delete()
        await cluster.until(lambda: cluster.store.jobs["north"].metadata.finalizers == kept[-1:], "ours is off")
        cluster.apply("a", name="south", version="v1.24.0")
        await cluster.until(lambda: len(cluster.started()) == 2, "the other job has it", limit=10)


@pytest.mark.parametrize(
    ("rule", "stored"),
    [
        ("cloud.plan.reports._validated", False),
        ("cloud.writes.status_patch", False),
        ("cloud.event_recorder.events", True),
        ("cloud.event_recorder.log_lines", True),
    ],
)
async def test_error_in_report_handling_spares_other_jobs(
    environment: Environment, monkeypatch: pytest.MonkeyPatch, rule: str, stored: bool
) -> None:
    """If only the Events or log lines fail, the job itself continues too."""
    trip_on(monkeypatch, rule, "poison")
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.apply("a")
        for _ in range(5):
            await cluster.advance()
            await cluster.deliver("a", msgspec.structs.replace(success(uid="uid-of-north"), reason="poison"))
        assert (bool(cluster.acknowledged()), progressing_reason(cluster) != "SetAside") == (stored, stored)
        assert cluster.writes() == 3, "Init, the mark, and what came of the word, however often it is said"
        cluster.apply("b", name="south")
        await cluster.until(lambda: "b#1" in cluster.started(), "the other goes on", limit=10)


@pytest.mark.parametrize("rule", ["cloud.assignments.start_task", "cloud.features.cordon.patcher.patch_of"])
async def test_error_in_cordon_or_start_spares_other_jobs(
    environment: Environment, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, rule: str
) -> None:
    trip_on(monkeypatch, rule, "north")
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.apply("a", timeout_seconds=60)
        await cluster.advance()
        cluster.apply("b", name="south")
        await cluster.until(lambda: cluster.started() == ["b#1"], "the other goes on", limit=10)
        await cluster.advance(120)
        texts = [cluster.entry("a").reason, *(one.message for one in cluster.status().conditions or ())]
        assert any("incident" in one for one in texts), "the job says so"
        assert 0 < sum("internal error while handling" in one for one in caplog.messages) < 15


@pytest.mark.parametrize("rule", ["_claim_running", "_claim_pending", "_collect_starts"])
async def test_error_in_a_planner_step_spares_other_jobs(
    environment: Environment, monkeypatch: pytest.MonkeyPatch, rule: str
) -> None:
    sound = getattr(Planner, rule)
    monkeypatch.setattr(Planner, rule, lambda one, job: 1 / 0 if job.metadata.name == "north" else sound(one, job))
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.apply("a")
        cluster.apply("b", name="south")
        await cluster.until(lambda: progressing_reason(cluster) == "SetAside", "it is set aside", limit=10)
        await cluster.advance(60)
        assert cluster.started() == ["b#1"]


async def test_quarantined_job_keeps_its_running_nodes(
    environment: Environment, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
        trip_on(monkeypatch, "cloud.plan.planner.begins", "north")
        cluster.apply("a", name="south", version="v1.24.0")
        await cluster.advance(30)
        assert (progressing_reason(cluster), cluster.entry("a", "south").phase) == ("SetAside", "Pending")


async def test_report_that_fails_to_merge_is_not_acked(
    environment: Environment, monkeypatch: pytest.MonkeyPatch
) -> None:
    trip_on(monkeypatch, "cloud.plan.reports.merge", "Upgrade")
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
        await cluster.deliver("a", success(uid="uid-of-north"))
        await cluster.advance(60)
        assert (progressing_reason(cluster), cluster.acknowledged()) == ("SetAside", [])


async def test_error_before_digest_lookup_spares_other_jobs(
    environment: Environment, monkeypatch: pytest.MonkeyPatch
) -> None:
    trip_on(monkeypatch, "cloud.features.images.rules.problems", "r.io")
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a", image_digest_gatter=ImageDigests(registry_api=RegistryAPI(host="r.io", token="t")))
        cluster.apply("a", name="south")
        await cluster.until(cluster.started, "the other goes on", limit=10)
        assert progressing_reason(cluster) == "SetAside"


async def test_deletion_retries_a_rejected_finalizer_removal(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
        cluster.intercept = lambda write: Rejected("a policy says no") if isinstance(write, PatchJob) else None
        cluster.delete()
        await cluster.advance(300)
        assert (cluster.cancelled(), cluster.is_cordoned("a")) == (["a#1"], False)
        assert "a policy says no" in cluster.manager.warning
        cluster.intercept = None
        await cluster.until(lambda: not cluster.store.jobs, "it is gone", limit=60)
