"""How API server responses map to write results."""

from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.messages.kubernetes import Conflict, Rejected, Unreachable
from modules.informer.responses import Reply, refusal, retry_after, sentence

NOW = datetime(2026, 1, 1, tzinfo=UTC)
FAILED_TEST = (
    b'{"kind":"Status","status":"Failure","message":"the server rejected our request due to an error in our request",'
    b'"reason":"Invalid","details":{},"code":422}'
)
VIOLATION = (
    b'{"kind":"Status","status":"Failure","message":"NodeUpgradeJob \\"a\\" is invalid: status.total: wrong",'
    b'"reason":"Invalid","details":{"causes":[{"reason":"FieldValueInvalid","message":"wrong","field":"status.total"}]},'
    b'"code":422}'
)


def test_422_is_conflict_without_causes_and_permanent_with_causes() -> None:
    assert refusal(Reply(422, FAILED_TEST)) == Conflict()
    assert refusal(Reply(422, VIOLATION)) == Rejected('NodeUpgradeJob "a" is invalid: status.total: wrong')
    assert refusal(Reply(422, b'{"details":{"causes":null}}')) == Conflict()
    assert refusal(Reply(422, b"")) == Conflict()


@pytest.mark.parametrize(
    ("status", "kind"),
    [
        (200, type(None)),
        (201, type(None)),
        (204, type(None)),
        (301, Unreachable),
        (400, Rejected),
        (401, Unreachable),
        (403, Rejected),
        (404, Unreachable),
        (405, Rejected),
        (409, Conflict),
        (410, Rejected),
        (413, Rejected),
        (415, Rejected),
        (429, Unreachable),
        (500, Unreachable),
        (503, Unreachable),
        (504, Unreachable),
    ],
)
def test_result_by_http_status(status: int, kind: type) -> None:
    refused = refusal(Reply(status))
    assert isinstance(refused, kind)
    assert (status == 413) is (isinstance(refused, Rejected) and not refused.may_pass), "rights and webhooks change"


@given(st.integers(100, 599), st.binary(max_size=200))
def test_any_response_has_result_and_one_line_message(status: int, body: bytes) -> None:
    reply = Reply(status, body)
    refused = refusal(reply)
    assert (refused is None) == (200 <= status < 300)
    assert sentence(reply)
    assert "\n" not in sentence(reply)


def test_error_messages() -> None:
    assert sentence(Reply(503, b"")) == "HTTP status 503"
    assert sentence(Reply(404, b"404 page not found\n")) == "404 page not found"
    assert sentence(Reply(500, b'{"message":"etcd\\n  is away"}')) == "etcd is away"
    assert sentence(Reply(500, b'{"message":""}')) == "HTTP status 500"
    assert len(sentence(Reply(502, b"<html>" * 1000))) <= 200


@pytest.mark.parametrize(
    ("header", "seconds"),
    [
        (None, None),
        ("", None),
        ("1", 1.0),
        ("0", 0.0),
        ("999999999999", 60.0),
        ("-1", None),
        ("1.5", None),
        ("soon", None),
        ("٣", None),
        ("Thu, 01 Jan 2026 00:00:07 GMT", 7.0),
        ("Wed, 31 Dec 2025 00:00:00 GMT", 0.0),
        ("Thu, 01 Jan 2099 00:00:00 GMT", 60.0),
        ("Thu, 01 Jan 2026 00:00:07", None),
    ],
)
def test_retry_after(header: str | None, seconds: float | None) -> None:
    assert retry_after(header, NOW) == seconds
