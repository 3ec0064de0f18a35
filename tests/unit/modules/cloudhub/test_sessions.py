"""Session tracking in `modules/cloudhub/sessions.py`, and the hub's message IDs."""

import uuid

from hypothesis import given
from hypothesis import strategies as st

from modules.cloudhub.node_registry import message_ids
from modules.cloudhub.sessions import BLOCK, Sessions, first_epoch


def test_newest_session_wins_and_outlives_the_old() -> None:
    sessions = Sessions(10)
    old, replaced = sessions.begin("n1", 1.0, legacy=False)
    assert replaced is None
    new, replaced = sessions.begin("n1", 2.0, legacy=True)
    assert replaced == old
    assert new.epoch > old.epoch > 10
    assert not sessions.end("n1", old.epoch)
    assert sessions.all() == (new,)
    assert sessions.end("n1", new.epoch)
    assert not sessions.end("n1", new.epoch)
    assert sessions.all() == ()


@given(st.lists(st.tuples(st.sampled_from("abc"), st.booleans(), st.integers(0, 30)), max_size=80))
def test_one_session_per_node_and_epochs_increase(events: list[tuple[str, bool, int]]) -> None:
    sessions = Sessions(0)
    newest: dict[str, int] = {}
    last = 0
    for node, begins, epoch in events:
        if begins:
            session, _ = sessions.begin(node, 0.0, legacy=False)
            assert session.epoch > last
            last = newest[node] = session.epoch
        else:
            ended = sessions.end(node, epoch)
            assert ended == (newest.get(node) == epoch)
            if ended:
                del newest[node]
        assert {one.node: one.epoch for one in sessions.all()} == newest


@given(st.floats(0, 4e9), st.integers(0, 10**13), st.integers(0, BLOCK))
def test_epochs_increase_across_restarts(now: float, reserved: int, given_out: int) -> None:
    """This holds even if the clock was set back, because a process reserves a block before it uses it."""
    assert first_epoch(now, reserved) >= reserved
    assert Sessions(first_epoch(now, reserved)).begin("n", now, legacy=False)[0].epoch > reserved - BLOCK + given_out


def test_clock_sets_the_epoch_without_a_journal_record() -> None:
    assert first_epoch(1767225600.5, 0) == 1767225600500


def test_message_ids_are_unique_uuids() -> None:
    one, other = (message_ids(str(uuid.uuid4())) for _ in range(2))
    made = [make() for make in (one, other) for _ in range(1000)]
    assert len(set(made)) == 2000
    assert {str(uuid.UUID(text)) for text in made} == set(made)
    assert {uuid.UUID(text).version for text in made} == {4}
