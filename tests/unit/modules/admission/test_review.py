"""The validating webhook: KubeEdge's recorded reviews, invalid bodies, and rules that the schema cannot express."""

import json
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from modules.admission.review_types import MAX_BYTES, Reply, Response
from tests.support.admission.reviews import JSON, UID, denial_message, job, reply, request, review, review_response
from tests.vectors import vector

# ---- KubeEdge's own reviews --------------------------------------------------------------------------------------

SAME = None
OURS: dict[str, str | bool | None] = {
    "validate_create_ok": SAME,
    "validate_create_bad_version": SAME,
    "validate_create_bad_image": SAME,
    "validate_create_no_selector": SAME,
    "validate_create_both_selectors": SAME,
    # also names the field
    "validate_update_spec_changed": "spec fields are not allowed to update once it's created: version",
    "validate_update_only_metadata": SAME,
    "validate_update_digest_amd64_changed_via_v1alpha2_is_allowed": (  # KubeEdge compares in v1alpha1 and misses it
        "spec fields are not allowed to update once it's created: imageDigestGatter"
    ),
    "validate_delete": SAME,
    "validate_connect_unsupported": SAME,
    # These were sent to KubeEdge's mutating webhook. Here the validating one gets them; see also test_mutation.py.
    "mutate_create_defaults": True,
    "mutate_create_nothing_to_do": True,
    "mutate_create_timeout_zero_stays_zero": True,
    "mutate_create_negative_concurrency_stays": "spec.concurrency: -3 is out of range; give 1 to 2147483647",
    "mutate_wrong_type": "validation failed with error: spec.concurrency: Expected `int`, got `str`",
}


@pytest.mark.parametrize("name", OURS)
def test_recorded_kubeedge_reviews(name: str) -> None:
    case = vector("admission_reviews_from_real_server")[name]
    response = review_response(case["request"]["request"])
    theirs = case["response"]["response"]
    ours = OURS[name]
    if ours is SAME:
        assert response.allowed is theirs["allowed"]
        assert (response.status.message if response.status else None) == theirs.get("status", {}).get("message")
    elif ours is True:
        assert response.allowed
        assert theirs["allowed"]
    else:
        assert response.status is not None
        assert response.status.message == ours


def test_every_recorded_review_is_covered() -> None:
    assert set(vector("admission_reviews_from_real_server")) == {*OURS, "wrong_content_type_empty_200", "not_json"}


def test_wrong_content_type_gets_415() -> None:
    case = vector("admission_reviews_from_real_server")["wrong_content_type_empty_200"]
    assert (case["http_status"], case["response"]) == (200, "")
    body = json.dumps(case["request"]).encode()
    assert reply("text/plain", body) == Reply(415, b"send application/json instead of text/plain\n")
    assert reply("", body).status == 415
    assert reply("Application/JSON; charset=utf-8", body).status == 200


def test_non_json_body_gets_400() -> None:
    case = vector("admission_reviews_from_real_server")["not_json"]
    assert case["response"]["response"]["uid"] == ""
    assert reply(JSON, case["request"].encode()).status == 400


# ---- bad bodies --------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("body", "sentence"),
    [
        (b"", "the body is not a valid AdmissionReview: "),
        (b"null", "the body is not a valid AdmissionReview: "),
        (b"[]", "the body is not a valid AdmissionReview: "),
        (b"\xff\xfe", "the body is not a valid AdmissionReview: "),
        (b"{}", "send AdmissionReview of admission.k8s.io/v1 instead of  of "),
        (
            b'{"kind":"AdmissionReview","apiVersion":"admission.k8s.io/v1beta1"}',
            "send AdmissionReview of admission.k8s.io/v1 ",
        ),
        (b'{"kind":"AdmissionReview","apiVersion":"admission.k8s.io/v1"}', "the review has no request"),
        (b'{"kind":"AdmissionReview","apiVersion":"admission.k8s.io/v1","request":null}', "the review has no request"),
        (b'{"kind":"AdmissionReview","apiVersion":"admission.k8s.io/v1","request":{}}', "the review has no uid"),
        (
            b'{"kind":"AdmissionReview","apiVersion":"admission.k8s.io/v1","request":{"uid":5}}',
            "the body is not a valid ",
        ),
        (b'{"request":' + b"[" * 100_000, "the body is n"),
    ],
    ids=str,
)
def test_invalid_review_gets_400(body: bytes, sentence: str) -> None:
    answer = reply(JSON, body)
    assert answer.status == 400
    assert answer.body.decode().startswith(sentence)
    assert answer.body.endswith(b"\n")


def test_oversized_body_gets_413() -> None:
    assert reply(JSON, b"x" * (MAX_BYTES + 1)) == Reply(413, b"a review may have at most 3 MiB\n")


@settings(max_examples=30)
@given(st.binary(max_size=200))
def test_arbitrary_bytes_get_400(body: bytes) -> None:
    assert reply(JSON, body).status == 400


@settings(max_examples=30, deadline=None)
@given(
    st.sampled_from(["CREATE", "UPDATE", "DELETE", "CONNECT", ""]),
    st.recursive(
        st.none() | st.booleans() | st.integers() | st.text(max_size=5),
        lambda inner: (
            st.lists(inner, max_size=3)
            | st.dictionaries(
                st.sampled_from(["spec", "metadata", "version", "nodeNames", "image", "x"]), inner, max_size=4
            )
        ),
        max_leaves=10,
    ),
    st.recursive(
        st.none() | st.text(max_size=5),
        lambda inner: st.dictionaries(st.sampled_from(["spec", "metadata", "version"]), inner, max_size=3),
        max_leaves=5,
    ),
)
def test_any_object_gets_a_valid_response(operation: str, new: Any, old: Any) -> None:
    review_response(request(operation, new, old))


