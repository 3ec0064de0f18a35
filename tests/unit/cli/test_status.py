"""`beehive status` shows what the top of the fleet page shows."""

import json
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from beehive.api.objects.etcd import Turn
from beehive.api.objects.noderollout import UID_LABEL
from beehive.api.objects.waits import line_of, wait_of
from beehive.environment import rfc3339
from beehive_cli.etcd import status as etcd
from beehive_cli.node import render
from beehive_cli.node.summary import summary
from beehive_cli.status.cluster_state import CloudRecords, read_records
from beehive_cli.status.render import format_status, summarize
from beehive_cli.ui.cluster import Snapshot
from beehive_cli.ui.views.etcd import etcd_view
from beehive_cli.ui.views.fleet import Fleet
from modules.clients.kube.responses import Reply
from modules.etcdmanager.decide.voter_checks import COUNTING
from modules.etcdmanager.publish.concerns import dated, state_of
from modules.informer.config import Config
from modules.notifier import endings, notices
from modules.rules.attention import Objects, find_problems
from modules.rules.attention.model import Unreadable
from tests.support.console.etcd import report_of
from tests.support.etcd.members import DEAD, NOW, THREE, WELL
from tests.support.fakes.jobs import NEW, OLD, START, a_node
from tests.support.samples.attention import CRASHED, HOUR, UP, completed, ended, host, job, objects_of, rollout

TURN = Turn(since=rfc3339(NOW - 10), node="server-3", job="k8s", uid="uid")


def status_of(report, turn=None):
    return summarize(objects_of(), CloudRecords(report, turn=turn), NOW)


def test_status_agrees_with_the_page():
    failed = ended("Failure", "RollbackFailed")
    objects = objects_of(failed, hosts=[host("a", CRASHED), host("b", version=NEW, left=0)])

    status = summarize(objects, CloudRecords(), START + HOUR)
    page = Fleet()(Snapshot(nodes=objects.nodes, jobs={"north": failed}), {}, START + HOUR)

    assert [item["state"] for item in status.attention] == ["RollbackFailed", "Failed"]
    assert [item["command"] for item in status.attention] == [item["command"] for item in page["attention"]]
    assert status.nodes.items() <= page["counts"].items()
    assert status.versions == {"app": {NEW: 1, OLD: 1}}


def test_work_leaves_out_what_has_ended_and_the_jobs_of_a_rollout():
    owned = job(name="owned")
    owned = replace(owned, metadata=replace(owned.metadata, labels={UID_LABEL: "north"}))
    objects = objects_of(rollout(), owned, job(name="own"), ended("Successful", name="old"), completed(name="done"))

    assert [work.name for work in summarize(objects, CloudRecords(), START).work] == ["north", "own"]


def test_hosts_that_were_changed_by_hand_are_shown_after_the_rollout_has_completed():
    objects = objects_of(completed(name="tune", changed_by_hand=2), completed(name="done"))

    status = summarize(objects, CloudRecords(), START + HOUR)

    assert status.changed_by_hand == {"tune": 2}
    line = "  Rollout tune leaves 2 nodes alone after a change by hand. Next: beehive rollout describe tune"
    assert line in format_status(status, START + HOUR, None)


def test_many_problems_fit_on_one_screen():
    jobs = [job(name=f"job-{number}") for number in range(50)]

    lines = format_status(summarize(objects_of(*jobs), CloudRecords(), START + HOUR), START + HOUR, 80)

    assert len(lines) <= 30
    assert lines.count("  … and 47 more: beehive status --all") == 2


def test_node_without_an_agent_is_not_listed_as_a_target():
    objects = objects_of(hosts=[host("a"), a_node("cloud-1", edge=False)])

    status = summarize(objects, CloudRecords(), START)

    assert list(status.versions) == ["app"]
    assert "Nodes: 2, including 1 without an agent" in format_status(status, START, None)


