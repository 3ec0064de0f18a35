"""The cloud asks the host to roll back an attempt that had succeeded."""

import pytest
from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import BACK_UP, CHECK, ROLL_BACK, UPGRADE
from beehive.messages.host import AttemptResult, ObservedState, RunStep, WatchStep
from beehive.messages.tasks import RollBackTask
from modules.taskmanager.edge.recovery import resume
from tests.support.taskmanager.edge_logic import NOW, POLICY, SPEC, TO_UPGRADE, done, play, ran, report, start

SUCCEEDED = (*TO_UPGRADE, done(UPGRADE, to_version="v1.23.0"))
CAUSE = "the Node is not Ready"
TASK = RollBackTask(job="job-u1", uid="u1", attempt=1, revision=4, spec=SPEC, from_version="v1.22.0", reason=CAUSE)
ROLLED_BACK = done(ROLL_BACK, code="RolledBack", to_version="v1.22.0")


@pytest.mark.parametrize("before", [SUCCEEDED, ()], ids=["known attempt", "journal lost"])
def test_attempt_is_reopened_and_ends_rolled_back_with_the_cause(before):
    begun = play(*before, TASK)
    assert [(one.step, one.revert) for one in begun.effects if isinstance(one, RunStep)] == [(ROLL_BACK, True)]
    assert (report(begun).final, report(begun).revision) == (False, 5)
    ended = report(play(ROLLED_BACK, record=begun.record))
    assert (ended.final, ended.code, ended.reason, ended.revision) == (True, "RolledBack", CAUSE, 6)
    assert (ended.from_version, ended.to_version) == ("v1.22.0", "v1.22.0")
    earlier = [(CHECK, "True"), (BACK_UP, "True")] if before else []
    assert [(one.action, one.status) for one in ended.results] == [*earlier, (UPGRADE, "False"), (ROLL_BACK, "True")]


def test_repeated_commands_roll_back_once():
    assert ran(play(*SUCCEEDED, TASK, TASK)) == []
    for repeated in (TASK, start()):
        again = play(*SUCCEEDED, TASK, ROLLED_BACK, repeated)
        assert (ran(again), report(again).code) == ([], "RolledBack")


@pytest.mark.parametrize(
    ("result", "problem"),
    [
        (done(ROLL_BACK, ok=False, code="RollbackFailed", reason="the backup is missing"), "the backup is missing"),
        (done(ROLL_BACK, to_version="v1.23.0"), "v1.23.0 is still installed"),
    ],
)
def test_rollback_that_did_not_happen_is_a_failure(result, problem):
    ended = report(play(*SUCCEEDED, TASK, result))
    assert (ended.code, ended.reason) == ("RollbackFailed", f"{CAUSE}; {problem}")


def test_another_running_attempt_is_left_alone():
    decision = play(*SUCCEEDED, start("u2"), TASK)
    assert (ran(decision), decision.record.attempt.uid) == ([], "u2")
    assert (report(decision).code, report(decision).revision) == ("RollbackFailed", 5)
    assert "busy with job job-u2" in report(decision).reason


def test_restart_does_not_mistake_the_earlier_success_for_the_result():
    record = play(*SUCCEEDED, TASK).record
    success = AttemptResult(UPGRADE, True, to_version="v1.23.0")
    observed = ObservedState(installed="v1.23.0", healthy=True, complete=True, unit_runs=False, verdict=success)
    assert ran(resume(record, observed, NOW, POLICY)) == [ROLL_BACK]
    watching = resume(record, replace(observed, unit_runs=True), NOW, POLICY)
    assert [one.revert for one in watching.effects if isinstance(one, WatchStep)] == [True]
