"""Conversion between v1alpha1 and v1alpha2 loses nothing, whichever client writes or edits the object."""

import contextlib
import copy
import json
import time
from typing import Any

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.api.v1alpha1 import objects as v1alpha1
from beehive.api.v1alpha1.convert import (
    MAX_ANNOTATIONS_SIZE,
    ONLY_V1ALPHA1,
    ONLY_V1ALPHA2,
    V1ALPHA1,
    V1ALPHA2,
    converted,
)
from beehive.errors import RejectedError
from tests.support.samples.job_specs import DEFAULTS, job1, job2
from tests.support.samples.job_strategies import JOBS1, JOBS2, STATUS1, STATUS2
from tests.support.tools.yardstick import yardstick
from tests.vectors import vector

A, B = "sha256:" + "a" * 64, "sha256:" + "b" * 64


def down(item: dict[str, Any]) -> dict[str, Any]:
    return wired(converted(item, V1ALPHA1))


def up(item: dict[str, Any]) -> dict[str, Any]:
    return wired(converted(item, V1ALPHA2))


def wired(item: dict[str, Any]) -> dict[str, Any]:
    """Return the object as the API server would, with its keys sorted."""
    back: dict[str, Any] = json.loads(json.dumps(item, sort_keys=True))
    return back


# ---- properties -----------------------------------------------------------------------------------------------------


@settings(max_examples=35, deadline=None)
@given(JOBS2)
def test_round_trip_from_v1alpha2(item: dict[str, Any]) -> None:
    before = copy.deepcopy(item)
    assert up(down(item)) == item == before


@settings(max_examples=35, deadline=None)
@given(JOBS1)
def test_round_trip_from_v1alpha1(item: dict[str, Any]) -> None:
    before = copy.deepcopy(item)
    assert down(up(item)) == item == before


@settings(max_examples=35, deadline=None)
@given(JOBS2, STATUS1)
def test_v1alpha1_client_reads_the_status_it_wrote(item: dict[str, Any], status: Any) -> None:
    shown = down(item)
    hidden = {key: one for key, one in shown.get("status", {}).items() if key == "v1alpha2"}
    stored = up(shown | {"status": {**status, **hidden}})
    again = down(stored)
    assert {key: one for key, one in again["status"].items() if key != "v1alpha2"} == status
    assert up(again) == stored, "and from then on nothing moves"
    assert stored["spec"] == item["spec"]


@settings(max_examples=25, deadline=None)
@given(JOBS1, STATUS2)
@example(
    job1() | {"status": {"state": "upgrading", "event": "", "status": [{"nodeName": "a", "state": "upgrading"}]}},
    {"phase": "Init", "nodeStatus": [{"nodeName": "a", "phase": "Pending"}]},
)
def test_v1alpha1_client_reads_later_controller_writes(item: dict[str, Any], status: Any) -> None:
    stored = up(item)
    kept = {key: one for key, one in stored.get("status", {}).items() if key == "v1alpha1"}
    later = stored | {"status": {**status, **kept}}
    old_status = {key: one for key, one in down(later)["status"].items() if key != "v1alpha2"}
    plain = {key: one for key, one in down(stored | {"status": status})["status"].items() if key != "v1alpha2"}
    written = item.get("status", {})
    if old_status not in (plain, written):  # The controller has changed only node entries.
        assert old_status | {"status": None} == written | {"status": None}
        for shown, *sources in zip(old_status["status"], plain["status"], written["status"], strict=True):
            assert shown in sources
    assert up(down(later)) == later


@settings(max_examples=25, deadline=None)
@given(
    st.sampled_from([V1ALPHA1, V1ALPHA2]),
    st.recursive(
        st.none() | st.booleans() | st.integers() | st.text(max_size=4),
        lambda inner: (
            st.lists(inner, max_size=3)
            | st.dictionaries(
                st.sampled_from(
                    ["spec", "metadata", "status", "annotations", "nodeStatus", "nodeName", "phase", "state", "history",
                     "v1alpha1", "v1alpha2", "imageDigestGatter", "value", "amd64", ONLY_V1ALPHA1, ONLY_V1ALPHA2]
                ),
                inner,
                max_size=4,
            )
        ),
        max_leaves=20,
    ),
)  # fmt: skip
def test_malformed_objects_raise_only_rejected_error(version: str, body: Any) -> None:
    item = (body if isinstance(body, dict) else {"spec": body}) | {"apiVersion": version, "kind": "NodeUpgradeJob"}
    other = V1ALPHA1 if version == V1ALPHA2 else V1ALPHA2
    with contextlib.suppress(RejectedError):
        assert converted(item, other)["apiVersion"] == other


