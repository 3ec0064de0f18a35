"""A job with 5,000 nodes always stays under 1 MiB, and entries lose their least important fields first."""

from bisect import bisect_left
from collections.abc import Callable

import msgspec
import pytest

from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.nodeupgradejob import NodeEntry, NodeUpgradeJob
from beehive.api.validation.size import MAX_OBJECT_SIZE, base_size
from beehive.messages.tasks import TaskReport
from modules.taskmanager.cloud.features.verification.rules import Observation
from modules.taskmanager.cloud.plan.size import fitted, share_of, size
from tests.support.admission.reviews import request, review_response
from tests.support.fakes.jobs import (
    NEW,
    OLD,
    a_job,
    a_node,
    a_report,
    an_entry,
    fleet,
    nodes,
    phases,
    result,
    rolled_back,
    success,
)
from tests.support.taskmanager.planning import planned, settled, written

MIB = 1024 * 1024
FLOW = tuple(result(action, reason="r" * 256) for action in ("Check", "BackUp", "Upgrade", "RollBack"))


def stored(job: NodeUpgradeJob) -> int:
    """Return the job's stored size in bytes, including the zeros that the schema adds."""
    entries = job.status.node_status or ()
    return len(msgspec.json.encode(job)) + sum(not entry.revision for entry in entries) * len(',"revision":0')


@pytest.mark.parametrize("kind", ["in flight", "failed", "waiting", "upgraded", "mixed"])
def test_5000_nodes_stay_under_a_mebibyte(kind: str) -> None:
    names = [f"edge-{number:05}" for number in range(5000)]
    environment = {name: a_node(name) for name in names}
    job = a_job(*names, concurrency=5000, failure_tolerate="1")
    for _ in range(3):
        job = written(job, planned(job, nodes=environment, online=fleet(*names)))
        assert stored(job) < MIB
    words: dict[str, Callable[[], TaskReport]] = {
        "in flight": lambda: a_report(3, action="Upgrade", results=FLOW, from_version=OLD, to_version=OLD),
        "failed": lambda: rolled_back(5, results=FLOW, reason="x" * 999),
        "waiting": lambda: a_report(
            3, code="WaitingConfirmation", wait_seconds=604800.0, reason="w" * 999, results=FLOW
        ),
        "upgraded": lambda: success(4, results=FLOW, reason="y" * 999),
    }
    for index, make in enumerate(words.values() if kind == "mixed" else [words[kind]]):
        reports = {name: make() for name in names[index::4]} if kind == "mixed" else {name: make() for name in names}
        job = settled(job, nodes=environment, online=fleet(*names), node_reports=reports)
        assert stored(job) < MIB
    assert len({entry.phase for entry in job.status.node_status or ()}) == (3 if kind == "mixed" else 1)


def test_small_job_keeps_everything() -> None:
    entry = an_entry(phase="Successful", action_flow=FLOW, reason="z" * 256, current_version=NEW)
    job = a_job("a")
    assert fitted(entry, job, 500, share_of(job, 500)) == entry


def test_large_job_keeps_the_flow_only_for_failures() -> None:
    job = a_job("a")
    for phase, kept in (("Successful", False), ("InProgress", False), ("Failure", True), ("Unknown", True)):
        entry = an_entry(phase=phase, reason_code="X", action_flow=(result("Check"),))
        assert bool(fitted(entry, job, 501, 10_000).action_flow) is kept


FULL = an_entry(
    "edge-1",
    "Failure",
    reason_code="RolledBack",
    reason="ä" * 256,
    action_flow=FLOW,
    historic_version=OLD,
    current_version=NEW,
)


@pytest.mark.parametrize(
    ("share", "flow", "current", "reason"),
    [(4000, True, True, True), (760, False, True, True), (300, False, False, True)],
)
def test_order_in_which_fields_are_dropped(share: int, flow: bool, current: bool, reason: bool) -> None:
    found = fitted(FULL, a_job("a"), 10, share)
    assert size(found) <= share
    assert (bool(found.action_flow), bool(found.current_version), bool(found.reason)) == (flow, current, reason)


