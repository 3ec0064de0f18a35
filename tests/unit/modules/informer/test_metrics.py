"""The informer's metrics for jobs and nodes, and the detection of other status writers."""

import itertools

from beehive.api.objects.nodeupgradejob import ActionResult, Drain, JobStatus, NodeEntry, Window
from beehive.environment import Environment, rfc3339
from beehive.module_metrics import ModuleMetrics
from modules.clients.kube.cache import Changed, Gone
from modules.clients.kube.client import Client
from modules.clients.kube.connection import Connection
from modules.clients.kube.kinds import JOBS
from modules.informer import Config, metrics
from modules.informer.foreign_writers import ForeignWriters, warning
from modules.informer.monitor import JobMonitor
from modules.informer.node_metrics import MAX_SERIES, VersionCount
from modules.informer.recorder import Recorder
from tests.support.fakes.jobs import START, a_job, a_node, with_spec, with_status


def entry(name: str, phase: str, code: str = "", since: float = START, **more: object) -> NodeEntry:
    return NodeEntry(node_name=name, phase=phase, reason_code=code, since=rfc3339(since), **more)  # type: ignore[arg-type]


def test_all_phases_are_exported_without_jobs() -> None:
    phases = [phase for (phase,), count in metrics.by_phase(()).items() if count == 0]
    assert phases == ["New", "Init", "InProgress", "Completed", "Failure"]
    assert set(metrics.NodeCount()(()).values()) == {0}
    assert len(metrics.NodeCount()(())) == 6


def test_jobs_are_counted_by_phase() -> None:
    running = with_status(a_job("a"), JobStatus(phase="InProgress"))
    ended = with_spec(with_status(a_job("a"), JobStatus(phase="Completed")), suspend=True)
    jobs = [running, with_spec(running, suspend=True), ended, a_job("b"), with_status(a_job(), JobStatus(phase="Odd"))]
    samples = metrics.by_phase(jobs)
    assert {phase: count for (phase,), count in samples.items() if count} == {"InProgress": 2, "Completed": 1, "New": 2}
    assert metrics.suspended(jobs) == 1


def test_nodes_are_counted_by_phase_and_known_reason() -> None:
    entries = (entry("a", "Failure", "RolledBack"), entry("b", "Failure", "RolledBack"), entry("c", "Successful"),
               entry("d", "Failure", "SomebodysOwnWord"), entry("e", "Nonsense"))  # fmt: skip
    job = with_status(a_job(), JobStatus(phase="InProgress", node_status=entries))
    samples = metrics.NodeCount()([job, with_status(a_job(uid="2"), job.status)])
    assert {labels: count for labels, count in samples.items() if count} == {
        ("Failure", "RolledBack"): 4, ("Successful", "none"): 2, ("Failure", "Other"): 2, ("Other", "none"): 2,
    }  # fmt: skip


def test_node_counts_follow_job_changes() -> None:
    count, status = metrics.NodeCount(), JobStatus(phase="InProgress", node_status=(entry("a", "Pending"),))
    assert count([with_status(a_job(), status)])["Pending", "none"] == 1
    changed = JobStatus(phase="InProgress", node_status=(entry("a", "Successful"),))
    samples = count([with_status(a_job(), changed)])
    assert (samples["Pending", "none"], samples["Successful", "none"]) == (0, 1)
    assert count([])["Successful", "none"] == 0


def test_budget_covers_twenty_oldest_open_jobs() -> None:
    status = JobStatus(phase="InProgress", total=10, failed=1, unknown=1)
    jobs = [with_status(a_job(name=f"j-{n:02}", created=START + n, failure_tolerate="30%"), status) for n in range(25)]
    ended = with_status(a_job(name="old", created=START - 9), JobStatus(phase="Failure", total=10))
    unread = with_status(a_job(name="new", created=START - 9), JobStatus(phase=""))
    samples = metrics.budgets([ended, unread, *reversed(jobs)])
    assert list(samples) == [(f"j-{n:02}",) for n in range(20)]
    assert set(samples.values()) == {1}
    assert metrics.spent([ended, unread, *jobs]) == dict.fromkeys(samples, 2)
    over = with_status(a_job(failure_tolerate="0"), JobStatus(phase="InProgress", total=4, failed=2))
    assert metrics.budgets([over]) == {("north",): -2}


