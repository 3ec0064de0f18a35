"""Invariants of the edge state machine that hold for any sequence of messages."""

from hypothesis import given, settings
from hypothesis import strategies as st

from beehive.api.objects.nodeupgradejob import ROLL_BACK, UPGRADE
from beehive.messages.host import RunStep, StopStep
from beehive.messages.tasks import StartTask, TaskReport
from beehive.messages.uplink import SendToCloud
from modules.taskmanager.edge.handlers import pause, step
from modules.taskmanager.edge.state import Moment, Policy, Record
from tests.support.taskmanager.edge_logic import start
from tests.support.taskmanager.edge_strategies import attempt_endings, messages

POLICY = Policy()


@settings(max_examples=400, deadline=None)
@given(st.lists(st.tuples(messages, st.floats(0, 100)), max_size=40))
def test_invariants_hold_for_any_message_order(events: list[tuple[object, float]]) -> None:
    record, uptime = Record(), 0.0
    revisions: dict[tuple[str, int], int] = {}
    ends: dict[tuple[str, int], TaskReport] = {}
    began: list[tuple[str, int]] = []
    for event, seconds in events:
        uptime += seconds
        now = Moment(1e9, "boot", uptime)
        message = attempt_endings(record, event == "it goes well") if isinstance(event, str) else event
        decision = step(record, message, now, POLICY)  # type: ignore[arg-type]
        for effect in decision.effects:
            if isinstance(effect, RunStep):
                attempt = decision.record.attempt
                assert attempt is not None
                assert attempt.is_of(effect.uid, effect.attempt), "only the attempt in the record runs"
                assert attempt.step == effect.step
                if effect.step == UPGRADE:
                    assert attempt.lease is not None
                    assert attempt.lease.left(now) > 0, "no upgrade begins after the lease"
                    began.append((effect.uid, effect.attempt))
            if isinstance(effect, StopStep) and record.attempt is not None:
                assert record.attempt.step not in (UPGRADE, ROLL_BACK), "nothing stops a swap"
            if isinstance(effect, SendToCloud) and isinstance(effect.body, TaskReport):
                key = (effect.body.uid, effect.body.attempt)
                assert effect.body.revision >= revisions.get(key, 0) or effect.body in ends.values()
                revisions[key] = max(revisions.get(key, 0), effect.body.revision)
                if effect.body.final:
                    assert ends.setdefault(key, effect.body) == effect.body, "an end stays what it was"
        assert len(began) == len(set(began)), "no attempt upgrades twice without a restart"
        left = pause(decision.record, now, POLICY)
        assert left is None or left >= 0
        record = decision.record


def test_another_start_never_replaces_the_current_attempt() -> None:
    record = step(Record(), start("u1"), Moment(0, "b", 0), POLICY).record
    for uid, attempt in (("u2", 1), ("u1", 2)):
        other = StartTask(job="x", uid=uid, attempt=attempt, spec=start().spec, lease_seconds=1)
        record = step(record, other, Moment(0, "b", 0), POLICY).record
        assert record.attempt is not None
        assert record.attempt.is_of("u1", 1)
