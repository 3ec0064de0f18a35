"""How API server responses map to write results."""

from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.messages.kubernetes import Conflict, Rejected, Unreachable
from modules.clients.kube.responses import Reply, error_message, retry_after, write_failure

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
    assert write_failure(Reply(422, FAILED_TEST)) == Conflict()
    assert write_failure(Reply(422, VIOLATION)) == Rejected('NodeUpgradeJob "a" is invalid: status.total: wrong')
    assert write_failure(Reply(422, b'{"details":{"causes":null}}')) == Conflict()
    assert write_failure(Reply(422, b"")) == Conflict()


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
    refused = write_failure(Reply(status))
    assert isinstance(refused, kind)
    assert (status == 413) is (isinstance(refused, Rejected) and not refused.may_pass), "rights and webhooks change"


@given(st.integers(100, 599), st.binary(max_size=200))
def test_any_response_has_result_and_one_line_message(status: int, body: bytes) -> None:
    reply = Reply(status, body)
    refused = write_failure(reply)
    assert (refused is None) == (200 <= status < 300)
    assert error_message(reply)
    assert "\n" not in error_message(reply)


def test_error_messages() -> None:
    assert error_message(Reply(503, b"")) == "HTTP status 503"
    assert error_message(Reply(404, b"404 page not found\n")) == "404 page not found"
    assert error_message(Reply(500, b'{"message":"etcd\\n  is away"}')) == "etcd is away"
    assert error_message(Reply(500, b'{"message":""}')) == "HTTP status 500"
    assert len(error_message(Reply(502, b"<html>" * 1000))) <= 200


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