@settings(max_examples=25, deadline=None)
@given(JOBS2, JOBS1)
def test_result_matches_the_target_version_types(two: dict[str, Any], one: dict[str, Any]) -> None:
    msgspec.convert(converted(two, V1ALPHA1), v1alpha1.NodeUpgradeJob)
    msgspec.convert(converted(one, V1ALPHA2), NodeUpgradeJob)


# ---- KubeEdge's own objects ------------------------------------------------------------------------------------------


@pytest.mark.parametrize("name", ["cr_v1alpha2_nodeupgradejob_failure", "cr_v1alpha2_nodeupgradejob_in_progress"])
def test_kubeedge_v1alpha2_objects_round_trip(name: str) -> None:
    assert up(down(vector(name))) == vector(name)


def test_kubeedge_v1alpha1_object_converts_and_round_trips() -> None:
    theirs = vector("cr_v1alpha1_nodeupgradejob")
    stored = up(theirs)
    assert down(stored) == theirs
    assert stored["status"]["phase"] == "Completed"
    (entry,) = stored["status"]["nodeStatus"]
    assert (entry["nodeName"], entry["phase"], entry["since"]) == ("edge-a", "Successful", "2026-01-01T00:00:05Z")


def test_recorded_kubeedge_statuses_round_trip() -> None:
    history = vector("captured_nodeupgradejob_status_history")
    assert len(history) == 15
    for _, _, _, _, state in history:
        assert up(down(state)) == state


def test_kubeedge_rollback_shows_as_rolled_back_in_v1alpha1() -> None:
    """KubeEdge marks a rolled-back node as Successful, but v1alpha1 has a distinct result for it."""
    flow = [{"action": "Upgrade", "status": "False"}, {"action": "RollBack", "status": "True"}]
    entries = [
        {"nodeName": "edge-a", "phase": "Successful", "actionFlow": flow},
        {
            "nodeName": "edge-b",
            "phase": "Failure",
            "actionFlow": [*flow[:1], {"action": "RollBack", "status": "False"}],
        },
    ]
    old_status = down(job2({"phase": "InProgress", "nodeStatus": entries}))["status"]["status"]
    assert [one["history"]["result"] for one in old_status] == [
        "upgrade_failed_rollback_success", "upgrade_failed_rollback_failed",
    ]  # fmt: skip


# ---- what each version shows -----------------------------------------------------------------------------------------

ENTRIES: list[tuple[dict[str, Any], dict[str, Any]]] = [
    ({"phase": "Pending", "attempt": 1, "since": "T"}, {}),
    (
        {"phase": "InProgress", "attempt": 1, "since": "T", "historicVersion": "v1.22.0"},
        {
            "state": "upgrading",
            "history": {
                "historyID": "8584110f.1", "fromVersion": "v1.22.0", "toVersion": "v1.23.1", "upgradeTime": "T",
            },
        },
    ),
    (
        {"phase": "Successful", "attempt": 2, "since": "T", "historicVersion": "v1.22.0"},
        {
            "state": "completed",
            "history": {
                "historyID": "8584110f.2", "fromVersion": "v1.22.0", "toVersion": "v1.23.1", "upgradeTime": "T",
                "result": "upgrade_success",
            },
        },
    ),
    (
        {"phase": "Failure", "reasonCode": "RolledBack", "reason": "exited with code 1"},
        {
            "state": "completed",
            "history": {
                "result": "upgrade_failed_rollback_success", "reason": "exited with code 1", "toVersion": "v1.23.1",
            },
        },
    ),
    (
        {"phase": "Failure", "reasonCode": "RollbackFailed"},
        {
            "state": "completed",
            "history": {
                "result": "upgrade_failed_rollback_failed", "reason": "RollbackFailed", "toVersion": "v1.23.1",
            },
        },
    ),
    (
        {"phase": "Skipped", "reasonCode": "AlreadyAtVersion"},
        {"state": "completed", "history": {"reason": "AlreadyAtVersion", "toVersion": "v1.23.1"}},
    ),
    (
        {"phase": "Unknown", "reasonCode": "TimedOut"},
        {"state": "completed", "history": {"reason": "TimedOut", "toVersion": "v1.23.1"}},
    ),
]  # fmt: skip


@pytest.mark.parametrize(("entry", "expected"), ENTRIES, ids=lambda one: str(one)[:40])
def test_entry_converts_to_v1alpha1(entry: dict[str, Any], expected: dict[str, Any]) -> None:
    item = job2({"phase": "InProgress", "nodeStatus": [{"nodeName": "edge-a", **entry}]})
    assert down(item)["status"]["status"] == [{"nodeName": "edge-a", **expected}]


