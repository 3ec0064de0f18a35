"""The leader lease that modules follow."""

import anyio
import pytest

from beehive.messages.leadership import Leadership, Transition

pytestmark = pytest.mark.virtual_time


async def test_only_a_renewal_without_a_gap_continues_the_term():
    leadership = Leadership()
    assert not leadership.is_held()
    assert leadership.update(anyio.current_time() + 10) is Transition.ACQUIRED
    await anyio.sleep(9)
    assert leadership.update(anyio.current_time() + 10) is Transition.RENEWED
    await anyio.sleep(11)
    assert not leadership.is_held()
    assert leadership.update(anyio.current_time() - 1) is Transition.NOT_HELD
    assert leadership.update(anyio.current_time() + 10) is Transition.ACQUIRED
    assert leadership.update(0.0) is Transition.NOT_HELD
