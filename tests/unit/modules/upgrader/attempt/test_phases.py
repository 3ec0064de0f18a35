"""keadm's phase table: wherever keadm is killed, the host ends with a working old or new version."""

import itertools
from dataclasses import dataclass, field

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from modules.upgrader.attempt.operation import Operation
from modules.upgrader.attempt.phases import TERMINAL, UNDO, Phase
from modules.upgrader.attempt.record import Plan, Record
from modules.upgrader.attempt.state_machine import KnownFacts, next_state, work_in_phase
from modules.upgrader.attempt.transitions import ROLLBACK, UPGRADE, Effect, Fact, Result, Work

PLAN = Plan(uid="a", from_version="v1", to_version="v2", old_digest="old", new_digest="new", backup="v1")


def observed(*, old, new, ended=False, started=False):
    facts = {
        Fact.OLD_INSTALLED: old,
        Fact.NEW_INSTALLED: new,
        Fact.SERVICE_ENDED: ended,
        Fact.STARTED_SINCE_STOP: started,
    }
    return KnownFacts(frozenset(fact for fact, holds in facts.items() if holds))


def next_phase(phase, *, ok, undo_failed=False):
    record = Record(plan=PLAN, phase=phase, rollback_error="disk error" if undo_failed else "")
    if ok:
        return next_state(record, Result.OK, OLD_ONLY).record.phase
    return next_state(record, Result.FAILED, OLD_ONLY, "it failed").record.phase


def phase_to_resume(phase, starts, disk):
    return next_state(Record(plan=PLAN, phase=phase, starts=starts), Result.INTERRUPTED, disk).record.phase


TABLES = {
    "upgrade": (UPGRADE, set(Phase) - TERMINAL - {Phase.UNDO_KEEP}),
    "rollback": (ROLLBACK, UNDO | {Phase.PREPARE}),
}


def deciding_rows(table, phase, result):
    """Return the row that decides for each combination of the facts that matter, with None where no row does."""
    rows = [row for row in table if phase in row.phases and result in row.results]
    facts = list({fact for row in rows for fact in (*row.when, *row.unless)})
    deciding = []
    for values in itertools.product((False, True), repeat=len(facts)):
        true = set(itertools.compress(facts, values))
        deciding.append(next((row for row in rows if true >= set(row.when) and true.isdisjoint(row.unless)), None))
    return deciding


@pytest.mark.parametrize("name", TABLES)
def test_table_decides_every_case_and_stays_within_its_phases(name):
    table, phases = TABLES[name]
    for phase, result in itertools.product(phases, Result):
        if (phase, result) == (Phase.PREPARE, Result.UNWRITABLE):  # keadm does not begin without a record.
            continue
        for row in deciding_rows(table, phase, result):
            assert row is not None, (phase, result)
            assert row.following in {None, *phases, *TERMINAL}


@pytest.mark.parametrize("name", TABLES)
def test_every_row_decides_some_case(name):
    table, _ = TABLES[name]
    used = {id(row) for phase in Phase for result in Result for row in deciding_rows(table, phase, result)}
    assert [row for row in table if id(row) not in used] == []


@pytest.mark.parametrize("operation", [Operation.ROLLBACK, Operation.ROLLBACK_JOB, Operation.ROLLBACK_FOR_RESTORE])
def test_failed_requested_rollback_reverts_once(operation):
    plan = replace(PLAN, operation=operation, backup=PLAN.to_version)
    state = next_state(Record(plan=plan, phase=Phase.UNDO_VERIFY, kept=True), Result.FAILED, KnownFacts(), "it exited")
    assert (state.record.phase, state.effect) == (Phase.UNDO_STOP, Effect.REVERT)
    assert (state.record.plan.operation, state.record.plan.backup) == (operation.reverted, PLAN.from_version)
    again = next_state(replace(state.record, phase=Phase.UNDO_VERIFY), Result.FAILED, KnownFacts(), "this one too")
    assert (again.record.phase, again.record.rollback_error) == (Phase.ROLLBACK_FAILED, "this one too")


def test_datastore_that_is_too_new_prevents_the_restore_unless_it_is_to_be_restored_too():
    too_new = KnownFacts(frozenset({Fact.DATASTORE_TOO_NEW}))
    record = Record(plan=PLAN, phase=Phase.UNDO_RESTORE)
    assert work_in_phase(record, too_new) is Work.FAIL
    assert work_in_phase(record, KnownFacts()) is Work.USUAL
    for_restore = replace(record, plan=replace(PLAN, operation=Operation.ROLLBACK_FOR_RESTORE))
    assert work_in_phase(for_restore, too_new) is Work.USUAL
    assert work_in_phase(replace(for_restore, phase=Phase.UNDO_START), too_new) is Work.NOTHING