# ---- validation -----------------------------------------------------------------------------------------------------


def test_denial_and_approval_format() -> None:
    denied = json.loads(reply(JSON, review(request(new=job(version="latest")))).body)
    assert denied == {
        "kind": "AdmissionReview",
        "apiVersion": "admission.k8s.io/v1",
        "response": {
            "uid": UID,
            "allowed": False,
            "status": {"message": "invalid version latest", "code": 422, "reason": "Invalid"},
        },
    }
    assert json.loads(reply(JSON, review(request(new=job()))).body)["response"] == {"uid": UID, "allowed": True}


def test_all_errors_are_reported_together() -> None:
    message = denial_message(request(new=job(version="latest", concurrency=0, failureTolerate="10")))
    assert message == (
        "invalid version latest; spec.concurrency: 0 is out of range; give 1 to 2147483647; "
        'spec.failureTolerate: "10" is neither a ratio from 0 to 1 nor a percentage; write one like 0.1 or 10%'
    )


def test_rules_beyond_the_schema_are_enforced() -> None:
    assert "is not a valid label key" in denial_message(
        request(new=job(nodeNames=None, labelSelector={"matchLabels": {"a b": "c"}}))
    )
    assert "would not fit into one object" in denial_message(
        request(new=job(nodeNames=[f"{i:05}-{'x' * 80}" for i in range(5000)]))
    )


def test_job_without_a_version_is_denied() -> None:
    message = denial_message(request(new={"spec": {"image": "kubeedge/installation-package:v1.23.1"}}))
    assert message == "validation failed with error: spec: Object missing required field `version`"
    assert denial_message(request(new={"metadata": {}})) == message
    assert denial_message(request()) == "validation failed with error: the request has no object"


def test_new_job_may_have_any_retry() -> None:
    assert review_response(request(new=job(retry=3))).allowed


def test_job_name_is_limited_to_200_characters() -> None:
    assert review_response(request(new=job() | {"metadata": {"name": "x" * 200}})).allowed
    for asked in (request(new=job() | {"metadata": {"name": "x" * 201}}), request(new=job(), name="x" * 201)):
        assert denial_message(asked) == (
            "metadata.name: 201 characters; a job's name may have at most 200, because its Events are named after it"
        )


def test_annotations_count_towards_the_size_limit() -> None:
    wanted = job(nodeNames=[f"edge-{i:05}" for i in range(5000)])
    assert review_response(request(new=wanted)).allowed
    wanted["metadata"]["annotations"] = {"mine": "x" * 260_000}
    assert "would not fit into one object" in denial_message(request(new=wanted))


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (job(version="latest", concurrency=-3), job(version="latest", concurrency=-3)),
        ({"spec": {"version": 7}}, {"spec": {"version": 7}, "metadata": {"finalizers": []}}),
        ({"spec": None}, {"metadata": {"labels": {"a": "b"}}}),
        ({}, {}),
        (job(version="latest"), job(version="latest", suspend=True)),
        (job(), job(suspend=True, abort=True, imageDigestGatter={})),
        (job(), {"metadata": {"deletionTimestamp": "2026-11-29T20:31:07Z"}, "spec": {"version": "anything"}}),
    ],
    ids=str,
)
def test_update_without_immutable_changes_is_allowed(old: Any, new: Any) -> None:
    assert review_response(request("UPDATE", new, old)).allowed


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (job(), job(concurrency=2), "spec fields are not allowed to update once it's created: concurrency"),
        (job(abort=True), job(), "spec.abort: an abort cannot be undone; create a new job"),
        (job(retry=2), job(retry=1), "spec.retry: it can only increase; it is 2"),
        ({"spec": {"version": 7}}, job(version="latest"), "invalid version latest"),
        (job(), {"spec": {"version": 7}}, "validation failed with error: spec.version: Expected `str`, got `int`"),
        (job(), None, "validation failed with error: the request lacks the object or the old object"),
    ],
    ids=str,
)
def test_invalid_update_is_denied(old: Any, new: Any, message: str) -> None:
    assert denial_message(request("UPDATE", new, old)) == message


@pytest.mark.parametrize(
    "asked",
    [
        request("DELETE", None, job(version="x")),
        request("UPDATE", job(version="x"), job(), subResource="status"),
        request("CREATE", job(), dryRun=True),
    ],
    ids=str,
)
def test_delete_status_update_and_dry_run_are_allowed(asked: dict[str, Any]) -> None:
    assert review_response(asked) == Response(UID, True)


def test_other_kind_is_allowed_with_a_warning() -> None:
    pod = request(new={"spec": {}}) | {"resource": {"group": "", "version": "v1", "resource": "pods"}}
    response = review_response(pod)
    assert response.allowed
    assert response.warnings == ("this webhook validates only Beehive's kinds; remove pods from its rules",)


def test_largest_job_is_allowed() -> None:
    body = review(request(new=job(nodeNames=[f"edge-{i:05}" for i in range(5000)])))
    assert json.loads(reply(JSON, body).body)["response"]["allowed"]


@pytest.mark.parametrize(
    ("before", "after", "is_absurd"), [(None, 3, False), (None, 9999, True), (0, 9999, True), (9999, 10000, False)]
)
def test_absurd_retry_gets_a_warning(before: int | None, after: int, is_absurd: bool) -> None:
    objects = {"object": job(retry=after)} | ({} if before is None else {"oldObject": job(retry=before)})
    response = review_response(request("CREATE" if before is None else "UPDATE") | objects)
    assert response.allowed
    assert any("is not a number of automatic retries" in one for one in response.warnings or ()) is is_absurd
