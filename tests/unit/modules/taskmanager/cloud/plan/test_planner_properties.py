"""The planner's invariants under random sequences of events.

Two jobs compete for the same nodes. Reports of any attempt arrive in any order and repeatedly, sessions come and go,
Nodes change and disappear, operators suspend, abort, retry and delete, the clock jumps, writes are lost or get no
response, and the controller restarts with only the statuses. The real JobState tracks the writes, so the test knows no
more about them than the controller does. All invariants must hold after every write.
"""

import re
from collections import Counter
from typing import Any

import msgspec
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from beehive.api.nodes.node import ETCD_LABEL, Node, is_ready
from beehive.api.objects.nodeupgradejob import (
    COMPLETED,
    FAILURE,
    IN_PROGRESS,
    PENDING,
    UNKNOWN,
    JobStatus,
    NodeUpgradeJob,
)
from beehive.api.values.tolerance import tolerance
from beehive.environment import from_rfc3339, rfc3339
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.tasks import TaskReport
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.verification.rules import Observation
from modules.taskmanager.cloud.job_state import JobState
from modules.taskmanager.cloud.plan import Plan, plan
from modules.taskmanager.config import CloudConfig
from tests.support.fakes.jobs import (
    NEW,
    OLD,
    START,
    a_job,
    a_node,
    a_report,
    fleet,
    rolled_back,
    success,
    with_spec,
    with_status,
)
from tests.support.taskmanager.planning import updates_of

NAMES = ("a", "b", "c", "d")
MEMBER = "d"
"""The node that is also an etcd member."""
OPEN = (PENDING, IN_PROGRESS)
ENDED = (COMPLETED, FAILURE)
UIDS = ("uid-north", "uid-south")
CONFIG = CloudConfig()
Words = dict[str, dict[str, tuple[TaskReport, ...]]]


def exceeded(job: NodeUpgradeJob, status: JobStatus) -> bool:
    entries = status.node_status or ()
    failed = sum(entry.phase in (FAILURE, UNKNOWN) for entry in entries)
    cut = any(entry.reason_code == codes.BUDGET_EXCEEDED for entry in entries)
    return cut or tolerance(job.spec.failure_tolerate).exceeded(failed, len(entries))


def labels(node: str) -> dict[str, str]:
    return {ETCD_LABEL: "true"} if node == MEMBER else {}


def in_flight(status: JobStatus) -> set[str]:
    return {entry.node_name for entry in status.node_status or () if entry.phase == IN_PROGRESS}


def obeys(job: NodeUpgradeJob, after: JobStatus) -> None:
    """Check the invariants of one status write."""
    before, old, new = job.status, job.status.node_status or (), after.node_status or ()
    retried = after.observed_retry > before.observed_retry
    flying = [entry.node_name for entry in new if entry.phase == IN_PROGRESS]
    assert len(flying) <= job.spec.concurrency
    if before.phase:
        assert [entry.node_name for entry in old] == [entry.node_name for entry in new]
    for former, entry in zip(old, new, strict=False):
        if codes.is_reported_by_node(former.phase, former.reason_code) and entry.phase in OPEN:
            assert retried, f"{former} opened by itself"
        marked = entry.phase == IN_PROGRESS and former.phase != IN_PROGRESS
        if marked:
            assert not job.spec.suspend
            assert not job.spec.abort
            assert retried or not exceeded(job, before), "a mark beyond the budget"
        assert entry.attempt >= former.attempt
        assert entry.attempt == former.attempt or retried
    for entry in new:
        assert entry.since
        assert entry.phase in (PENDING, "Successful", IN_PROGRESS) or entry.reason_code
    open_ = [entry for entry in new if entry.phase in OPEN]
    if after.phase != "Init":
        may_recover = is_overdrawn(job, after) and not (job.spec.abort or exceeded(job, after))
        is_over = not open_ and (before.phase in ENDED or not may_recover)
        assert (after.phase in ENDED) is is_over, "it ends iff nothing is open, and no host is awaited"
        if job.spec.abort or exceeded(job, after):
            assert not [entry for entry in new if entry.phase == PENDING and entry.reason_code != codes.VERIFYING]
    if before.phase in ENDED and not retried:
        edited = before.observed_generation < job.metadata.generation
        kept = ("phase", "reason", "completion_time", *(() if edited else ("conditions",)))
        assert all(getattr(after, name) == getattr(before, name) for name in kept)
    observed = {after.observed_generation, *(one.observed_generation for one in after.conditions or ())}
    assert observed == {job.metadata.generation}, "kubectl wait believes nothing older"
    counts = Counter(entry.phase for entry in new)
    counted = (after.pending, after.in_progress, after.successful, after.failed, after.skipped, after.unknown)
    assert counted == tuple(counts[one] for one in (PENDING, IN_PROGRESS, "Successful", FAILURE, "Skipped", UNKNOWN))
    assert after.done == f"{len(new) - len(open_)}/{len(new)}"
    tells_what_it_waits_for(after)
    each_mark_is_within_the_budget(job, after)
    if after.phase in ENDED and before.phase not in ENDED:
        reason = "Aborted" if job.spec.abort else "BudgetExceeded" if exceeded(job, after) else ""
        if not reason and all(entry.reason_code == codes.NOT_AN_EDGE_NODE for entry in new):
            reason = "NothingSelected"
        assert (after.phase, after.reason) == (FAILURE if reason else COMPLETED, reason)