def test_swap_follows_stop_and_save() -> None:
    way, phase = [], Phase.PREPARE
    while phase not in TERMINAL:
        way.append(phase)
        phase = next_phase(phase, ok=True)
    assert way == [Phase.PREPARE, Phase.STOP, Phase.SAVE, Phase.SWAP, Phase.START, Phase.VERIFY]
    assert phase is Phase.DONE


@pytest.mark.parametrize("phase", [phase for phase in Phase if phase not in TERMINAL | UNDO])
def test_any_failure_leads_to_the_old_version(phase: Phase) -> None:
    following = next_phase(phase, ok=False)
    seen = []
    while following not in TERMINAL:
        seen.append(following)
        following = next_phase(following, ok=True)
    assert following is Phase.ROLLED_BACK
    changed = phase in (Phase.SWAP, Phase.START, Phase.VERIFY)
    assert (Phase.UNDO_RESTORE in seen) == changed, "before the swap there is nothing to restore"


def test_failed_restore_ends_as_rollback_failed() -> None:
    assert next_phase(Phase.UNDO_VERIFY, ok=True) is Phase.ROLLED_BACK
    assert next_phase(Phase.UNDO_VERIFY, ok=True, undo_failed=True) is Phase.ROLLBACK_FAILED


OLD_ONLY, NEW_ONLY, NEITHER, SAME = (
    observed(old=True, new=False),
    observed(old=False, new=True),
    observed(old=False, new=False),
    observed(old=True, new=True),
)


@pytest.mark.parametrize(
    ("phase", "disk", "expected"),
    [
        (Phase.PREPARE, OLD_ONLY, Phase.PREPARE),
        (Phase.STOP, OLD_ONLY, Phase.STOP),
        (Phase.SAVE, OLD_ONLY, Phase.STOP),  # a boot may have started it, so its data may have changed
        (Phase.SAVE, NEW_ONLY, Phase.UNDO_STOP),  # keadm did not make this swap
        (Phase.SAVE, NEITHER, Phase.UNDO_STOP),
        (Phase.SWAP, OLD_ONLY, Phase.STOP),
        (Phase.SWAP, NEW_ONLY, Phase.START),
        (Phase.SWAP, NEITHER, Phase.UNDO_STOP),
        (Phase.SWAP, SAME, Phase.START),
        (Phase.START, NEW_ONLY, Phase.START),
        (Phase.START, OLD_ONLY, Phase.UNDO_STOP),
        (Phase.VERIFY, NEW_ONLY, Phase.START),
        (Phase.VERIFY, observed(old=False, new=True, ended=True), Phase.VERIFY),  # a crashed version is not restarted
        (Phase.START, observed(old=False, new=True, ended=True), Phase.START),  # the old version may be what ended
        (Phase.START, observed(old=False, new=True, ended=True, started=True), Phase.VERIFY),  # the new version ended
        (Phase.SWAP, observed(old=False, new=True, ended=True, started=True), Phase.VERIFY),  # a boot started it
        # it is running, so the start does nothing
        (Phase.START, observed(old=False, new=True, started=True), Phase.START),
        (Phase.START, observed(old=True, new=False, ended=True, started=True), Phase.UNDO_STOP),
        (Phase.VERIFY, NEITHER, Phase.UNDO_STOP),
        (Phase.UNDO_STOP, NEW_ONLY, Phase.UNDO_STOP),
        (Phase.UNDO_RESTORE, OLD_ONLY, Phase.UNDO_STOP),  # the data may be half restored
        (Phase.UNDO_START, OLD_ONLY, Phase.UNDO_START),
        (Phase.UNDO_VERIFY, OLD_ONLY, Phase.UNDO_START),
        (Phase.UNDO_VERIFY, NEW_ONLY, Phase.UNDO_STOP),
        (Phase.DONE, OLD_ONLY, Phase.DONE),
    ],
)
def test_resume_depends_on_the_disk_state(phase: Phase, disk: KnownFacts, expected: Phase) -> None:
    assert phase_to_resume(phase, 2, disk) is expected


