"""The reconnect timing of `modules/edgehub/reconnect.py`."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from modules.edgehub.reconnect import (
    Alarm,
    Connected,
    Delays,
    Dialling,
    Failed,
    Input,
    Lost,
    Nudge,
    Opened,
    State,
    Waiting,
    begin,
    step,
)

LONGEST = Delays(lambda: 1.0)
"""Delays with the worst possible jitter, so that every delay equals its ceiling."""


def test_first_dial_is_immediate() -> None:
    assert step(begin(100.0), Alarm(), 100.0, LONGEST) == (Dialling(0, None), True)


def test_no_dial_before_the_delay_ends() -> None:
    assert step(Waiting(100.0), Alarm(), 99.9, LONGEST) == (Waiting(100.0), False)


def test_delays_double_up_to_the_cap() -> None:
    state, seen = Dialling(0, None), []
    for _ in range(9):
        waiting, _ = step(state, Failed(), 0.0, LONGEST)
        assert isinstance(waiting, Waiting)
        seen.append(waiting.until)
        state = Dialling(waiting.failures, waiting.lost_at)
    assert seen == [0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 30.0, 30.0, 30.0]


@pytest.mark.parametrize("chance", [0.0, 0.25, 0.5])
def test_delay_has_full_jitter(chance: float) -> None:
    """Without jitter, a fleet that lost its cloud would reconnect all at once."""
    waiting, _ = step(Dialling(3, None), Failed(), 0.0, Delays(lambda: chance))
    assert isinstance(waiting, Waiting)
    assert waiting.until == 4.0 * chance


def test_stable_connection_resets_the_backoff() -> None:
    waiting, _ = step(Connected(0.0, 7), Lost(), 60.0, LONGEST)
    assert waiting == Waiting(60.5, 1, 60.0)


def test_short_connection_does_not_reset_the_backoff() -> None:
    waiting, _ = step(Connected(0.0, 7), Lost(), 59.9, LONGEST)
    assert waiting == Waiting(59.9 + 2.5, 8, 59.9), "a short cut all the same: the cloud was there until just now"


def test_immediate_close_counts_as_a_failed_dial() -> None:
    """Otherwise a revoked node that is closed right after the upgrade would dial every 2.5 s forever."""
    state, now, waits = step(Connected(0.0, 0), Lost(), 1000.0, LONGEST)[0], 1000.0, []
    for _ in range(9):
        assert isinstance(state, Waiting)
        waits.append(state.until - now)
        now = state.until
        for news, later in ((Alarm(), 0.0), (Opened(), 0.1), (Lost(), 0.1)):
            now += later
            state, _ = step(state, news, now, LONGEST)
    assert waits == pytest.approx([0.5, 1.0, 2.0, 2.5, 2.5, 2.5, 30.0, 30.0, 30.0])


def test_spread_from_the_cloud_is_respected() -> None:
    half = Delays(lambda: 0.5)
    waiting, _ = step(Connected(0.0, 0), Lost(20.0), 100.0, half)
    assert waiting == Waiting(110.0, 0, 100.0)


def test_route_change_dials_at_once() -> None:
    assert step(Waiting(1000.0, 5, 3.0), Nudge(), 10.0, LONGEST) == (Dialling(5, 3.0), True)


def test_short_outage_reconnects_within_three_seconds() -> None:
    """During the first 10 s, the next dial is at most 2.5 s away, even with the worst jitter."""
    state: State = Connected(0.0, 0)
    state, _ = step(state, Lost(), 1000.0, LONGEST)
    now = 1000.0
    while now < 1010.0:
        assert isinstance(state, Waiting)
        assert state.until - now <= 2.5
        now = state.until
        state, dials = step(state, Alarm(), now, LONGEST)
        assert dials
        state, _ = step(state, Failed(), now, LONGEST)


INPUTS: st.SearchStrategy[Input] = st.one_of(
    st.just(Alarm()), st.just(Nudge()), st.just(Opened()), st.just(Failed()),
    st.builds(Lost, st.none() | st.floats(0, 1000)),
)  # fmt: skip


def is_dialling(state: State) -> bool:
    return isinstance(state, Dialling)


@given(st.lists(st.tuples(INPUTS, st.floats(0, 100)), max_size=60), st.floats(0, 0.999))
def test_one_dial_at_a_time_and_waits_are_capped(news: list[tuple[Input, float]], chance: float) -> None:
    state: State = begin(0.0)
    delays = Delays(lambda: chance)
    now = 0.0
    for one, later in news:
        now += later
        before, (state, dials) = state, step(state, one, now, delays)
        assert dials == (is_dialling(state) and not is_dialling(before))
        if state != before and isinstance(state, Waiting):
            spread = one.spread if isinstance(one, Lost) and one.spread is not None else 0.0
            assert now <= state.until <= now + max(30.0, spread)


@pytest.mark.parametrize("state", [Waiting(5.0), Dialling(0, None), Connected(0.0, 0)])
@given(news=INPUTS)
def test_unexpected_input_is_ignored(state: State, news: Input) -> None:
    fitting: dict[type, tuple[type, ...]] = {
        Waiting: (Alarm, Nudge),
        Dialling: (Opened, Failed),
        Connected: (Lost,),
    }
    fits: tuple[type, ...] = fitting[type(state)]
    after, dials = step(state, news, 1.0, LONGEST)
    if type(news) not in fits:
        assert (after, dials) == (state, False)
