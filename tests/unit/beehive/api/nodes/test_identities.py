"""The rules for identities that need no hub."""

import tracemalloc

import pytest

from beehive.api.nodes.identities import Identities, Identity, identity_in_header
from beehive.errors import RejectedError


@pytest.mark.parametrize("identity", [Identity(0), Identity(1_800_000_000_000), Identity(17, is_stated=False)])
def test_header_is_read_as_it_was_written(identity):
    assert identity_in_header(identity.header()) == identity


@pytest.mark.parametrize("value", ["x", "-1", "1.5", "issued-", "9" * 5000, "²"])
def test_malformed_header_is_no_new_box(value):
    with pytest.raises(RejectedError, match="Beehive-Identity is malformed"):
        identity_in_header(value)


def test_claim_of_a_future_identity_gets_no_more_than_a_new_box():
    assert Identities().next_for("a", Identity(10**17), now=5.0) == 5000


def test_large_fleet_needs_a_few_megabytes():
    names, identities = [f"edge-{number}" for number in range(100_000)], Identities()
    tracemalloc.start()
    try:
        for number, name in enumerate(names):
            identities.connected(name, Identity(1_800_000_000_000 + number))
        size, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert size < 10_000_000
    assert identities.has_ended(names[-1], Identity(1_800_000_000_000))
