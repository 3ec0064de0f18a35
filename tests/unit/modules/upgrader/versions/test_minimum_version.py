"""A host checks for itself that it jumps over no entry of a rollout's `via`."""

import pytest

from tests.support.fakes.edge_host import OLD
from tests.support.fakes.peers import alone
from tests.support.upgrader.driver import done, upgrader


@pytest.mark.parametrize("minimum", [OLD, "v1.22.5"])
async def test_check_needs_the_minimum_version(edge, minimum):
    async with alone(upgrader(edge())) as peers:
        ended = await done(peers, "Check", minimum_version=minimum)
    assert (ended.ok, f"must get {minimum} first" in ended.reason) == (minimum == OLD, minimum != OLD)
