"""A stream delivers each line once and in order, whatever the transport loses, repeats or reorders."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from modules.bridge import stream
from modules.bridge.stream import RESEND, Stream


@given(
    st.lists(st.integers(0, 40), max_size=12),
    st.lists(st.tuples(st.sampled_from(["send", "deliver", "repeat", "lose"]), st.integers(0, 9)), max_size=60),
)
def test_lines_arrive_once_and_in_order(sizes, faults):
    lines = [bytes([65 + nth]) * size for nth, size in enumerate(sizes)]
    sender, receiver, flying, arrived, now = Stream(), Stream(), [], [], 0.0
    for line in lines:
        sender.push(line)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(stream, "MAX_BATCH", 16)
        for action, which in (*faults, *[("send", 0), ("deliver", -1), ("deliver", -1)] * 80):
            if action == "send":
                now += stream.MAX_RESEND
                batch, data = sender.outgoing(now)
                assert len(data) <= 16
                flying += [(None, receiver.handled), (data, batch)]
            elif flying:
                data, number = flying[which % len(flying)] if action == "repeat" else flying.pop(which % len(flying))
                if action != "lose" and data is None:
                    sender.acknowledge(number)
                elif action != "lose" and (found := receiver.receive(number, data)) is not None:
                    arrived += found
                    receiver.done()
    assert (arrived, sender.backlog) == (lines, 0)


def test_busy_receiver_gets_no_further_batch():
    sender, receiver = Stream(), Stream()
    sender.push(b"first")
    assert receiver.receive(*sender.outgoing(0.0)) == [b"first"]
    sender.push(b"second")
    sender.push(b"urgent", urgent=True)
    sender.acknowledge(receiver.handled)
    assert sender.outgoing(0.1) is None
    assert receiver.receive(*sender.outgoing(RESEND)) is None
    receiver.done()
    sender.acknowledge(receiver.handled)
    assert receiver.receive(*sender.outgoing(RESEND)) == [b"urgent", b"second"]


def test_endless_line_is_rejected():
    with pytest.raises(ValueError, match="longer than"):
        Stream().receive(1, bytes(stream.MAX_LINE + 1))


def test_batch_for_a_stalled_receiver_is_repeated_with_backoff_until_it_is_back():
    sender = Stream()
    sender.push(b"line")
    assert [second for second in range(26) if sender.outgoing(second)[0]] == [0, 1, 3, 7, 15, 23]
    sender.reset_backoff()
    assert sender.outgoing(26) == (1, b"line\n")
