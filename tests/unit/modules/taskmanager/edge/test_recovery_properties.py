"""Whenever the power is cut or the agent is killed, the attempt ends and its final report is true.

The tests use a model of one host, whose disk and keadm survive what real ones survive. Time passes in ticks, and
Hypothesis chooses the moments of interruption: between saving and acting, inside actions and during recovery.
"""

from collections.abc import Iterator

from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import Struct

from beehive.api.objects.nodeupgradejob import BACK_UP, CHECK, ROLL_BACK, UPGRADE, WAITING_CONFIRMATION
from beehive.messages.host import AttemptResult, ObservedState, RunStep, StepDone, WatchStep
from beehive.messages.tasks import LeaseRequest, TaskReport
from beehive.messages.uplink import SendToCloud
from modules.taskmanager.edge.handlers import step
from modules.taskmanager.edge.recovery import resume
from modules.taskmanager.edge.state import Decision, Moment, Policy, Record
from tests.support.taskmanager.edge_logic import done, start

OLD, NEW = "v1.22.0", "v1.23.0"
POLICY = Policy()


class Unplugged(Exception):  # noqa: N818 - a simulated event, not an error
    """The power was cut, or the agent was killed."""


class Ways(Struct):
    """The behaviour of the host and of the new version."""

    good: bool = True
    """Whether the new version works. If not, keadm detects that and rolls back."""
    undo_works: bool = True
    recovers: bool = True
    """Whether a boot unit restarts keadm. Without systemd, nothing does."""
    boot_leaves_half: bool = False
    """Whether a half-replaced binary is also left as it is at boot."""
    crashes_late: bool = False
    """Whether a broken version runs for a while before keadm detects the failure."""


class Host:
    """A model of one node's disk, keadm and agent."""

    def __init__(self, ways: Ways, cuts: list[tuple[int, bool]]) -> None:
        self.ways = ways
        self._cuts = iter(cuts)
        self._next_cut = next(self._cuts, None)
        self._ticks = 0
        # State that survives a power cut.
        self.disk = Record()
        self.installed, self.complete = OLD, True
        self.verdict: AttemptResult | None = None
        self.taken_up = False
        self.boot = 1
        # State that survives a restart of the agent.
        self.tool: Iterator[None] | None = None
        # State that survives neither.
        self.in_process: StepDone | None = None
        self.watched = False
        self.record = Record()
        self.sent_reports: list[TaskReport] = []
        self.runs: list[str] = []

    # Points of interruption.

    def tick(self) -> None:
        self._ticks += 1
        if self._next_cut and self._ticks >= self._next_cut[0]:
            power = self._next_cut[1]
            self._next_cut, self._ticks = next(self._cuts, None), 0
            raise self._unplug(power)
        if self.tool is not None and next(self.tool, "end") == "end":
            self.tool = None

    def _unplug(self, power: bool) -> Unplugged:
        self.in_process, self.watched = None, False
        if power:
            self.boot += 1
            upgrading, self.tool = self.tool is not None, None
            if not self.complete and not self.ways.boot_leaves_half:
                self.installed, self.complete = OLD, True
            if upgrading and self.ways.recovers and self.verdict is None:
                self.tool = self._upgrade()
        return Unplugged()

    # The model of keadm.

    def _upgrade(self) -> Iterator[None]:
        self.taken_up = True
        yield
        if self.installed != NEW:
            self.installed, self.complete = "", False
            yield
            self.installed, self.complete = NEW, True
        yield
        yield
        if self.ways.good:
            self.verdict = AttemptResult("Upgrade", True, "", "", OLD, NEW)
        else:
            yield from self._undo("it crashed")

    def _undo(self, why: str) -> Iterator[None]:
        if self.installed != OLD:
            self.installed, self.complete = "", False
            yield
        if not self.ways.undo_works:
            self.verdict = AttemptResult("RollBack", False, "RollbackFailed", why)
            return
        self.installed, self.complete = OLD, True
        yield
        self.verdict = AttemptResult("RollBack", True, "RolledBack", why, NEW, OLD)

    # The model of the agent.

    def now(self) -> Moment:
        return Moment(1e9, f"boot-{self.boot}", 10.0)

    def evidence(self) -> ObservedState:
        healthy = self.complete and (self.installed == OLD or self.ways.good or self.ways.crashes_late)
        return ObservedState(
            installed=self.installed if self.complete else "",
            healthy=healthy,
            complete=self.complete,
            unit_runs=self.tool is not None,
            verdict=self.verdict,
            undecided=self.taken_up and self.verdict is None,
        )

    def do(self, decision: Decision) -> None:
        self.tick()
        self.disk = decision.record
        self.record = decision.record
        self.tick()
        for effect in decision.effects:
            self._act(effect)
            self.tick()

    def _act(self, effect: object) -> None:
        if isinstance(effect, SendToCloud) and isinstance(effect.body, TaskReport):
            self.sent_reports.append(effect.body)
        elif isinstance(effect, SendToCloud) and isinstance(effect.body, LeaseRequest):
            self.asked = True
        elif isinstance(effect, RunStep):
            assert self.disk.attempt is not None, "it acts before it saved"
            assert self.disk.attempt.step == effect.step, "it acts before it saved"
            assert self.disk.attempt.begun
            self._run(effect.step)
        elif isinstance(effect, WatchStep):
            self.watched = True

    def _run(self, action: str) -> None:
        self.runs.append(action)
        if action in (CHECK, BACK_UP, WAITING_CONFIRMATION):
            self.in_process = done(action, from_version=OLD)
        elif self.tool is None:
            if action == UPGRADE and self.verdict is None:
                self.tool = self._upgrade()
            elif action == ROLL_BACK and (self.verdict is None or (self.verdict.ok and self.verdict.step == UPGRADE)):
                self.tool = self._undo("asked to")
            self.watched = True

    def work(self) -> StepDone | None:
        """Advance one tick, and return the upgrader's result if it has one."""
        self.tick()
        if self.in_process:
            event, self.in_process = self.in_process, None
            return event
        if self.watched and self.tool is None and self.verdict:
            self.watched, v = False, self.verdict
            return StepDone(
                uid="u1", attempt=1, step=v.step, ok=v.ok, code=v.code, reason=v.reason,
                from_version=v.from_version, to_version=v.to_version,
            )  # fmt: skip
        return None

    asked = False