def is_overdrawn(job: NodeUpgradeJob, status: JobStatus) -> bool:
    entries = status.node_status or ()
    down = sum(entry.phase in (FAILURE, UNKNOWN) or entry.reason_code == codes.UNHEALTHY for entry in entries)
    return tolerance(job.spec.failure_tolerate).exceeded(down, len(entries))


def each_mark_is_within_the_budget(job: NodeUpgradeJob, after: JobStatus) -> None:
    """Check each assignment against the budget, counting this write's failures except checks of later nodes."""
    entries, marked = after.node_status or (), in_flight(after) - in_flight(job.status)
    verdicts = ("NotFound", "NotAnEdgeNode", "NotReady", "NotConnected")
    for index, entry in enumerate(entries):
        known = [*entries[:index], *(one for one in entries[index:] if one.reason_code not in verdicts)]
        failed = sum(one.phase in (FAILURE, UNKNOWN) or one.reason_code == codes.UNHEALTHY for one in known)
        assert not (entry.node_name in marked and tolerance(job.spec.failure_tolerate).exceeded(failed, len(entries)))


def tells_what_it_waits_for(status: JobStatus) -> None:
    """Check that an open job's `waiting` is not empty, names its first running nodes and names no finished node."""
    entries, text = status.node_status or (), status.waiting
    if status.phase in ("Init", *ENDED):
        assert text == ""
        return
    assert text, "an open job waits for something"
    named = {
        entry.node_name
        for entry in entries
        if re.search(rf"\b{entry.node_name} \(|\b{entry.node_name}([:,]| and \d)", text)
    }
    # A node that is being verified is listed with what it is waiting for, not with a step.
    flying = [one.node_name for one in entries if one.phase == IN_PROGRESS and one.reason_code != codes.VERIFYING]
    assert named >= set(flying[:3]), f"{flying} in flight: {text}"
    at_work = {name for wait in status.waits or () if wait.code == "InProgress" for name in wait.nodes}
    assert at_work >= set(flying[:3]), text
    awaited = {entry.node_name for entry in entries if entry.phase in OPEN or entry.reason_code == codes.UNHEALTHY}
    assert named <= awaited, f"a closed node: {text}"


