"""No node starts before its workloads are ready, and nothing that cures them has to wait."""

import asyncio
import json
import random

import pytest
from msgspec import Raw
from msgspec.structs import replace

from beehive.api.nodes.inventory import INVENTORY
from beehive.api.objects.noderollout import OWNER_SELECTOR
from beehive.api.objects.nodeupgradejob import (
    LabelSelector,
    NodeUpgradeJobSpec,
    ObjectSelection,
    Rollback,
    WaitCondition,
)
from beehive.api.validation import job_rules
from beehive.messages.kubernetes import Rejected, Unreachable
from beehive.messages.workloads import ListObjects, Objects, QueryResult, RunQuery
from modules.clients.expressions.evaluation import Objection
from modules.taskmanager.cloud.features.wait_for import check
from modules.taskmanager.cloud.features.wait_for.rules import WorkloadAnswer
from tests.support.fakes.jobs import START, a_job, a_node, a_report, phases, success
from tests.support.samples.health import CRASHED, inventory
from tests.support.taskmanager.controller import ControllerHarness
from tests.support.taskmanager.planning import planned, settled, written

ALERTS = WaitCondition(name="alerts", query="ALERTS")
PODS = ObjectSelection(api_version="v1", kind="Pod")
ELSEWHERE = WaitCondition(name="batch", objects=PODS, expr="object.on != node.name")
NODES = {name: a_node(name) for name in "ab"}
FIRING = {"uid-north": WorkloadAnswer(START, START, 'the gate "alerts" is closed: it fires')}


def running(job):
    return [name for name, phase in phases(job.status).items() if phase == "InProgress"]


# ---- The rules ------------------------------------------------------------------------------------------------------


def test_answer_from_before_the_last_node_finished_does_not_count():
    before = {"uid-north": WorkloadAnswer(START, START)}
    job = settled(a_job("a", "b", wait_for=(ALERTS,)), nodes=NODES, workload_answers=before)
    assert running(job) == ["a"]
    job = settled(job, nodes=NODES, node_reports={"a": success()}, at=5, workload_answers=before)
    assert running(settled(job, nodes=NODES, at=8, workload_answers=before)) == []
    after = {"uid-north": WorkloadAnswer(START + 7, START + 7)}
    assert running(settled(job, nodes=NODES, at=8, workload_answers=after)) == ["b"]


def test_pause_follows_each_node_but_does_not_precede_the_first():
    job = settled(a_job("a", "b", pause_seconds=60), nodes=NODES)
    job = settled(job, nodes=NODES, node_reports={"a": success()})
    assert "b: pausing between nodes until" in settled(job, nodes=NODES, at=59).status.waiting
    assert running(settled(job, nodes=NODES, at=61)) == ["b"]


def test_rollback_and_broken_node_do_not_wait():
    nodes = NODES | {"b": a_node("b", annotations={INVENTORY: inventory(CRASHED)})}
    assert running(settled(a_job("a", "b", wait_for=(ALERTS,)), nodes=nodes, workload_answers=FIRING)) == ["b"]
    rollback = a_job("a", wait_for=(ALERTS,), rollback=Rollback())
    assert "waitFor" not in settled(rollback, nodes=NODES, workload_answers=FIRING).status.waiting


def test_job_that_is_held_up_does_not_hold_up_a_newer_one():
    older = settled(a_job("a", wait_for=(ALERTS,), created=START - 60), nodes=NODES, workload_answers=FIRING)
    assert running(settled(a_job("a", name="cure"), older, nodes=NODES, workload_answers=FIRING)) == ["a"]


def passing(at):
    return dict.fromkeys(("uid-north", "uid-south"), WorkloadAnswer(START + at, START + at))


def pods(**more):
    return replace(ELSEWHERE, objects=replace(PODS, **more))


def query(text):
    return WaitCondition(name="other", query=text)


@pytest.mark.parametrize(
    ("first", "second", "is_shared"),
    [
        (ALERTS, query('count(ALERTS{severity="critical"}) > 0'), True),
        (query('sum by (job) (ceph{site="a"}) or x'), query('sum by (job) (backup{site="a"}) or y'), False),
        (pods(), pods(namespace="a"), True),
        (pods(namespace="b"), pods(namespace="a"), False),
        (*(pods(label_selector=LabelSelector(match_labels={"app": app})) for app in "ab"), False),
        (pods(), ALERTS, False),
    ],
)
def test_gate_that_opens_for_two_jobs_lets_one_node_go(first, second, is_shared):
    jobs = [a_job("a", wait_for=(first,)), a_job("b", name="south", wait_for=(second,), concurrency=5)]
    jobs = [settled(job, nodes=NODES) for job in jobs]
    plan = planned(*jobs, nodes=NODES, workload_answers=passing(0))
    assert [running(written(job, plan)) for job in jobs] == [["a"], [] if is_shared else ["b"]]