def test_edge_node_whose_agent_has_not_reported_stays_in_the_versions():
    status = summarize(objects_of(hosts=[a_node("edge-1")]), CloudRecords(), START)

    assert status.versions == {"No report from an agent": {OLD: 1}}


def test_job_is_listed_with_its_target():
    (work,) = summarize(objects_of(job(target="app")), CloudRecords(), START).work

    assert f"(app {NEW})" in work.title


@pytest.mark.parametrize(("turn", "answer"), [(None, "Yes"), (TURN, "No: server-3 has the turn")])
def test_every_view_gives_the_same_answer_on_whether_a_server_may_go_down(turn, answer):
    report = report_of()

    status = status_of(report, turn)
    page = etcd_view(Snapshot(records=CloudRecords(report, turn=turn)), {}, NOW)
    *_, may_go_down, may_add = etcd.lines(report, NOW, turn=turn)

    assert f"go down now? {answer}" in status.etcd.message
    assert page["report"].may_go_down.startswith(answer)
    assert answer in may_go_down
    assert answer in may_add


def test_restart_by_a_job_is_not_shown_as_a_fault():
    report = dated(report_of(THREE, {**WELL, 3: DEAD}), None)

    status = status_of(report, TURN)

    assert status.etcd.message.startswith("The member on server-3 does not count while a job restarts it.")
    assert status.etcd.healthy is False
    assert "remove it" not in "".join(etcd.lines(report, NOW, turn=TURN))


@pytest.mark.parametrize("turn", [None, replace(TURN, node="server-2"), replace(TURN, unassigned=TURN.since)])
def test_member_that_no_job_restarts_is_shown_as_a_fault(turn):
    status = status_of(dated(report_of(THREE, {**WELL, 3: DEAD}), None), turn)

    assert status.etcd.message.startswith("Not healthy")


def test_first_report_is_neither_healthy_nor_unhealthy():
    report = replace(report_of(), healthy=False, unknown=COUNTING)

    status = status_of(report)

    assert status.etcd.healthy is None
    assert status.etcd.message.startswith("Its health is unknown.")


def test_ready_node_without_a_connection_points_to_the_doctor():
    hosts = [host("a"), host("cut-off", left=0, ready=True), host("dead", left=0)]

    lines = format_status(summarize(objects_of(hosts=hosts), CloudRecords(), START), START, None)

    assert "  Ready, but the agent is not connected: cut-off. Next: beehive doctor" in lines


def test_nodes_in_progress_are_shown_beside_those_that_wait():
    waits = (
        wait_of("OtherJob", "in progress for job monthly-2", ["c"]),
        wait_of("InProgress", "upgrading", ["a", "b"]),
    )
    objects = objects_of(rollout(waits=waits, waiting=line_of(waits)))

    text = "\n".join(format_status(summarize(objects, CloudRecords(), START), START, None))

    assert "a, b: Upgrading." in text
    assert "c: In progress for job monthly-2." in text


@pytest.mark.parametrize(
    ("regions", "target", "unselected"),
    [
        (["north"], None, {"app": ["spare"]}),
        (["north"], "app", {"app": ["spare"]}),
        (["north"], "other", {}),
        (["north", None], None, {}),
        ([], None, {}),
    ],
)
def test_host_is_named_if_its_target_has_rollouts_and_none_selects_it(regions, target, unselected):
    selectors = [{"matchLabels": {"region": region}} if region else {} for region in regions]
    rollouts = [completed(spec={"selector": each, "template": {"target": target}}) for each in selectors]
    hosts = [host("a", labels={"region": "north"}), host("spare"), a_node("cloud-1", edge=False)]

    status = summarize(objects_of(*rollouts, hosts=hosts), CloudRecords(), START)

    assert status.unselected == unselected
    assert ("  No rollout of app selects spare." in format_status(status, START, None)) == bool(unselected)


