"""The hub's metrics for rejected connections and connected nodes."""

import pytest

from beehive.messages.fleet import Session
from modules.cloudhub.metrics import REASONS, REFUSED, connected, refused


@pytest.mark.parametrize(
    ("counter", "reason"),
    [
        ("refused_identity", "identity"), ("refused_without_certificate", "no_certificate"),
        ("refused_upgrade", "upgrade"), ("refused_without_leadership", "standby"),
        ("handshake_certificate_has_expired", "expired"),
        ("handshake_unable_to_get_local_issuer_certificate", "unknown_ca"),
        ("handshake_self-signed_certificate", "unknown_ca"), ("handshake_tlsv1_alert_unknown_ca", "unknown_ca"),
        ("handshake_peer_did_not_return_a_certificate", "no_certificate"), ("handshake_timeouterror", "timeout"),
        ("handshake_unsuitable_certificate_purpose", "certificate"), ("handshake_wrong_version_number", "other"),
    ],
)  # fmt: skip
def test_counter_maps_to_its_reason_label(counter: str, reason: str) -> None:
    samples = refused({counter: 3, "handshakes_failed": 3, "frames_in": 9}, full=0)
    assert {labels: count for labels, count in samples.items() if count} == {(reason,): 3}


def test_every_reason_is_preset_and_documented() -> None:
    samples = refused({}, full=0)
    assert {reason for (reason,) in samples} == REASONS
    assert [reason for reason in REASONS if f"`{reason}`" not in REFUSED.text] == []
    assert refused({}, full=2)["full",] == 2


def test_sessions_are_counted_by_peer_kind() -> None:
    sessions = (Session("a", 1, 0.0, False), Session("b", 2, 0.0, True), Session("c", 3, 0.0, False))
    assert connected(sessions) == {("beehive",): 2, ("legacy",): 1}
    assert connected(()) == {("beehive",): 0, ("legacy",): 0}