def test_dispatch_is_unanswered_until_first_report() -> None:
    def job(*entries: NodeEntry, phase: str = "InProgress") -> object:
        return with_status(a_job(), JobStatus(phase=phase, in_progress=len(entries), node_status=entries))

    silent, answered = (
        entry("a", "InProgress", since=START - 90),
        entry("b", "InProgress", since=START - 500, revision=1),
    )
    legacy = entry("c", "InProgress", since=START - 600, action_flow=(ActionResult(action="Check", status="True"),))
    assert metrics.unanswered([job(silent, answered, legacy)], START) == 90  # type: ignore[list-item]
    assert metrics.unanswered([job(answered, legacy)], START) == 0  # type: ignore[list-item]
    assert metrics.unanswered([job(silent, phase="Failure")], START) == 0  # type: ignore[list-item]
    assert metrics.unanswered([job(entry("a", "InProgress", since=START + 90))], START) == 0  # type: ignore[list-item]


def test_drain_and_closed_window_do_not_look_like_a_stuck_job() -> None:
    status = JobStatus(phase="InProgress", in_progress=1, node_status=(entry("a", "InProgress", since=START - 700),))
    assert metrics.unanswered([with_status(a_job(drain=Drain()), status)], START) == 100
    jobs = [with_status(a_job(windows=one), status) for one in (None, (Window(start="01:00", end="02:00"),))]
    assert [metrics.outside_window(jobs, hour * 3600) for hour in (1, 2)] == [0, 1]


async def test_no_job_metrics_before_first_list() -> None:
    """A jump from 0 to the failures of old jobs would trigger an alert."""
    exposition = ModuleMetrics(*metrics.ALL)
    client = Client(Connection(Config(server="http://127.0.0.1:1")), 1)
    monitor = JobMonitor(
        exposition,
        ForeignWriters(),
        Recorder(client, Environment(), lambda: 0.0, lambda: False),
        Environment(),
        lambda: False,
    )
    monitor.derive(client)
    of_jobs = (metrics.JOBS, metrics.SUSPENDED, metrics.NODES, metrics.BUDGET, metrics.SPENT, metrics.UNANSWERED)
    assert [exposition.numbers(one) for one in of_jobs] == [{}] * 6
    monitor.jobs_changed((with_status(a_job(), JobStatus(phase="Failure")),), ())
    assert exposition.numbers(metrics.JOBS)["Failure",] == 1
    assert exposition.numbers(metrics.SUSPENDED) == {(): 0}


# ---- other status writers -------------------------------------------------------------------------------------------

VERSIONS = itertools.count(1)


def written(*fields: tuple[str, str, float]) -> bytes:
    managed = ", ".join(
        f'{{"manager": "{manager}", "subresource": "{part}", "time": "{rfc3339(at)}", "operation": "Update"}}'
        for manager, part, at in fields
    )
    return (
        f'{{"metadata": {{"name": "north", "uid": "u", "resourceVersion": "{next(VERSIONS)}", '
        f'"managedFields": [{managed}]}}, "spec": {{"version": "v1.23.0"}}}}'
    ).encode()


def test_foreign_writer_is_reported_for_ten_minutes() -> None:
    writers = ForeignWriters()
    read = writers.reading(JOBS.read)
    ours = ("beehive", "status", START)
    read(written(ours, ("kubectl", "", START)))
    assert writers.recent(START) == {}
    job = read(written(ours, ("cloudcore", "status", START - 60), ("older", "status", START - 70)))
    assert job.metadata.name == "north"
    assert writers.recent(START) == {"north": "cloudcore"}
    read(written(ours))
    assert writers.recent(START) == {"north": "cloudcore"}, "our next write took its fields over"
    assert writers.recent(START + 541) == {}
    writers.forget("north")
    assert writers.recent(START) == {}


def test_foreign_writer_warning_names_manager_and_docs() -> None:
    assert warning({}) == ""
    message = warning({"south": "b", "north": "cloudcore", "east-9": "c"})
    assert message.startswith("c also writes the status of job east-9 and 2 more; ")
    assert "docs/install/beside-kubeedge.md" in message


def test_versions_are_counted_in_a_bounded_number_of_series() -> None:
    common = [a_node(f"a{number}", "v1.22.0") for number in range(3)]
    rare = [a_node(f"b{number}", f"v9.0.{number}") for number in range(2 * MAX_SERIES)]
    versions = VersionCount()
    versions.update(map(Changed, [*common, *rare, a_node("server", edge=False)]))
    counted = versions.series()
    assert (len(counted), counted["unknown", "v1.22.0"]) == (MAX_SERIES + 1, 3)
    assert sum(counted.values()) == len(common) + len(rare)
    versions.update([Changed(a_node("a0", "v1.23.0")), *(Gone(one.metadata.name, "") for one in rare)])
    assert versions.series() == {("unknown", "v1.22.0"): 2, ("unknown", "v1.23.0"): 1}