def live(host: Host) -> None:
    """Start the agent and run it until the attempt has ended."""
    host.record = host.disk
    evidence = host.evidence() if host.record.attempt else None
    host.do(resume(host.record, evidence, host.now(), POLICY))
    if host.record.attempt is None and not host.record.finished:
        host.do(step(host.record, start(), host.now(), POLICY))
    for _ in range(60):
        if host.record.attempt is None:
            return
        if not host.record.attempt.begun:
            host.do(step(host.record, start(), host.now(), POLICY))  # the cloud responds to the Hello
        event = host.work()
        if event is not None:
            host.do(step(host.record, event, host.now(), POLICY))
    raise AssertionError(f"it does not end: {host.record.attempt}, {host.verdict}")


ways = st.builds(Ways, st.booleans(), st.booleans(), st.booleans(), st.booleans(), st.booleans())
cuts = st.lists(st.tuples(st.integers(1, 14), st.booleans()), max_size=8)


@settings(max_examples=1500, deadline=None)
@given(ways, cuts)
def test_final_report_is_true_after_up_to_eight_cuts(how: Ways, when: list[tuple[int, bool]]) -> None:
    host = Host(how, when)
    for _ in range(10):
        try:
            live(host)
            break
        except Unplugged:
            continue
    (last,) = host.record.finished
    final_report = last.report
    assert final_report.final
    if final_report.code == "":
        assert (host.installed, host.complete) == (NEW, True), "success means that the target is installed"
        assert final_report.to_version == NEW
        assert how.good, "and that it runs"
    elif final_report.code in ("RolledBack", "Interrupted"):
        assert (host.installed, host.complete) == (OLD, True), "rolled back means that the source is installed"
    else:
        assert final_report.code == "RollbackFailed"
        assert not how.undo_works
    revisions = [one.revision for one in host.sent_reports]
    assert revisions == sorted(revisions), "revisions never fall"
    assert final_report in host.sent_reports, "and the end was said"
    assert len({one.revision: one for one in host.sent_reports if one.final}) == 1, "there is one end"
    if not when:
        assert final_report.code == ("" if how.good else "RolledBack" if how.undo_works else "RollbackFailed")


@given(ways, cuts)
def test_each_revision_has_one_content(how: Ways, when: list[tuple[int, bool]]) -> None:
    host = Host(how, when)
    for _ in range(10):
        try:
            live(host)
            break
        except Unplugged:
            continue
    final_reports: dict[int, TaskReport] = {}
    for one in host.sent_reports:
        assert final_reports.setdefault(one.revision, one) == one


def test_three_cuts_without_a_boot_unit_cause_a_rollback() -> None:
    host = Host(Ways(recovers=False), [])
    host.do(step(host.record, start(), host.now(), POLICY))
    while not host.tool:
        if event := host.work():
            host.do(step(host.record, event, host.now(), POLICY))
    for _ in range(3):
        host.tool, host.in_process, host.boot = None, None, host.boot + 1
        host.do(resume(host.disk, host.evidence(), host.now(), POLICY))
    assert host.runs[-1] == ROLL_BACK
    live(host)
    assert host.record.finished[-1].report.code == "RolledBack"
    assert host.installed == OLD
