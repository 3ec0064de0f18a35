"""The list of revoked node certificates."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from beehive.errors import RejectedError
from modules.cloudhub.config import Config
from modules.cloudhub.credentials import revocations
from modules.cloudhub.credentials.revocations import REVOKED, Revocation, Revocations

NOW = 1_800_000_000.5
NODES = st.sampled_from(["edge-a", "edge-b", "edge-c"])
MOMENTS = st.integers(0, 1 << 40)


def refused(list_: Revocations, node: str, begins: float) -> bool:
    try:
        list_.check(node, begins)
    except RejectedError:
        return True
    return False


def test_revocation_rejects_only_earlier_certificates() -> None:
    revoked = Revocations().revoke("edge-a", NOW, "stolen")
    with pytest.raises(RejectedError, match="its certificate was revoked: stolen"):
        revoked.check("edge-a", NOW - 3600)
    assert refused(revoked, "edge-a", NOW)  # including one issued in the same second
    revoked.check("edge-a", revoked.not_before("edge-a"))
    revoked.check("edge-b", NOW - 3600)
    assert (revoked.not_before("edge-b"), len(revoked)) == (0.0, 1)


@settings(max_examples=50)
@given(st.lists(st.tuples(NODES, MOMENTS), max_size=10), NODES, MOMENTS)
def test_latest_revocation_applies_in_any_order(entries: list[tuple[str, int]], node: str, begins: int) -> None:
    made = Revocations(tuple(Revocation(*entry) for entry in entries))
    again = revocations.read(revocations.write(Revocations(tuple(Revocation(*entry) for entry in reversed(entries)))))
    latest = max((before for name, before in entries if name == node), default=0)
    assert refused(made, node, begins) == refused(again, node, begins) == (begins < latest)
    assert [one.before for one in made.all()] == [one.before for one in again.all()]


def test_missing_secret_revokes_nothing() -> None:
    assert revocations.read({}).all() == ()


@pytest.mark.parametrize("data", [b"", b"{", b"null", b'[{"node": 1}]', b'[{"node":"a"}]', b"[" * 100_000, b"\xff"])
def test_damaged_list_is_an_error(data: bytes) -> None:
    with pytest.raises(RejectedError, match="the list of revoked certificates cannot be read"):
        revocations.read({REVOKED: data})


def test_reason_is_truncated() -> None:
    assert len(Revocations().revoke("edge-a", NOW, "x" * 100_000).all()[0].reason) == 200


def test_revocation_lasts_as_long_as_a_certificate() -> None:
    begins = 1_800_000_000.0
    listed = Revocations().revoke("stolen", begins + 1)
    later = listed.revoke("another", begins + Config().certificate_lifetime)
    with pytest.raises(RejectedError, match="revoked"):
        revocations.read(revocations.write(later)).check("stolen", begins)
