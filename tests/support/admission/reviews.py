"""Build AdmissionReviews and read the responses."""

import json
from typing import Any

import msgspec

from modules.admission.review import evaluate
from modules.admission.review_types import Reply, Response, ReviewResponse, decode_review, encode_response

JSON = "application/json"
UID = "705ab4f5-6393-11e8-b7cc-42010a800002"


def job(**fields: Any) -> dict[str, Any]:
    """Build a valid job with `fields` overridden in its spec. None removes a field."""
    spec = {"version": "v1.23.1", "nodeNames": ["edge-a"], **fields}
    return {"metadata": {"name": "j"}, "spec": {key: value for key, value in spec.items() if value is not None}}


def request(operation: str = "CREATE", new: Any = None, old: Any = None, **more: Any) -> dict[str, Any]:
    return {
        "uid": UID,
        "resource": {"group": "operations.kubeedge.io", "version": "v1alpha2", "resource": "nodeupgradejobs"},
        "operation": operation,
        "object": new,
        "oldObject": old,
        **more,
    }


def reply(content_type: str, body: bytes) -> Reply:
    """Return the webhook's HTTP response to a request body."""
    asked = decode_review(content_type, body)
    return asked if isinstance(asked, Reply) else encode_response(evaluate(asked))


def review(asked: dict[str, Any]) -> bytes:
    return json.dumps({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": asked}).encode()


def review_response(asked: dict[str, Any]) -> Response:
    """Submit an admission request, check the reply's envelope, and return its response."""
    answer = reply(JSON, review(asked))
    assert answer.status == 200, answer.body
    whole = msgspec.json.decode(answer.body, type=ReviewResponse)
    assert (whole.kind, whole.api_version, whole.response.uid) == (
        "AdmissionReview",
        "admission.k8s.io/v1",
        asked["uid"],
    )
    return whole.response


def denial_message(asked: dict[str, Any]) -> str:
    """Check that the request is denied, and return the message."""
    response = review_response(asked)
    assert not response.allowed
    assert response.status is not None
    assert (response.status.code, response.status.reason) == (422, "Invalid")
    assert response.status.message.isprintable()
    return response.status.message
