"""`beehive job plan` previews what the controller's planner would do."""

from typing import Any

import pytest

from beehive.api.nodes.node import ETCD_LABEL
from beehive.api.objects.nodeupgradejob import (
    DisruptionBudget,
    ImageDigests,
    LabelSelector,
    NodeUpgradeJob,
    RegistryAPI,
    Window,
)
from beehive.environment import from_rfc3339
from beehive.errors import RejectedError
from beehive_cli.job.plan.preview import Preview, lines, plain, preview
from modules.taskmanager.cloud.plan import PendingUpdates, plan
from tests.support.console.jobs import job_with
from tests.support.fakes import jobs
from tests.support.fakes.jobs import NEW, START, a_job, a_node, an_entry, phases, with_status


def planned(job: NodeUpgradeJob, *others: NodeUpgradeJob, **nodes: Any) -> Preview:
    known = {name: a_node(name, **values) for name, values in nodes.items()}
    return preview(job, others, known, START)


def test_preview_output() -> None:
    fleet: dict[str, Any] = {f"edge{number}": {} for number in range(1, 9)}
    fleet |= {"edge9": {"version": NEW}, "edge99": {"ready": False}}
    job = a_job(*fleet, concurrency=2, failure_tolerate="0.1", on_offline="Wait")
    assert lines(planned(job, **fleet)) == [
        "Would upgrade 8 of 10 nodes selected to v1.23.0, 2 at a time.",
        "Tolerates 1 failure, stops at the second.",
        "      8  will be upgraded   edge1, edge2, edge3 and 5 more",
        "      1  will wait          edge99: NotReady (onOffline: Wait)",
        "      1  skipped            edge9: already at v1.23.0",
        "The job stays open until the waiting nodes become available, or until it is aborted.",
    ]


def test_preview_covers_nodes_assigned_in_several_writes() -> None:
    fleet: dict[str, Any] = {f"edge{number}": {} for number in range(600)}
    assert planned(a_job(*fleet), **fleet).upgraded == 600


def test_missing_node_can_exhaust_failure_budget() -> None:
    preview_text = planned(a_job("a", "gone"), a={})
    assert (preview_text.upgraded, preview_text.selected) == (0, 2)
    assert {(group.phase, group.nodes) for group in preview_text.groups} == {
        ("Failure", ("gone",)),
        ("Skipped", ("a",)),
    }
    assert any("failure budget was exceeded" in line for line in lines(preview_text))


def test_node_in_another_job_waits() -> None:
    other = job_with(an_entry("a", "InProgress"), an_entry("b", "Pending"), begun=START - 60)
    preview_text = planned(a_job("a", "b", "c", name="south"), other, a={}, b={}, c={})
    assert preview_text.upgraded == 1
    assert [(group.phase, group.why, group.nodes) for group in preview_text.groups] == [
        ("InProgress", "", ("c",)),
        ("Pending", "job north comes first", ("a", "b")),
    ]


def test_finished_job_does_not_block() -> None:
    other = job_with(an_entry("a", "Failure"), phase="Failure", begun=START - 60)
    assert planned(a_job("a", name="south"), other, a={}).upgraded == 1


def test_empty_selection_is_reported() -> None:
    assert lines(planned(a_job(label_selector=LabelSelector())))[0].startswith(
        "Would upgrade nothing: no node is selected."
    )


def test_registry_lookup_is_assumed_to_succeed() -> None:
    pins = ImageDigests(registry_api=RegistryAPI(host="r.io", token="t"))
    assert planned(a_job("a", image_digest_gatter=pins), a={}).upgraded == 1


def test_suspended_job_is_previewed_as_running() -> None:
    preview_text = planned(a_job("a", suspend=True), a={})
    assert preview_text.upgraded == 1
    assert (
        plain(preview_text)["remarks"]
        == lines(preview_text)[-1:]
        == ["It is suspended: no node starts before it is resumed."]
    )


def test_aborted_job_upgrades_nothing() -> None:
    assert [group.phase for group in planned(a_job("a", abort=True), a={}).groups] == ["Skipped"]


def test_oversized_job_is_rejected() -> None:
    fleet: dict[str, Any] = {f"edge{number:0100}": {} for number in range(5000)}
    with pytest.raises(RejectedError, match="would not fit into one object; split it into several jobs"):
        planned(a_job(label_selector=LabelSelector()), **fleet)