def test_reason_is_cut_at_a_character_boundary() -> None:
    for share in range(150, 300):
        found = fitted(FULL, a_job("a"), 10, share)
        assert size(found) <= max(share, 140)
        assert found.reason.strip("ä") in ("", "…")


def test_escaped_characters_count_six_bytes() -> None:
    plain, marks = (msgspec.structs.replace(FULL, reason=letters * 80) for letters in ("abc", "<>&"))
    kept, escaped = (len(fitted(one, a_job("a"), 10, 300).reason.replace("…", "")) for one in (plain, marks))
    assert 0 < escaped == kept // 6


def test_mandatory_fields_are_never_dropped() -> None:
    found = fitted(FULL, a_job("a"), 10, 1)
    assert found == NodeEntry(
        node_name="edge-1", phase="Failure", reason_code="RolledBack", attempt=FULL.attempt, since=FULL.since
    )


def test_accepted_job_has_room_for_wait_seconds() -> None:
    """Without the field, the wait would default to an hour. The sizes range from just fitting to rejected."""
    nodes, report = {"a": a_node("a")}, a_report(3, code="WaitingConfirmation", wait_seconds=604800.0)
    waits = set()
    for ballast in range(1_031_500, 1_032_000, 10):
        job = settled(annotated(a_job("a", require_confirmation=True), {"ballast": "x" * ballast}), nodes=nodes)
        waits.add(
            tuple(
                one.wait_seconds
                for one in settled(job, nodes=nodes, node_reports={"a": report}).status.node_status or ()
            )
        )
    assert waits == {(604800,), ()}


def test_annotations_count_with_their_stored_size() -> None:
    def weighed(key: str, value: str) -> int:
        return base_size(a_job("a").spec, ObjectMeta(annotations={key: value}))

    assert weighed("k", "\u2028\u2029") - weighed("k", "") == 12
    assert weighed("k" * 11, "") - weighed("k", "") == 20, "managedFields names each key again"


@pytest.mark.parametrize("letter", ["x", "<"])
def test_admission_and_init_use_the_same_size_limit(letter: str) -> None:
    """Otherwise a job could be admitted and fail at once. It gains a UID, version and finalizer in between."""

    def job(ballast: int) -> NodeUpgradeJob:
        return annotated(a_job("a"), {"ballast": letter * ballast})

    def is_denied(ballast: int) -> bool:
        new = msgspec.to_builtins(job(ballast))
        new["metadata"] = {"name": "north", "annotations": new["metadata"]["annotations"]}
        return not review_response(request(new=new)).allowed

    def is_refused(ballast: int) -> bool:
        return settled(job(ballast), nodes={"a": a_node("a")}).status.reason == "Invalid"

    least = bisect_left(range(MIB), True, key=is_denied)
    assert (is_refused(least - 1), is_refused(least)) == (False, True)


def annotated(job: NodeUpgradeJob, annotations: dict[str, str]) -> NodeUpgradeJob:
    return msgspec.structs.replace(job, metadata=msgspec.structs.replace(job.metadata, annotations=annotations))


def test_5000_nodes_fit_through_verification_and_rollback() -> None:
    known = nodes(*(f"edge-{number:04}.{'x' * 20}" for number in range(5000)))
    job = a_job(*known, concurrency=5000, failure_tolerate="1")
    leases = {job.metadata.uid: dict.fromkeys(known, Observation(has_lease=True))}
    given = {"nodes": known, "online": fleet(*known), "observations": leases}
    job = settled(job, **given)
    steps = (
        (dict.fromkeys(known, success(reason="r" * 256)), 1, "InProgress/Verifying"),
        (None, 400, "InProgress/RollbackRequested"),
        (None, 800, "Failure/NodeUnhealthy"),
    )
    for reports, at, expected in steps:
        job = settled(job, node_reports=reports, at=at, **given)
        assert set(phases(job.status).values()) == {expected}
        assert len(msgspec.json.encode(job)) <= MAX_OBJECT_SIZE