class Laws(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.now = START
        self.job_states: dict[str, JobState] = {}
        self.nodes: dict[str, Node] = {name: a_node(name, labels=labels(name)) for name in NAMES}
        self.online: set[str] = set(NAMES)
        self.lost: dict[str, float] = {}
        self.open_since = START - 3600
        self.words: Words = {}
        self.critical: frozenset[str] | None = None
        self.free: frozenset[str] = frozenset()

    @initialize(
        concurrency=st.integers(1, 3),
        tolerate=st.sampled_from(["0", "0.25", "0.5", "1"]),
        policies=st.tuples(*[st.sampled_from(["Skip", "Wait", "Fail"])] * 2),
    )
    def two_jobs(self, concurrency: int, tolerate: str, policies: tuple[str, str]) -> None:
        more: dict[str, Any] = {"concurrency": concurrency, "failure_tolerate": tolerate, "timeout_seconds": 60}
        north = a_job("a", "b", "c", "ghost", on_offline=policies[0], **more)
        south = a_job("d", "c", "b", name="south", created=START + 1, on_offline=policies[1], version="v1.24.0", **more)
        self.job_states = {one.metadata.uid: JobState(one, CONFIG, 0.0) for one in (north, south)}

    @property
    def jobs(self) -> dict[str, NodeUpgradeJob]:
        """The jobs as the watch last delivered them."""
        return {uid: job_state.job for uid, job_state in self.job_states.items()}

    def _edit(self, uid: str, **changes: Any) -> None:
        self.job_states[uid].adopt(with_spec(self.job_states[uid].job, **changes))

    # ---- the environment --------------------------------------------------------------------------------------------

    @rule(seconds=st.sampled_from([1.0, 31.0, 61.0, 91.0, 4000.0, -600.0]))
    def time_passes(self, seconds: float) -> None:
        self.now += seconds

    @rule(name=st.sampled_from(NAMES))
    def session_comes_or_goes(self, name: str) -> None:
        if name in self.online:
            self.online.discard(name)
            self.lost[name] = self.now
        else:
            self.online.add(name)

    @rule(name=st.sampled_from(NAMES), what=st.sampled_from(["gone", "old", "new", "down", "no edge"]))
    def node_changes(self, name: str, what: str) -> None:
        self.nodes.pop(name, None)
        if what != "gone":
            version = NEW if what == "new" else OLD
            self.nodes[name] = a_node(name, version, ready=what != "down", edge=what != "no edge", labels=labels(name))

    @rule(critical=st.sets(st.sampled_from(NAMES), max_size=2), free=st.sets(st.sampled_from(NAMES), max_size=2))
    def news(self, critical: set[str], free: set[str]) -> None:
        self.critical, self.free = frozenset(critical), frozenset(free)

    @rule(
        uid=st.sampled_from(UIDS),
        name=st.sampled_from(NAMES),
        back=st.integers(-1, 2),
        revision=st.integers(0, 6),
        kind=st.sampled_from(["progress", "wait", "busy", "free", "success", "rolled back", "rejected", "aborted"]),
    )
    def node_speaks(self, uid: str, name: str, back: int, revision: int, kind: str) -> None:
        entry = self._entry(uid, name)
        if entry is None:
            return
        more = {"uid": uid, "attempt": entry - back}
        report = {
            "progress": lambda: a_report(revision, action="BackUp", **more),
            "wait": lambda: a_report(revision, code="WaitingConfirmation", wait_seconds=120.0, **more),
            "busy": lambda: a_report(revision, code="Busy", **more),
            "free": lambda: a_report(revision, **{**more, "action": ""}),
            "success": lambda: success(revision, **more),
            "rolled back": lambda: rolled_back(revision, **more),
            "rejected": lambda: a_report(revision, final=True, code="Rejected", **more),
            "aborted": lambda: a_report(revision, final=True, code="Aborted", **more),
        }[kind]()
        words = self.words.setdefault(uid, {})
        words[name] = (*words.get(name, ()), report)

    @rule(uid=st.sampled_from(UIDS), well=st.booleans())
    def a_node_in_flight_ends(self, uid: str, well: bool) -> None:
        """Finish one running node. This is the commonest event in practice, but too rare by chance."""
        self.comes_to_rest()
        for entry in list(self.job_states[uid].in_flight())[:1]:
            self.node_speaks(uid, entry.node_name, 0, 6, "success" if well else "rolled back")

    @rule(uid=st.sampled_from(UIDS))
    def next_node_fails_its_check_when_a_slot_is_free(self, uid: str) -> None:
        """Delete the next Node just before its turn, so that the budget changes between two assignments."""
        self.comes_to_rest()
        pending = [one.node_name for one in self.jobs[uid].status.node_status or () if one.phase == PENDING]
        for name, entry in zip(pending[:1], self.job_states[uid].in_flight(), strict=False):
            self.node_changes(name, "gone")
            self.node_speaks(uid, entry.node_name, 0, 6, "success")
        self.comes_to_rest()

    def _entry(self, uid: str, name: str) -> int | None:
        entries = self.jobs[uid].status.node_status or ()
        return next((one.attempt for one in entries if one.node_name == name), None)

    # ---- operators ---------------------------------------------------------------------------------------------

    @rule(uid=st.sampled_from(UIDS), suspend=st.booleans())
    def suspends(self, uid: str, suspend: bool) -> None:
        self._edit(uid, suspend=suspend)

    @rule(uid=st.sampled_from(UIDS))
    def retries(self, uid: str) -> None:
        self._edit(uid, retry=self.jobs[uid].spec.retry + 1)

    @rule(uid=st.sampled_from(UIDS), sure=st.integers(0, 3))
    def aborts(self, uid: str, sure: int) -> None:
        if sure == 0:
            self._edit(uid, abort=True)

    @rule(uid=st.sampled_from(UIDS), sure=st.integers(0, 2))
    def deletes(self, uid: str, sure: int) -> None:
        """Mark the job as deleted. It remains while it has its finalizer, but is no longer planned."""
        if sure == 0:
            meta = msgspec.structs.replace(self.jobs[uid].metadata, deletion_timestamp=rfc3339(self.now))
            self.job_states[uid].adopt(msgspec.structs.replace(self.jobs[uid], metadata=meta))

    @rule(uid=st.sampled_from(UIDS))
    def goes_and_is_made_again(self, uid: str) -> None:
        """Recreate a deleted job and drop the old one's reports. For simplicity it keeps the same UID."""
        if self.jobs[uid].metadata.deletion_timestamp:
            meta = msgspec.structs.replace(
                self.jobs[uid].metadata, deletion_timestamp=None, creation_timestamp=rfc3339(self.now)
            )
            spec = msgspec.structs.replace(self.jobs[uid].spec, retry=0, abort=False)
            self.job_states[uid] = JobState(NodeUpgradeJob(metadata=meta, spec=spec), CONFIG, 0.0)
            self.words.pop(uid, None)

    # ---- the planner -------------------------------------------------------------------------------------------

    @rule()
    def restarts(self) -> None:
        """Restart the controller, which loses everything but the stored statuses, including unwritten reports."""
        self.words = {}
        self.job_states = {uid: JobState(job, CONFIG, 0.0) for uid, job in self.jobs.items()}
        self.open_since = self.now
        self.critical = None
        self.online = set()
        self.lost = {}

    @rule(fates=st.lists(st.sampled_from(["stands", "answer lost", "unanswered", "refused"]), min_size=1, max_size=6))
    def looks(self, fates: list[str]) -> None:
        """Reconcile once for each item of `fates`, which says what happens to that reconcile's writes."""
        for fate in fates:
            found = self._plan()
            for uid, status in found.statuses.items():
                self._write(uid, status, fate)
            if not found.statuses:
                self._all_marked_are_started(found)

    @rule(uid=st.sampled_from(UIDS), which=st.integers(0, 3))
    def watch_shows_a_write_that_was_not_answered(self, uid: str, which: int) -> None:
        """Deliver one of the unanswered writes by the watch. The resourceVersion lets at most one be stored."""
        job_state = self.job_states[uid]
        if job_state.write.unanswered:
            job_state.adopt(
                with_status(job_state.job, job_state.write.unanswered[which % len(job_state.write.unanswered)])
            )

    @rule(uid=st.sampled_from(UIDS))
    def resumes_while_the_other_jobs_write_is_unanswered(self, uid: str) -> None:
        self.suspends(uid, True)
        self.looks(["stands", "unanswered"])
        self.suspends(uid, False)
        self.looks(["stands"])

    @rule()
    def comes_to_rest(self) -> None:
        """Check that the plan reaches a fixed point within a few writes, and that all assigned nodes are started."""
        for _ in range(8):
            found = self._plan()
            if not found.statuses:
                self._all_marked_are_started(found)
                return
            for uid, status in found.statuses.items():
                self._write(uid, status, "stands")
        raise AssertionError("the plan never comes to rest")

    def teardown(self) -> None:
        if self.job_states:
            self.comes_to_rest()

    def _all_marked_are_started(self, found: Plan) -> None:
        marked = {
            (uid, entry.node_name, entry.attempt)
            for uid, job_state in self.job_states.items()
            if not (job_state.deleting or job_state.job.spec.abort)
            for entry in job_state.in_flight()
            if entry.reason_code not in codes.AFTER_SUCCESS  # its host has finished the upgrade already
        }
        assert marked == {(one.uid, one.node, one.attempt) for one in found.start}

    def _write(self, uid: str, status: JobStatus, fate: str) -> None:
        """Perform a planned write with this outcome, as the controller's I/O layer would."""
        job_state = self.job_states[uid]
        obeys(job_state.job, status)
        job_state.write.begin(job_state.job, status)
        if fate in ("stands", "answer lost"):
            job_state.adopt(with_status(job_state.job, status))
        if fate == "stands":
            job_state.write.stored(job_state.job)
            self.words.pop(uid, None)
        elif fate == "refused":
            job_state.write.rejected(0.0, "", permanent=False)
        else:
            job_state.write.lost(0.0)
        self.one_job_has_a_node()

    def _plan(self) -> Plan:
        for job_state in self.job_states.values():
            if job_state.shows_unanswered_write:
                job_state.write.stored(job_state.job)
        online = fleet(*self.online, lost=dict(self.lost), open_since=self.open_since)
        unanswered = {
            uid: tuple(job_state.write.unanswered)
            for uid, job_state in self.job_states.items()
            if job_state.write.unanswered
        }
        leases = {name: Observation(has_lease=name == MEMBER) for name in self.nodes}  # only its Node is maintained
        quorum = QuorumEvaluated(critical_nodes=tuple(self.critical or ()), known=self.critical is not None)
        news = updates_of(
            reports=self.words, free=self.free, quorum=quorum, unanswered=unanswered,
            observations=dict.fromkeys(self.jobs, leases),
        )  # fmt: skip
        found = plan(self.jobs, self.nodes, online, news, self.now)
        assert found.requeue_at is None or found.requeue_at > self.now, "an alarm in the past would never let it rest"
        for one in found.start:
            entries = {entry.node_name: entry for entry in self.jobs[one.uid].status.node_status or ()}
            assert entries[one.node].phase == IN_PROGRESS, "start without a written mark"
        if self.critical is None or MEMBER in self.critical:
            for uid, status in found.statuses.items():
                marked = in_flight(status) - in_flight(self.jobs[uid].status)
                assert MEMBER not in marked, "nobody said that etcd can spare it"
        gone = {uid for uid, job in self.jobs.items() if job.metadata.deletion_timestamp}
        assert not gone & {*found.statuses, *(one.uid for one in found.start)}, "a job that is being deleted"
        for uid in self.jobs.keys() - gone:
            job = self.jobs[uid]
            after = found.statuses.get(uid, job.status)
            self._assert_final_reports_are_kept(uid, after)
            if job.status.phase not in ("", *ENDED):
                self._time_is_kept(job.status, after, online.open_since + online.offline_after)
                self._no_slot_is_idle(job, after)
        return found

    def _assert_final_reports_are_kept(self, uid: str, after: JobStatus) -> None:
        for former, entry in zip(self.jobs[uid].status.node_status or (), after.node_status or (), strict=False):
            reports = self.words.get(uid, {}).get(entry.node_name, ())
            if any(one.final and one.attempt == former.attempt == entry.attempt for one in reports):
                assert entry.phase not in (*OPEN, UNKNOWN) or entry.reason_code in codes.AFTER_SUCCESS, (
                    f"{entry} has ended"
                )

    def _time_is_kept(self, before: JobStatus, after: JobStatus, judged_from: float) -> None:
        for former, entry in zip(before.node_status or (), after.node_status or (), strict=True):
            due = max(judged_from, from_rfc3339(former.since) + former.wait_seconds + 60)
            if former.reason_code == codes.VERIFYING:
                assert entry.reason_code != codes.VERIFYING or self.now < from_rfc3339(former.since) + 300
            elif former.phase == IN_PROGRESS:
                assert entry != former if self.now >= due else entry.phase != UNKNOWN, f"{entry} is due at {due}"

    def _no_slot_is_idle(self, job: NodeUpgradeJob, after: JobStatus) -> None:
        if job.spec.suspend or after.in_progress == job.spec.concurrency:
            return
        (other,) = (one for one in self.jobs.values() if one is not job)
        fit = {name for name, node in self.nodes.items() if is_ready(node)} & self.online
        fit -= {MEMBER, *(self.critical or ()), *(other.spec.node_names or ())}
        waits = {one.node_name for one in after.node_status or () if one.phase == PENDING and not one.reason_code}
        assert not fit & waits, "nothing keeps it from its turn"

    @invariant()
    def one_job_has_a_node(self) -> None:
        holders: dict[str, set[str]] = {}
        for uid, job_state in self.job_states.items():
            for status in (job_state.job.status, *job_state.write.unanswered):
                for entry in status.node_status or ():
                    if entry.phase == IN_PROGRESS:
                        holders.setdefault(entry.node_name, set()).add(uid)
        assert all(len(uids) == 1 for uids in holders.values()), holders

    @invariant()
    def everything_is_written_as_it_is(self) -> None:
        for job in self.jobs.values():
            assert msgspec.json.decode(msgspec.json.encode(job), type=NodeUpgradeJob) == job


Laws.TestCase.settings = settings(max_examples=150, stateful_step_count=40, deadline=None)
TestLaws = Laws.TestCase


def test_budget_that_runs_out_between_two_assignments():
    """Random sequences do not always reach this case."""
    laws, (north, south) = Laws(), UIDS
    laws.two_jobs(concurrency=1, tolerate="0.25", policies=("Fail", "Skip"))
    laws.suspends(south, True)
    laws.next_node_fails_its_check_when_a_slot_is_free(north)
    found = {entry.node_name: entry.reason_code for entry in laws.jobs[north].status.node_status}
    assert found == {"a": "", "b": "NotFound", "c": codes.BUDGET_EXCEEDED, "ghost": "NotFound"}
