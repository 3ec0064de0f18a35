"""ConversionReviews: invalid requests, the order of converted objects, and the error messages."""

import json
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import Raw

from beehive.api.v1alpha1.convert import V1ALPHA1, V1ALPHA2
from beehive.errors import RejectedError
from modules.admission.conversion import (
    MAX_BYTES,
    ConversionRequest,
    convert_object,
    decode_review,
    encode_response,
    failed,
)
from modules.admission.review_types import Reply
from tests.support.samples.job_specs import job1, job2

JSON = "application/json"


def review(**asked: Any) -> bytes:
    return json.dumps({"apiVersion": "apiextensions.k8s.io/v1", "kind": "ConversionReview", "request": asked}).encode()


@pytest.mark.parametrize(
    ("body", "sentence"),
    [
        (b"", "the body is not a valid ConversionReview: "),
        (b"[]", "the body is not a valid ConversionReview: "),
        (b"\xff", "the body is not a valid ConversionReview: "),
        (b"{}", "send ConversionReview of apiextensions.k8s.io/v1 instead of  of "),
        (review().replace(b"io/v1", b"io/v1beta1"), "send ConversionReview of apiextensions.k8s.io/v1 instead of "),
        (b'{"kind":"ConversionReview","apiVersion":"apiextensions.k8s.io/v1"}', "the review has no request"),
        (review(), "the review has no uid"),
        (review(uid="u", objects={}), "the body is not a valid ConversionReview: "),
        (b'{"request":' + b"[" * 100_000, "the body is n"),
    ],
    ids=lambda one: str(one)[:40],
)
def test_invalid_review_gets_400(body: bytes, sentence: str) -> None:
    answer = decode_review(JSON, body)
    assert isinstance(answer, Reply)
    assert answer.status == 400
    assert answer.body.decode().startswith(sentence)


def test_wrong_content_type_and_size_are_rejected() -> None:
    assert decode_review("text/plain", b"{}") == Reply(415, b"send application/json instead of text/plain\n")
    assert decode_review(JSON, b"x" * (MAX_BYTES + 1)) == Reply(413, b"a review may have at most 64 MiB\n")


def test_objects_are_converted_in_order() -> None:
    asked = decode_review(JSON, review(uid="u", desiredAPIVersion=V1ALPHA1, objects=[job2(), job1(), job2(abort=True)]))
    assert isinstance(asked, ConversionRequest)
    done = [convert_object(item, asked.desired_api_version) for item in asked.objects or ()]
    answer = json.loads(encode_response(asked, done).body)
    assert (answer["kind"], answer["apiVersion"]) == ("ConversionReview", "apiextensions.k8s.io/v1")
    response = answer["response"]
    assert (response["uid"], response["result"]) == ("u", {"status": "Success"})
    assert [one["apiVersion"] for one in response["convertedObjects"]] == [V1ALPHA1] * 3
    assert response["convertedObjects"][1] == job1()
    assert "annotations" in response["convertedObjects"][2]["metadata"]


def test_review_without_objects_is_accepted() -> None:
    asked = decode_review(JSON, review(uid="u", desiredAPIVersion=V1ALPHA1, objects=None))
    assert isinstance(asked, ConversionRequest)
    assert asked.objects is None


@pytest.mark.parametrize(
    ("item", "message"),
    [
        (b"7", "an object is expected, not 7"),
        (b"null", "an object is expected, not None"),
        (b'"\xff"', "an object cannot be read"),
        (b"[" * 500_000 + b"]" * 500_000, "an object cannot be read"),
        (b'{"kind":"Pod","metadata":{"name":"p"}}', "p: only NodeUpgradeJob can be converted, not Pod"),
        (b'{"kind":"Pod","metadata":[]}', "an object without a name: only "),
    ],
    ids=lambda one: str(one)[:40],
)
def test_invalid_object_is_rejected_with_a_reason(item: bytes, message: str) -> None:
    with pytest.raises(RejectedError) as caught:
        convert_object(Raw(item), V1ALPHA2)
    assert caught.value.reason.startswith(message)


def test_failure_response_format() -> None:
    assert json.loads(failed(ConversionRequest("u"), "because").body)["response"] == {
        "uid": "u", "convertedObjects": [], "result": {"status": "Failed", "message": "because"},
    }  # fmt: skip


@settings(max_examples=30)
@given(st.binary(max_size=200))
def test_arbitrary_bytes_get_an_error_response(body: bytes) -> None:
    assert isinstance(decode_review(JSON, body), Reply)