@pytest.mark.parametrize(
    ("phase", "disk", "expected"),
    [
        (Phase.PREPARE, OLD_ONLY, Phase.UNDO_START),
        (Phase.SAVE, OLD_ONLY, Phase.UNDO_START),
        (Phase.SWAP, OLD_ONLY, Phase.UNDO_STOP),
        (Phase.VERIFY, NEW_ONLY, Phase.UNDO_STOP),
    ],
)
def test_fourth_start_rolls_back(phase: Phase, disk: KnownFacts, expected: Phase) -> None:
    assert phase_to_resume(phase, 3, disk) not in UNDO
    assert phase_to_resume(phase, 4, disk) is expected


# ---- properties -----------------------------------------------------------------------------------------------------


@dataclass
class Model:
    """A minimal host model. Each change is one step, and a kill can come before any step."""

    new_is_good: bool
    kills: list[int]
    reboots: bool
    disk: str = "old"
    data: str = "old"
    running: str = "old"
    saved: str = ""
    phase: Phase = Phase.PREPARE
    starts: int = 0
    until_kill: int = 10**9
    swaps: int = 0
    runs: list[str] = field(default_factory=list)
    noted: int = 0
    boots: int = 0

    def step(self) -> None:
        """Take one step, or raise KilledError if the kill is due."""
        if self.until_kill == 0:
            raise KilledError
        self.until_kill -= 1

    def start(self) -> None:
        self.running = self.disk
        self.runs.append(self.disk)
        if self.disk == "new":
            self.data = "new"  # the new version may migrate the data
            if not self.new_is_good:
                self.running = ""

    def perform(self, phase: Phase) -> bool:
        self.step()
        match phase:
            case Phase.STOP | Phase.UNDO_STOP:
                self.running = ""
                self.noted = len(self.runs)
            case Phase.SAVE:
                assert not self.running, "the data are saved while nothing writes them"
                assert self.data == "old", "what is saved is the old version's"
                self.saved = self.data
            case Phase.SWAP:
                self.disk = "new"
                self.swaps += 1
            case Phase.UNDO_RESTORE:
                assert not self.running
                self.disk = "old"
                self.step()
                self.data = "half"
                self.step()
                self.data = self.saved or "old"
            case Phase.START | Phase.UNDO_START:
                if not self.running:
                    self.start()
            case Phase.VERIFY:
                return self.running == "new"
            case Phase.UNDO_VERIFY:
                return self.running == "old"
        self.step()
        return True

    def run(self) -> None:
        self.until_kill = self.kills.pop() if self.kills else 10**9
        self.starts += 1
        self.phase = phase_to_resume(
            self.phase,
            self.starts,
            observed(
                old=self.disk == "old",
                new=self.disk == "new",
                ended=not self.running,
                started=len(self.runs) > self.noted,
            ),
        )
        while self.phase not in TERMINAL:
            self.step()
            self.phase = next_phase(self.phase, ok=self.perform(self.phase))

    def life(self) -> None:
        while True:
            try:
                return self.run()
            except KilledError:
                if self.reboots:
                    self.running = ""
                    self.boots += 1
                    self.start()


class KilledError(Exception):
    pass


@given(
    new_is_good=st.booleans(),
    kills=st.lists(st.integers(0, 40), max_size=8),
    reboots=st.booleans(),
)
def test_up_to_eight_kills_end_in_a_working_version(new_is_good: bool, kills: list[int], reboots: bool) -> None:
    many = len(kills)
    model = Model(new_is_good, kills, reboots)
    model.life()
    if model.phase is Phase.DONE:
        assert (model.disk, model.running) == ("new", "new")
        assert new_is_good
    else:
        assert model.phase is Phase.ROLLED_BACK
        assert (model.disk, model.running, model.data) == ("old", "old", "old")
        assert not new_is_good or many >= 3, "only three interruptions make a good version go back"
    assert model.swaps <= 1 + many
    if not new_is_good:
        assert model.runs.count("new") <= 1 + model.boots, "one that has ended is not let at its data again"


@given(kills=st.lists(st.integers(0, 40), max_size=2), reboots=st.booleans())
def test_two_kills_never_roll_back_a_good_version(kills: list[int], reboots: bool) -> None:
    model = Model(new_is_good=True, kills=kills, reboots=reboots)
    model.life()
    assert model.phase is Phase.DONE
    assert model.swaps == 1, "swapped once, however often it was killed"
