"""The gates that protect etcd's quorum: which Nodes they cover, and which verdicts let a Node start."""

import msgspec
import pytest

from beehive.api.nodes.node import EDGE_LABEL, ETCD_LABEL
from beehive.api.objects.etcd import Turn
from beehive.messages.etcd import QuorumEvaluated
from modules.taskmanager.cloud.rules.model import PreparationProgress
from tests.support.fakes.jobs import START, a_job, nodes, phases, success
from tests.support.taskmanager.planning import begun, planned, settled

CONTROL_PLANE = {"node-role.kubernetes.io/control-plane": ""}


def labelled(labels, *names):
    return {
        name: msgspec.structs.replace(
            one, metadata=msgspec.structs.replace(one.metadata, labels={EDGE_LABEL: "", **labels})
        )
        for name, one in nodes(*names).items()
    }


MEMBERS = labelled({ETCD_LABEL: "true"}, "a", "b", "c")


def verdict(*critical, at=5, **changes):
    """Return a verdict on three voters from a probe `at` seconds after START, which is valid for a minute."""
    fields = {"nodes": ("a", "b", "c"), "voters": 3, "observed_at": START + at, "valid_until": START + at + 60}
    return QuorumEvaluated(critical_nodes=critical, **{**fields, **changes})


NO_VERDICT = QuorumEvaluated(critical_nodes=(), known=False, reason="nobody probes")


def pending(**spec):
    return begun(a_job("a", **spec), MEMBERS, quorum=NO_VERDICT)


def test_critical_node_waits_until_it_can_be_spared():
    job = begun(a_job("a", "b", concurrency=2), nodes("a", "b"), quorum=QuorumEvaluated(critical_nodes=("a",)))
    assert phases(job.status) == {"a": "Pending/QuorumAtRisk", "b": "InProgress"}
    assert "a: etcd needs this node for its quorum" in job.status.waiting
    assert phases(settled(job, nodes=nodes("a", "b")).status)["a"] == "InProgress"


def test_etcd_nodes_run_one_at_a_time_across_jobs():
    members = {**MEMBERS, **nodes("d")}
    job = begun(a_job("a", "b", "d", concurrency=3), members)
    assert phases(job.status) == {"a": "InProgress", "b": "Pending", "d": "InProgress"}
    waiting = begun(a_job("a", "b", concurrency=3), members).status.waiting
    assert "etcd nodes are upgraded one at a time, and a is in progress" in waiting
    other = settled(a_job("c", name="south"), job, nodes=members)
    assert phases(other.status) == {"c": "Pending"}
    after = settled(job, nodes=members, node_reports={"a": success()})
    assert phases(after.status) == {"a": "Successful", "b": "InProgress", "d": "InProgress"}


@pytest.mark.parametrize(
    ("labels", "changes", "covered"),
    [
        ({ETCD_LABEL: "true"}, {}, True),
        ({}, {"nodes": ("a",)}, True),
        (CONTROL_PLANE, {"node_selector": CONTROL_PLANE}, True),
        (CONTROL_PLANE, {"nodes": None}, True),
        (CONTROL_PLANE, {}, False),
        ({}, {"nodes": None, "node_selector": CONTROL_PLANE}, False),
    ],
)
def test_only_etcd_nodes_wait_for_a_verdict(labels, changes, covered):
    job = begun(a_job("a"), labelled(labels, "a"), quorum=msgspec.structs.replace(NO_VERDICT, **changes))
    assert phases(job.status) == {"a": "Pending" if covered else "InProgress"}


@pytest.mark.parametrize(
    ("more", "why"),
    [
        ({"quorum": NO_VERDICT}, "it is not known whether etcd needs it for its quorum (nobody probes)"),
        ({"quorum": verdict(), "at": 65}, "the members were last probed at"),
        ({"quorum": verdict(nodes=("b", "c"))}, "the last probe did not cover this Node"),
        ({"quorum": verdict(at=0.5)}, "waiting for the next probe"),
        ({"quorum": verdict(), "etcd_idle_since": START + 6}, "waiting for the next probe"),
        ({"quorum": verdict("a", voters=1)}, "etcd has only one voter"),
        ({"quorum": verdict("a", "b", voters=2)}, "use a job with allowQuorumLoss"),
    ],
)
def test_waiting_node_says_why(more, why):
    job = settled(pending(), nodes=MEMBERS, **{"at": 10, **more})
    assert phases(job.status)["a"].startswith("Pending")
    assert why in job.status.waiting


def test_fresh_verdict_lets_the_node_start():
    assert phases(settled(pending(), nodes=MEMBERS, quorum=verdict(), at=10).status) == {"a": "InProgress"}


def test_plan_is_repeated_when_the_verdict_expires():
    assert planned(pending(), nodes=MEMBERS, quorum=verdict("a"), at=10).requeue_at == START + 65


@pytest.mark.parametrize("quorum", [NO_VERDICT, verdict("a", "b", voters=2), verdict(at=-600)])
def test_allow_quorum_loss_overrides_the_verdict_but_not_one_at_a_time(quorum):
    job = begun(a_job("a", "b", concurrency=2, allow_quorum_loss=True), MEMBERS, quorum=quorum)
    assert phases(job.status) == {"a": "InProgress", "b": "Pending"}


def test_node_that_is_still_being_drained_is_requeued_when_etcd_comes_to_need_it():
    job = begun(a_job("a"), MEMBERS)
    after = settled(
        job, nodes=MEMBERS, quorum=verdict("a", "b"), at=10, preparation=PreparationProgress(unfinished={"a"})
    )
    assert phases(after.status) == {"a": "Pending/QuorumAtRisk"}


def test_node_in_progress_holds_the_others_after_its_node_was_deleted():
    running, left = begun(a_job("a"), MEMBERS), {name: MEMBERS[name] for name in "bc"}
    anytime = verdict(observed_at=None)
    assert phases(settled(a_job("b", name="south"), running, nodes=left, quorum=anytime).status) == {"b": "Pending"}


def test_entry_shows_the_current_cause():
    job = pending()
    for cause in ("b is behind", "a certificate has expired"):
        job = settled(job, nodes=MEMBERS, quorum=verdict("a", reason=f"No: {cause}."), at=10)
        assert job.status.node_status[0].reason == f"etcd needs this node for its quorum: {cause}"


def test_etcd_node_waits_while_another_has_the_turn_of_a_deleted_job():
    turn = Turn(since="", node="b", job="gone", uid="gone", attempt=1)
    assert "b has the turn" in begun(a_job("a"), MEMBERS, quorum=verdict(), turn=turn).status.waiting