@pytest.mark.parametrize(
    ("phase", "state"),
    [
        ("", None),
        ("Init", "upgrading"),
        ("InProgress", "upgrading"),
        ("Completed", "completed"),
        ("Failure", "completed"),
    ],
)
def test_phase_converts_to_v1alpha1_state(phase: str, state: str | None) -> None:
    assert down(job2({"phase": phase}))["status"].get("state") == state


def test_v1alpha1_job_gets_defaults_and_no_annotation() -> None:
    stored = up(job1())
    assert stored == job2()
    assert "annotations" not in down(stored)["metadata"]


def test_v1alpha1_pin_applies_to_amd64_and_arm64() -> None:
    stored = up(job1(imageDigestGatter={"value": A}))
    assert stored["spec"]["imageDigestGatter"] == {"amd64": A, "arm64": A}
    assert "annotations" not in stored["metadata"]
    assert down(stored)["spec"]["imageDigestGatter"] == {"value": A}


def test_differing_pins_are_kept_in_the_annotation() -> None:
    item = job2(imageDigestGatter={"amd64": A, "arm64": B, "registryAPI": {"host": "r.io", "token": "t"}})
    old_job = down(item)
    assert old_job["spec"]["imageDigestGatter"] == {"registryAPI": {"host": "r.io", "token": "t"}}
    assert json.loads(old_job["metadata"]["annotations"][ONLY_V1ALPHA2])["imageDigestGatter"]["arm64"] == B


def test_v1alpha1_pin_edit_overrides_the_annotation() -> None:
    old_job = down(job2(imageDigestGatter={"amd64": A, "arm64": B}))
    old_job["spec"]["imageDigestGatter"] = {"value": B}
    assert up(old_job)["spec"]["imageDigestGatter"] == {"amd64": B, "arm64": B}, "the webhook refuses it: pins stay"
    del old_job["spec"]["imageDigestGatter"]
    assert "imageDigestGatter" not in up(old_job)["spec"]


# ---- edits by a v1alpha1 client -------------------------------------------------------------------------------------


def test_editing_one_entry_leaves_the_others_unchanged() -> None:
    entries = [
        {"nodeName": f"edge-{i}", "phase": "InProgress", "attempt": 1, "revision": 7, "since": "T"} for i in range(3)
    ]
    old_status = down(job2({"phase": "InProgress", "total": 3, "nodeStatus": entries}))
    old_status["status"]["status"][1] |= {
        "state": "completed", "history": {"result": "upgrade_failed_rollback_success", "reason": "too hot"},
    }  # fmt: skip
    stored = up(old_status)["status"]
    assert stored["nodeStatus"][0::2] == entries[0::2]
    assert stored["nodeStatus"][1] == entries[1] | {
        "phase": "Failure", "reasonCode": "RolledBack", "reason": "too hot",
    }  # fmt: skip
    assert stored["total"] == 3


def test_one_odd_entry_does_not_double_a_large_job() -> None:
    item = largest()
    old_job = down(item)
    old_job["status"]["status"][17]["state"] = "Checking"
    stored = up(old_job)
    assert len(json.dumps(stored)) < len(json.dumps(item)) + 50_000
    assert down(stored)["status"]["status"] == old_job["status"]["status"]


def test_v1alpha1_edit_preserves_abort_and_retry() -> None:
    old_job = down(job2(abort=True, retry=2, onOffline="Wait"))
    old_job["metadata"]["labels"] = {"a": "b"}
    stored = up(old_job)
    assert {key: stored["spec"][key] for key in DEFAULTS} == DEFAULTS | {
        "abort": True, "retry": 2, "onOffline": "Wait",
    }  # fmt: skip
    assert stored["metadata"] == {"name": "j", "uid": "8584110f", "labels": {"a": "b"}}


@pytest.mark.parametrize(
    "annotation",
    ["", "no json", "[]", "null", '"x"', '{"version":"v9.9.9"}', '{"retry":"3"}', '{"abort":1}', "[" * 10_000, 7,
     '{"imageDigestGatter":{"amd64":5}}', '{"suspend":null}'],
    ids=lambda text: str(text)[:20],
)  # fmt: skip
def test_invalid_conversion_annotation_is_rejected(annotation: Any) -> None:
    item = job1()
    item["metadata"]["annotations"] = {ONLY_V1ALPHA2: annotation}
    with pytest.raises(RejectedError, match=r"was modified and is invalid: .*; restore its previous value"):
        converted(item, V1ALPHA2)


@pytest.mark.parametrize("annotation", ["no json", "[]", '{"imageDigestGatter":{"value":"x"}}', "[" * 10_000])
def test_broken_stored_annotation_does_not_fail_reads(annotation: str) -> None:
    item = job2(imageDigestGatter={"amd64": A, "arm64": A})
    item["metadata"]["annotations"] = {ONLY_V1ALPHA1: annotation}
    assert down(item)["spec"]["imageDigestGatter"] == {"value": A}


