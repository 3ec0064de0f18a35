"""The classification of error responses that were recorded from real etcd servers."""

import pytest

from modules.etcdmanager.probe.errors import GONE, NEXT, REFUSED, RETRY, UNKNOWN, WAIT, describe_error, meaning

TABLE = [
    ("FAILED_PRECONDITION", "etcdserver: can only promote a learner member which is in sync with leader", WAIT),
    ("FAILED_PRECONDITION", "etcdserver: can only promote a learner member", REFUSED),
    ("NOT_FOUND", "etcdserver: member not found", GONE),
    ("FAILED_PRECONDITION", "etcdserver: too many learner members in cluster", REFUSED),
    ("UNKNOWN", "etcdserver: re-configuration failed due to not enough started members", REFUSED),
    ("UNAVAILABLE", "etcdserver: unhealthy cluster", REFUSED),
    ("UNKNOWN", "context deadline exceeded", UNKNOWN),
    ("DEADLINE_EXCEEDED", "context deadline exceeded", UNKNOWN),
    ("UNAVAILABLE", "etcdserver: request timed out", UNKNOWN),
    ("UNAVAILABLE", "etcdserver: request timed out, possibly due to previous leader failure", UNKNOWN),
    ("UNAVAILABLE", "etcdserver: no leader", UNKNOWN),
    ("UNAVAILABLE", "etcdserver: leader changed", RETRY),
    ("UNAVAILABLE", "Stream removed (Socket closed)", UNKNOWN),
    ("UNAVAILABLE", "etcdserver: rpc not supported for learner", NEXT),
    ("FAILED_PRECONDITION", "etcdserver: rpc not supported for learner", NEXT),
    ("FAILED_PRECONDITION", "etcdserver: not leader", NEXT),
    ("FAILED_PRECONDITION", "etcdserver: bad leader transferee", REFUSED),
    ("RESOURCE_EXHAUSTED", "etcdserver: mvcc: database space exceeded", REFUSED),
    ("DATA_LOSS", "etcdserver: corrupt cluster", REFUSED),
    ("UNAVAILABLE", "failed to connect to all addresses; last error: UNKNOWN: ipv4:127.0.0.1:1: Failed to connect to "
     "remote host: Connection refused", NEXT),
    ("CANCELLED", "", UNKNOWN),
    ("INTERNAL", "what is this", UNKNOWN),
]  # fmt: skip


@pytest.mark.parametrize(("code", "details", "means"), TABLE)
def test_error_is_classified_by_text_then_code(code: str, details: str, means: str) -> None:
    assert meaning(code, details) == means


def test_unrecognised_error_has_an_unknown_outcome() -> None:
    assert {meaning(code, "no such text") for code in ("OK", "UNAVAILABLE", "ABORTED", "")} == {UNKNOWN}


def test_error_text_is_stable_and_one_short_line() -> None:
    assert describe_error("UNAVAILABLE", TABLE[19][1]) == "connection refused"
    assert "https://" in describe_error("UNAVAILABLE", "Socket closed")
    assert describe_error("INTERNAL", "a\n b" + "x" * 900).startswith("internal: a bxxx")
    assert len(describe_error("INTERNAL", "x" * 900)) < 250