def test_selector_over_node_limit_is_rejected() -> None:
    fleet: dict[str, Any] = {f"e{number}": {} for number in range(5001)}
    with pytest.raises(RejectedError, match=r"5001 nodes.* split it into several jobs"):
        planned(a_job(label_selector=LabelSelector()), **fleet)


def test_all_etcd_nodes_are_planned() -> None:
    member = {"labels": {ETCD_LABEL: "true"}}
    preview_text = planned(
        a_job(label_selector=LabelSelector(match_labels=member["labels"])), a=member, b=member, c=member
    )
    assert lines(preview_text)[2] == "      3  will be upgraded   a, b, c"


def test_job_does_not_wait_for_itself() -> None:
    preview_text = planned(a_job("a"), job_with(an_entry("a", "InProgress"), begun=START - 60), a={})
    assert preview_text.upgraded == 1
    assert lines(preview_text)[-1] == "Job north already exists. This is what a new job in its place would do."


def test_json_output_names_every_node() -> None:
    fleet: dict[str, Any] = {f"n{number}": {} for number in range(40)}
    preview_text = plain(planned(a_job(*fleet), **fleet))
    assert preview_text["groups"] == [{"outcome": "will be upgraded", "reason": "", "nodes": list(fleet)}]


@pytest.mark.parametrize("on_offline", ["Skip", "Fail"])
def test_preview_matches_planner(on_offline: str) -> None:
    """With enough concurrency, each node has the same phase in the preview as in the real plan."""
    fleet: dict[str, Any] = {"a": {}, "b": {"version": NEW}, "c": {"ready": False}, "d": {"edge": False}, "e": {}}
    job = a_job(*fleet, on_offline=on_offline, failure_tolerate="1", concurrency=9)
    nodes = {name: a_node(name, **values) for name, values in fleet.items()}
    real = job
    for _ in range(2):
        status = plan({"u": real}, nodes, jobs.fleet(*nodes, open_since=1.0), PendingUpdates(), START).statuses
        real = with_status(real, status[real.metadata.uid])
    previewed_phases = {name: group.phase for group in preview(job, [], nodes, START).groups for name in group.nodes}
    assert previewed_phases == {name: phase.partition("/")[0] for name, phase in phases(real.status).items()}


def test_blocking_job_is_named_while_node_is_not_ready() -> None:
    north = job_with(an_entry("a", "InProgress"), begun=START - 60)
    preview_text = planned(a_job("a", name="south"), north, a={"ready": False})
    assert [(group.phase, group.why) for group in preview_text.groups] == [("Pending", "job north comes first")]


def test_unstarted_job_also_blocks() -> None:
    pins = ImageDigests(registry_api=RegistryAPI(host="r.io", token="t"))
    preview_text = planned(a_job("a", name="south"), a_job("a", image_digest_gatter=pins), a={})
    assert [(group.phase, group.why) for group in preview_text.groups] == [("Pending", "job north comes first")]


def test_preview_answers_for_a_moment_and_names_what_uses_the_disruption_budget() -> None:
    window = Window(days=("Sat",), start="22:00", end="04:00", time_zone="Europe/Berlin")
    job = a_job("a1", "b1", "b2", windows=(window,), disruption_budget=DisruptionBudget(group_by=("site",)))
    nodes = {name: a_node(name, ready=name != "a2", labels={"site": name[0]}) for name in ("a1", "a2", "b1", "b2")}
    closed, opened = (preview(job, (), nodes, from_rfc3339(f"2027-01-02T{at}:00Z")) for at in ("20:59", "21:00"))
    assert plain(closed)["window"] == {"open": False, "next": "2027-01-02T21:00:00Z", "closes": None}
    assert [group.why for group in closed.groups] == ["the next maintenance window opens at 2027-01-02T21:00:00Z"]
    assert plain(opened)["window"] == {"open": True, "next": "2027-01-09T21:00:00Z", "closes": "2027-01-03T03:00:00Z"}
    assert [(group.nodes, group.why) for group in opened.groups] == [
        (("b1", "b2"), ""),
        (("a1",), "the disruption budget of site=a is used by a2 (not Ready)"),
    ]