def test_other_jobs_node_is_followed_by_its_pause_and_a_new_answer():
    north = settled(a_job("a", wait_for=(ALERTS,), pause_seconds=10), nodes=NODES, workload_answers=passing(0))
    south = settled(a_job("b", name="south", wait_for=(ALERTS,)), north, nodes=NODES, workload_answers=passing(0))
    assert south.status.waiting == "b: a of job north is in progress"
    north = settled(north, nodes=NODES, node_reports={"a": success()}, at=5)
    assert running(settled(south, north, nodes=NODES, at=17, workload_answers=passing(12))) == []
    assert running(settled(south, north, nodes=NODES, at=17, workload_answers=passing(16))) == ["b"]


def test_node_of_a_job_without_gates_counts_only_within_the_selector():
    north = settled(a_job("a"), nodes=NODES)
    south = a_job("b", name="south", pause_seconds=10)
    of_policy = replace(south, metadata=replace(south.metadata, annotations={OWNER_SELECTOR: "{}"}))
    assert running(settled(south, north, nodes=NODES)) == ["b"]
    assert running(settled(of_policy, north, nodes=NODES)) == []
    assert running(settled(a_job("a", "b", name="south", pause_seconds=10), north, nodes=NODES)) == []
    assert running(settled(a_job("a"), settled(of_policy, nodes=NODES), nodes=NODES)) == ["a"]


@pytest.mark.parametrize("seed", range(5))
def test_storage_never_loses_two_nodes_and_all_jobs_end(seed):
    """The storage looks healthy until a node returns, and then needs time. The jobs have some nodes in common."""
    chance = random.Random(seed)
    nodes = {name: a_node(name) for name in "abcde"}
    jobs = [
        a_job(*chance.sample(list(nodes), 3), name=name, wait_for=(ALERTS,), pause_seconds=chance.choice((0, 7)))
        for name in "xyz"
    ]
    whole_at, answers = 0, {}
    for at in range(0, 900, 3):
        answers[chance.choice(jobs).metadata.uid] = WorkloadAnswer(
            START + at, START + at, "degraded" if at < whole_at else None
        )
        reports = {
            job.metadata.uid: {name: (success(),)} for job in jobs for name in running(job) if chance.random() < 0.3
        }
        whole_at = at + chance.randrange(30) if reports else whole_at
        plan = planned(*jobs, nodes=nodes, at=at, workload_answers=answers, reports=reports)
        jobs = [written(job, plan) for job in jobs]
        assert sum(len(running(job)) for job in jobs) + (at < whole_at) <= 1
    assert [job.status.successful for job in jobs] == [3, 3, 3]


@pytest.mark.parametrize(
    ("conditions", "problem"),
    [
        ((WaitCondition(name="a"),), "[0]: give either query, or objects and expr"),
        ((WaitCondition(name="a", objects=PODS),), "[0]: give either"),
        ((ALERTS, ALERTS), "[1].name"),
        ((WaitCondition(name="a", objects=ObjectSelection(api_version="v1", kind="Secret"), expr="true"),), "never"),
        ((WaitCondition(name="a", objects=ObjectSelection(api_version="../v1", kind="A"), expr="true"),), "apiVersion"),
    ],
)
def test_invalid_entries(conditions, problem):
    (message,) = job_rules.problems(NodeUpgradeJobSpec(version="v1.0.0", node_names=("a",), wait_for=conditions))
    assert message.startswith("spec.waitFor")
    assert problem in message


# ---- The controller -------------------------------------------------------------------------------------------------


def pod(name, on):
    return Raw(json.dumps({"metadata": {"name": name, "namespace": "shop"}, "on": on}).encode())


@pytest.fixture
def evaluated_here(monkeypatch):
    """Virtual time cannot wait for a child process. `test_expressions.py` has the same case with the real one."""

    async def evaluate(_expression, objects, nodes):
        places = [json.loads(bytes(item))["on"] for item in objects]
        return [Objection(places.index(node.name)) if node.name in places else None for node in nodes]

    monkeypatch.setattr(check, "evaluate", evaluate)


@pytest.mark.virtual_time
async def test_nodes_wait_uncordoned_and_share_one_query(environment):
    names = [f"edge-{number}" for number in range(30)]
    cluster = ControllerHarness(environment, *names)
    answers = [QueryResult('ALERTS{alertname="Backup"}')]
    queries = []
    async with cluster.run_controller():
        cluster.peers.answer(RunQuery, lambda request: queries.append(request) or answers[-1])
        cluster.connect(*names)
        cluster.apply(*names, concurrency=3, timeout_seconds=5, wait_for=(ALERTS,))
        await asyncio.sleep(95)
        assert 'the gate "alerts" is closed: the query returns ALERTS{alertname="Backup"}' in cluster.status().waiting
        assert (cluster.status().pending, len(queries)) == (30, 10)
        answers.append(Unreachable("Prometheus is away"))
        await asyncio.sleep(11)
        assert 'the gate "alerts" is closed: unknown, because Prometheus is away' in cluster.status().waiting
        assert not [write for write in cluster.store.writes if write.startswith("PatchNode")]
        answers.append(QueryResult(None))
        await asyncio.sleep(6)
        assert len(set(cluster.started())) == 3