def test_approval_is_asked_for_once():
    wait = wait_of("AwaitingApproval", "done", remedy="approve it", command="beehive rollout approve north all")
    objects = objects_of(rollout(phase="AwaitingApproval", waits=(wait,), waiting=line_of([wait])))

    lines = format_status(summarize(objects, CloudRecords(), START), START, None)

    assert "".join(lines).count("beehive rollout approve") == 1


@pytest.mark.parametrize(("voters", "asks_for_more"), [(2, True), (3, False)])
def test_removal_that_leaves_two_voters_is_no_all_clear(voters, asks_for_more):
    broken = Objects(etcd=state_of(dated(report_of(THREE, {**WELL, 3: DEAD}), None), None))
    problems = find_problems(broken, NOW)
    told = list(notices.about_problems(problems))
    report = replace(report_of(), voters=voters)

    (end,) = endings.about_ends(Objects(etcd=state_of(report, None)), (), told)
    status = status_of(report)

    assert "2 of 3 voters respond" in told[0].cause
    assert ("Add a third server" in end.cause) == asks_for_more
    assert ("Add a third server" in status.etcd.message) == asks_for_more


def test_service_that_has_crashed_stays_visible_while_it_runs_again():
    hosts = [host("a"), host("b", replace(UP, failure="exit code 2")), host("down", CRASHED)]

    lines = format_status(summarize(objects_of(hosts=hosts), CloudRecords(), START), START, None)

    assert "  A service has failed since its last change, and runs again: b. Next: beehive node describe b" in lines


def test_series_of_interruptions_is_shown_before_it_needs_a_person():
    node = host("b", replace(UP, repeating="exit"))

    lines = format_status(summarize(objects_of(hosts=[host("a"), node]), CloudRecords(), START), START, None)
    described = render.described(node, summary(node, {}), [], START, None)

    assert "  A service is interrupted again and again since its upgrade: b. Next: beehive node describe b" in lines
    assert any("one exit after another since its upgrade" in line for line in described)


def test_hosts_with_one_problem_are_one_item_that_says_how_to_list_them():
    hosts = [host(f"edge-{number:02}", left=0, ready=True) for number in range(30)]
    status = summarize(objects_of(hosts=hosts), CloudRecords(), START + HOUR)

    short = format_status(status, START + HOUR, None)
    whole = format_status(status, START + HOUR, None, shows_all=True)

    assert short[1].startswith("  30 hosts have lost their agents")
    assert "    Next: beehive status --all" in short
    assert sum("has lost its agent" in line for line in whole) == len(status.attention) == 30


def test_all_clear_says_what_it_does_not_cover():
    records = CloudRecords(strays=Unreadable("forbidden"))
    snapshot = Snapshot(records=records, forbidden={"NodeRebootPolicies": "forbidden"})

    lines = format_status(summarize(snapshot.objects(), records, START), START, None)
    verdict = Fleet()(snapshot, {}, START)["verdict"]

    assert verdict["headline"].endswith("does not cover agents without a Node, the NodeRebootPolicies.")
    assert lines[:3] == [*verdict["gaps"], verdict["headline"]]


@pytest.mark.parametrize(("renewed", "topics"), [(START - 5, []), (START - HOUR, ["NoLeader"])])
async def test_pruned_config_map_and_a_stopped_cloud_are_named(renewed, topics):
    async def get(path):
        lease = {"metadata": {"name": "beehive"}, "spec": {"renewTime": rfc3339(renewed)}}
        return Reply(200, json.dumps(lease).encode()) if "/leases/" in path else Reply(404, b"{}")

    records = await read_records(SimpleNamespace(get=get), Config(), "kubeedge/beehive-etcd", START)
    status = summarize(Snapshot(records=records).objects(), records, START)

    assert [item["state"] for item in status.attention] == topics
    assert "pruned" in status.etcd.message
    assert list(status.unreadable) == ["Etcd"]