@pytest.mark.parametrize("kept", [7, "x", [], {}, {"status": [None]}, {"state": "completed"}])
def test_broken_preserved_field_is_ignored(kept: Any) -> None:
    entries = [{"nodeName": "edge-a", "phase": "InProgress", "attempt": 1}]
    plain = down(job2({"phase": "InProgress", "nodeStatus": entries}))["status"]
    old_status = down(job2({"phase": "InProgress", "nodeStatus": entries, "v1alpha1": kept}))["status"]
    assert {k: v for k, v in old_status.items() if k != "v1alpha2"} == {
        k: v for k, v in plain.items() if k != "v1alpha2"
    }
    assert up(job1({"state": "upgrading", "v1alpha2": kept}))["status"]["phase"] == "InProgress"


@pytest.mark.parametrize("status", [None, {"phase": "Init"}])
def test_status_carries_the_spec_when_annotations_are_full(status: Any) -> None:
    item = job2(status, abort=True)
    item["metadata"]["annotations"] = {"mine": "x" * (MAX_ANNOTATIONS_SIZE - 10)}
    old_job = down(item)
    assert old_job["metadata"]["annotations"] == item["metadata"]["annotations"]
    assert old_job["status"]["v1alpha2Spec"]["abort"] is True
    assert up(old_job) == item
    old_job["status"]["v1alpha2Spec"] = {"abort": "no"}
    with pytest.raises(RejectedError, match=r"v1alpha2Spec was modified and is invalid: .* restore its previous value"):
        converted(old_job, V1ALPHA2)


def test_v1alpha1_write_fails_when_annotations_are_full() -> None:
    item = job1(imageDigestGatter={"value": ""})
    item["metadata"]["annotations"] = {"mine": "x" * (MAX_ANNOTATIONS_SIZE - 10)}
    with pytest.raises(RejectedError, match="the annotations leave no room"):
        converted(item, V1ALPHA2)


@pytest.mark.parametrize(
    ("item", "wanted", "message"),
    [
        ({"kind": "Pod", "apiVersion": V1ALPHA2}, V1ALPHA1, "only NodeUpgradeJob can be converted, not Pod"),
        ({}, V1ALPHA1, "only NodeUpgradeJob can be converted, not None"),
        (job2() | {"apiVersion": "v9"}, V1ALPHA1, "cannot be converted from v9 to operations.kubeedge.io/v1alpha1"),
        (job2(), "operations.kubeedge.io/v1", "cannot be converted from .* to operations.kubeedge.io/v1;"),
    ],
)
def test_unknown_kind_or_version_is_rejected(item: dict[str, Any], wanted: str, message: str) -> None:
    with pytest.raises(RejectedError, match=message):
        converted(item, wanted)


def test_same_version_returns_the_same_object() -> None:
    item = job2()
    assert converted(item, V1ALPHA2) is item


# ---- the largest job -------------------------------------------------------------------------------------------------


def largest() -> dict[str, Any]:
    phases = ("Pending", "InProgress", "Successful", "Failure")
    entries = [
        {"nodeName": f"edge-{i:05}", "phase": phases[i % 4], "reasonCode": "CheckFailed" if i % 4 == 3 else "",
         "attempt": 1, "revision": 5, "since": "2026-11-29T20:31:07Z", "historicVersion": "v1.22.0"}
        for i in range(5000)
    ]  # fmt: skip
    names = [one["nodeName"] for one in entries]
    return job2({"phase": "InProgress", "total": 5000, "nodeStatus": entries}, nodeNames=names)


@pytest.mark.exhaustive
def test_largest_job_converts_quickly() -> None:
    """The limit is relative: 50 ms each way on a machine where the reference workload takes 12 ms."""
    item = largest()
    old_job = converted(item, V1ALPHA1)
    edited = copy.deepcopy(old_job)
    edited["status"]["status"][3]["history"]["reason"] = "because"
    for given_, wanted in ((item, V1ALPHA1), (old_job, V1ALPHA2), (edited, V1ALPHA2)):
        spent = []
        for _ in range(5):
            began = time.process_time()
            converted(given_, wanted)
            spent.append((time.process_time() - began) / yardstick())
        assert min(spent) < 50 / 12
    assert converted(old_job, V1ALPHA2) == item


@pytest.mark.parametrize("meta", [None, [None], "x", {"annotations": [1]}])
def test_malformed_metadata_is_tolerated(meta: Any) -> None:
    assert converted(job2(abort=True) | {"metadata": meta}, V1ALPHA1)["metadata"]["annotations"].keys() == {
        ONLY_V1ALPHA2
    }