@pytest.mark.virtual_time
@pytest.mark.usefixtures("evaluated_here")
async def test_nodes_that_are_held_up_do_not_hide_one_that_may_start(environment):
    names = [f"edge-{number:02}" for number in range(45)]
    cluster = ControllerHarness(environment, *names)
    async with cluster.run_controller():
        cluster.peers.answer(ListObjects, lambda _: Objects(tuple(pod(name, name) for name in names[:-1])))
        cluster.connect(*names)
        cluster.apply(*names, wait_for=(ELSEWHERE,))
        await asyncio.sleep(5)
        assert (
            'edge-00: the gate "batch" is closed: Pod shop/edge-00 does not meet its condition'
            in cluster.status().waiting
        )
        await asyncio.sleep(20)
        assert set(cluster.started()) == {"edge-44#1"}


@pytest.mark.virtual_time
@pytest.mark.parametrize(
    ("listed", "allow_empty", "waiting"),
    [
        (Objects(()), False, "it selects no Pod, and allowEmpty is false"),
        (Objects(()), True, None),
        (Rejected("Beehive may not list pods"), True, "unknown, because Beehive may not list pods"),
    ],
)
async def test_entry_without_objects(environment, listed, allow_empty, waiting):
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        cluster.peers.answer(ListObjects, lambda _: listed)
        cluster.connect("a")
        cluster.apply("a", wait_for=(WaitCondition(name="b", objects=PODS, expr="true", allow_empty=allow_empty),))
        await asyncio.sleep(3)
        assert bool(cluster.started()) == (waiting is None)
        assert waiting is None or waiting in cluster.status().waiting


@pytest.mark.virtual_time
@pytest.mark.parametrize("is_created_later", [False, True])
@pytest.mark.parametrize(
    ("report", "gate", "seconds"),
    [(success, ALERTS, 900), (a_report, ALERTS, 300 + 900), (None, ALERTS, 900), (a_report, query("backup"), 0)],
)
async def test_node_of_a_deleted_job_still_counts(environment, is_created_later, report, gate, seconds):
    cluster = ControllerHarness(environment, "a", "b")
    async with cluster.run_controller():
        cluster.peers.answer(RunQuery, lambda _: QueryResult(None))
        cluster.connect("a", "b")
        north = cluster.apply("a", wait_for=(ALERTS,), pause_seconds=900)
        await cluster.until(cluster.started, "the first start")
        began = environment.now()
        if report:
            await cluster.deliver("a", report(uid=north.metadata.uid))
        if report is success:
            cluster.report_node("a", north.spec.version)
        steps = [lambda: cluster.apply("b", name="south", wait_for=(gate,)), cluster.delete]
        for step in reversed(steps) if is_created_later else steps:
            await cluster.advance()
            step()
        while "b#1" not in cluster.started() and environment.now() < began + 2000:
            await cluster.advance()
        assert seconds <= environment.now() - began < seconds + 30


@pytest.mark.virtual_time
@pytest.mark.parametrize("has_leader", [False, True])
@pytest.mark.parametrize(("gates", "seconds"), [((ALERTS,), 300 + 900), (None, 0)])
async def test_node_of_a_deleted_job_counts_for_the_next_leader(environment, has_leader, gates, seconds):
    cluster = ControllerHarness(environment, "a", "b")
    async with cluster.run_controller():
        cluster.peers.answer(RunQuery, lambda _: QueryResult(None))
        cluster.connect("a", "b")
        north = cluster.apply("a", wait_for=gates, pause_seconds=900)
        await cluster.until(cluster.started, "the first start")
        began = environment.now()
        await cluster.deliver("a", a_report(uid=north.metadata.uid))
        await cluster.advance()
        if has_leader:
            cluster.delete()
            await cluster.advance()
    if not has_leader:
        cluster.delete_quietly(cluster.store.jobs["north"])
    async with cluster.run_controller():
        cluster.peers.answer(RunQuery, lambda _: QueryResult(None))
        cluster.apply("b", name="south", wait_for=(ALERTS,))
        while "b#1" not in cluster.started() and environment.now() < began + 2000:
            await cluster.advance()
        assert seconds <= environment.now() - began < seconds + 40
