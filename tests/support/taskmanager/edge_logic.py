"""Helpers that feed messages to the edge task manager's pure logic and inspect its decisions."""

from typing import Any

import msgspec

from beehive.api.objects.nodeupgradejob import BACK_UP, CHECK
from beehive.message import Message
from beehive.messages.host import RunStep, StepDone
from beehive.messages.tasks import CancelTask, LeaseRequest, StartTask, TaskReport, TaskSpec
from beehive.messages.uplink import SendToCloud
from modules.taskmanager.edge.handlers import step
from modules.taskmanager.edge.state import Attempt, Decision, Moment, Policy, Record

POLICY = Policy()
NOW = Moment(wall=1_767_225_600.0, boot="boot-1", uptime=100.0)
SPEC = TaskSpec(version="v1.23.0", image="a/b")


def later(seconds: float, boot: str = "boot-1") -> Moment:
    """Return the moment `seconds` after NOW."""
    return Moment(NOW.wall + seconds, boot, NOW.uptime + seconds)


def start(uid: str = "u1", attempt: int = 1, lease: float = 300.0, **spec: Any) -> StartTask:
    return StartTask(
        job=f"job-{uid}", uid=uid, attempt=attempt, spec=msgspec.structs.replace(SPEC, **spec), lease_seconds=lease
    )


def done(step_: str, ok: bool = True, **more: Any) -> StepDone:
    return StepDone(uid=more.pop("uid", "u1"), attempt=more.pop("attempt", 1), step=step_, ok=ok, **more)


def play(*messages: Message | None, record: Record | None = None, now: Moment = NOW) -> Decision:
    """Handle the messages in order, and return the decision for the last one."""
    decision = Decision(record or Record())
    for message in messages:
        decision = step(decision.record, message, now, POLICY)
    return decision


def ran(decision: Decision) -> list[str]:
    """Return the actions that the decision starts."""
    return [one.step for one in decision.effects if isinstance(one, RunStep)]


def reports(decision: Decision) -> list[TaskReport]:
    """Return the reports that the decision sends."""
    bodies = [one.body for one in decision.effects if isinstance(one, SendToCloud)]
    return [body for body in bodies if isinstance(body, TaskReport)]


def report(decision: Decision) -> TaskReport:
    """Return the decision's only report."""
    (one,) = reports(decision)
    return one


def attempt(decision: Decision) -> Attempt:
    assert decision.record.attempt
    return decision.record.attempt


TO_UPGRADE = (start(), done(CHECK, from_version="v1.22.0"), done(BACK_UP))


def hellos(decision: Decision) -> int:
    return sum(isinstance(one, SendToCloud) and isinstance(one.body, LeaseRequest) for one in decision.effects)


def start_task_cancel() -> CancelTask:
    """Build a cancel for the default job's first attempt."""
    return CancelTask(job="job-u1", uid="u1", attempt=1)
