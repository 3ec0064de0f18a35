"""Hypothesis strategies for the edge task manager's messages."""

from hypothesis import strategies as st

from beehive.api.objects.nodeupgradejob import BACK_UP, CHECK, ROLL_BACK, UPGRADE, WAITING_CONFIRMATION
from beehive.messages.host import ConfirmationGiven, StepDone
from beehive.messages.tasks import CancelTask, RejectTask, ReportAck
from beehive.messages.uplink import CloudReached
from modules.taskmanager.edge.state import Record
from tests.support.taskmanager.edge_logic import done, start

actions = st.sampled_from([CHECK, WAITING_CONFIRMATION, BACK_UP, UPGRADE, ROLL_BACK])
uids, attempts = st.sampled_from(["u1", "u2"]), st.integers(1, 2)
codes_ = st.sampled_from(["", "CheckFailed", "AlreadyAtVersion", "Busy", "RolledBack", "RollbackFailed"])
messages = st.one_of(
    st.none(),
    st.builds(
        lambda u, a, lease, ask: start(u, a, lease, require_confirmation=ask),
        uids, attempts, st.sampled_from([0.0, 5.0, 1e6]), st.booleans(),
    ),
    st.builds(lambda u, a: CancelTask(job="j", uid=u, attempt=a), uids, attempts),
    st.builds(lambda u, a: RejectTask(job="j", uid=u, attempt=a, reason="unreadable"), uids, attempts),
    st.builds(
        lambda u, a, r, lease: ReportAck(job="j", uid=u, attempt=a, revision=r, lease_seconds=lease),
        uids, attempts, st.integers(0, 9), st.sampled_from([0.0, 50.0]),
    ),
    st.builds(
        lambda u, a, s, ok, c: done(s, ok=ok, code=c, uid=u, attempt=a), uids, attempts, actions, st.booleans(), codes_
    ),
    st.builds(lambda u, a, ok: ConfirmationGiven(uid=u, attempt=a, confirmed=ok), uids, attempts, st.booleans()),
    st.just("it goes well"),
    st.just("it goes well"),
    st.just("it goes badly"),
    st.just(CloudReached(url="x")),
)  # fmt: skip


def attempt_endings(record: Record, ok: bool) -> StepDone | None:
    """Build the result of the record's current action, if there is one."""
    attempt = record.attempt
    return done(attempt.step, ok=ok, uid=attempt.uid, attempt=attempt.attempt) if attempt else None
