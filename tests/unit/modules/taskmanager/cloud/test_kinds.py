"""The controller with ImagePrePullJobs and ConfigUpdateJobs, alone and beside upgrades."""

import pytest
from msgspec.structs import replace

from beehive.api.nodes.inventory import INVENTORY, Inventory, TargetInfo, encoded
from beehive.api.nodes.node import ETCD_LABEL
from beehive.api.objects.kind_specs import PULL, ConfigUpdate
from beehive.api.objects.kinds import CONFIG_UPDATES, PULLS, REBOOTS, decode_spec, kind_of, nest_spec
from beehive.api.objects.nodeupgradejob import DisruptionBudget, ImageResult, NodeUpgradeJob
from beehive.api.validation.size import MAX_OBJECT_SIZE, json_size
from beehive.messages.kubernetes import GetLeaseRenewal, OtherJobChanged, RecordEvent
from beehive.messages.tasks import RollBackTask, StartTask
from modules.taskmanager.cloud.plan import plan
from tests.support.fakes.jobs import (
    AGENT,
    OLD_AGENT,
    START,
    a_job,
    a_node,
    a_report,
    fleet,
    nodes,
    phases,
    result,
    success,
)
from tests.support.taskmanager.controller import ControllerHarness
from tests.support.taskmanager.planning import updates_of

IMAGES = ["nginx:1.27", "registry.example/app@sha256:" + "a" * 64]
FIELDS = {"modules.edgeHub.heartbeat": "30"}


def pull(*names, **fields):
    return decode_spec(PULLS, nest_spec(PULLS, {"images": IMAGES, "nodeNames": names, **fields}))


def update(*names, **fields):
    return decode_spec(CONFIG_UPDATES, {"updateFields": FIELDS, "nodeNames": names, **fields})


def apply(cluster, spec):
    cluster.peers.publish(OtherJobChanged(job=cluster.store.add_job("north", spec)))


def sent_of_type(cluster, kind):
    cluster.collect_sent()
    return [body for _, body in cluster.sent_to_nodes if isinstance(body, kind)]


def updated(**more):
    return success(uid="uid-of-north", from_version="", to_version="", **more)


@pytest.mark.virtual_time
async def test_pull_leaves_the_node_schedulable_and_keeps_each_images_result(environment):
    cluster = ControllerHarness(environment, "a", "b", "old")
    cluster.connect("a", "b")
    cluster.connect("old", agent=OLD_AGENT)
    async with cluster.run_controller():
        apply(cluster, pull("a", "b", "old", concurrency=3, failureTolerate="1"))
        await cluster.until(lambda: cluster.started() == ["a#1", "b#1"], "the starts")
        assert not cluster.is_cordoned("a")
        task = sent_of_type(cluster, StartTask)[0].spec
        assert (task.work.images, task.version, task.check_items) == (tuple(IMAGES), "", ("disk",))
        good = tuple(ImageResult(image=name, status="True") for name in IMAGES)
        bad = (good[0], ImageResult(image=IMAGES[1], status="False", reason="not\nfound"), ImageResult(image="other"))
        flow = (result("Check"), result(PULL))
        await cluster.deliver("a", a_report(3, uid="uid-of-north", final=True, results=flow, images=good))
        await cluster.deliver("b", a_report(3, uid="uid-of-north", final=True, code="PullFailed", images=bad))
        await cluster.until(lambda: cluster.status().phase == "Completed", "the end")
        await cluster.advance()
        assert phases(cluster.status()) == {"a": "Successful", "b": "Failure/PullFailed", "old": "Skipped/AgentTooOld"}
        assert (cluster.entry("a").image_status, cluster.entry("a").action_flow) == (good, flow)
        assert [(one.image, one.reason) for one in cluster.entry("b").image_status] == [
            (IMAGES[0], ""),
            (IMAGES[1], "not found"),
        ]
        assert (cluster.history("a"), cluster.holds_annotation("a")) == ("", False)
        assert cluster.events("ImagePrePullJob") == ["Started", "NodesPulled", "NodeFailed", "Completed"]
        assert sorted(cluster.events("Node")) == ["PullFailed", "PullSkipped", "PullStarted", "PullStarted", "Pulled"]
        started = [one.note for one in cluster.peers.all_of(RecordEvent) if one.reason == "PullStarted"]
        assert all(f": pull {IMAGES[0]}" in message for message in started), started
        assert cluster.store.jobs["north"].metadata.finalizers == ()


@pytest.mark.virtual_time
async def test_update_succeeds_only_once_the_nodes_lease_is_renewed(environment):
    cluster, renewal = ControllerHarness(environment, "a"), ["version 1"]
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.peers.answer(GetLeaseRenewal, lambda _: renewal[0])
        apply(cluster, update("a"))
        await cluster.until(cluster.started, "the start")
        assert cluster.is_cordoned("a")
        assert cluster.store.jobs["north"].metadata.finalizers == ("kubeedge.io/configupdatejob-controller",)
        await cluster.deliver("a", updated(changes=("modules.edgeHub.heartbeat: 15 -> 30",)))
        await cluster.advance(60)
        assert cluster.status().waiting == "a: verifying: the Node's Lease has not been renewed"
        renewal[0] = "version 2"
        await cluster.until(lambda: cluster.status().phase == "Completed" and not cluster.is_cordoned("a"), "the end")
        entry = cluster.entry("a")
        assert [one.action for one in entry.action_flow] == ["Check", "BackUp", "Update"]
        assert (entry.phase, entry.changes) == ("Successful", ("modules.edgeHub.heartbeat: 15 -> 30",))
        assert (cluster.history("a"), entry.historic_version) == ("", "")


@pytest.mark.virtual_time
async def test_update_whose_kubelet_stays_silent_is_rolled_back_although_the_node_is_ready(environment):
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.peers.answer(GetLeaseRenewal, lambda _: "version 1")
        apply(cluster, update("a", "b", verify={"timeoutSeconds": 30}))
        await cluster.until(cluster.started, "the start")
        await cluster.deliver("a", updated())
        await cluster.until(lambda: sent_of_type(cluster, RollBackTask), "the rollback")
        assert sent_of_type(cluster, RollBackTask)[0].spec.work == ConfigUpdate(update_fields=FIELDS)
        assert cluster.started() == ["a#1"]


@pytest.mark.virtual_time
async def test_agent_that_was_downgraded_in_mid_task_is_not_sent_the_task(environment):
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        apply(cluster, update("a", rollback={"job": "earlier"}))
        await cluster.until(cluster.started, "the start")
        assert sent_of_type(cluster, StartTask)[0].spec.work.restores == "earlier"
        cluster.connect("a", agent=OLD_AGENT)
        await cluster.advance()
        assert cluster.started() == ["a#1"]


def job_with(spec, name, created):
    job = a_job(name=name, created=created)
    return NodeUpgradeJob(metadata=job.metadata, spec=spec, kind=kind_of(spec).name)


def settled(jobs, known, **updates):
    """Plan until nothing changes, and return each job's phases."""
    by_uid = {job.metadata.uid: job for job in jobs}
    online = fleet(*known)
    while statuses := plan(by_uid, known, online, updates_of(**updates), START).statuses:
        by_uid |= {uid: replace(by_uid[uid], status=status) for uid, status in statuses.items()}
    return [job.status for job in by_uid.values()]


def test_one_task_runs_per_node_across_kinds():
    jobs = a_job("a", created=START - 2), job_with(update("a"), "config", START - 1), job_with(pull("a"), "pull", START)
    assert [phases(one)["a"] for one in settled(jobs, nodes("a"))] == ["InProgress", "Pending", "Pending"]


def test_pull_and_upgrade_do_not_wait_for_each_others_pending_nodes():
    known = nodes("a", "b", "c", "d")
    older_pull = job_with(pull("a", "b"), "pull", START - 1), a_job("b")
    older_upgrade = a_job("c", "d", created=START - 1), job_with(pull("d"), "pull", START)
    assert phases(settled(older_pull, known)[1]) == {"b": "InProgress"}
    assert phases(settled(older_upgrade, known)[1]) == {"d": "InProgress"}


def test_pull_uses_no_disruption_budget_and_no_etcd_slot():
    known = {name: a_node(name, labels={ETCD_LABEL: "true"}) for name in ("a", "b", "c")}
    upgrade = a_job("c", disruption_budget=DisruptionBudget(), allow_quorum_loss=True)
    pulled, upgraded = settled((job_with(pull("a", "b", concurrency=2), "pull", START - 1), upgrade), known)
    assert (pulled.in_progress, upgraded.in_progress) == (2, 1)


def test_update_waits_for_etcd_like_an_upgrade():
    known = {name: a_node(name, labels={ETCD_LABEL: "true"}) for name in ("a", "b")}
    (status,) = settled([job_with(update("a", "b", concurrency=2, allowQuorumLoss=True), "config", START)], known)
    assert phases(status) == {"a": "InProgress", "b": "Pending"}


def test_status_of_the_largest_pull_fits_into_the_object():
    images = [f"registry.example/{'x' * 200}:{index}" for index in range(64)]
    known = nodes(*(f"edge-{index}" for index in range(400)))
    job = job_with(pull(*known, images=images, concurrency=400, failureTolerate="1"), "north", START)
    (status,) = settled([job], known)
    failed = tuple(ImageResult(image=name, status="False", reason="why " * 60) for name in images)
    reports = {"uid-north": dict.fromkeys(known, (a_report(3, final=True, code="PullFailed", images=failed),))}
    (status,) = settled([replace(job, status=status)], known, reports=reports)
    assert json_size(replace(job, status=status)) < MAX_OBJECT_SIZE
    assert all(one.image_status and one.reason_code == "PullFailed" for one in status.node_status)


def inventory(**fields):
    return {INVENTORY: encoded(Inventory(agent_version=AGENT, **fields))}


def test_reboot_is_for_the_hosts_that_allow_it_and_the_inventory_does_not_decide_if_it_is_needed():
    hosts = {"a": (True, True), "done": (True, False), "closed": (False, True)}
    known = {
        name: a_node(name, edge=False, annotations=inventory(allows_reboot=allows, reboot_pending=pending))
        for name, (allows, pending) in hosts.items()
    }
    spec = decode_spec(REBOOTS, {"labelSelector": {}, "ifRequired": True, "concurrency": 3})
    assert phases(settled([job_with(spec, "north", START)], known)[0]) == {
        "a": "InProgress",
        "closed": "Skipped/RebootNotAllowed",
        "done": "InProgress",
    }


def test_upgrade_of_the_agent_that_may_reboot_waits_for_etcd():
    def known(reboots):
        annotations = inventory(targets=(TargetInfo(name="beehive", agent=True, reboots=reboots),))
        return {name: a_node(name, labels={ETCD_LABEL: "true"}, annotations=annotations) for name in ("a", "b")}

    job = a_job("a", "b", target="beehive", concurrency=2, allow_quorum_loss=True)
    assert [settled([job], known(reboots))[0].in_progress for reboots in (False, True)] == [2, 1]


@pytest.mark.virtual_time
async def test_rebooting_node_keeps_its_slot_up_to_its_limit_and_then_stops_the_rest(environment):
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        for name in ("a", "b"):
            cluster.change_node(name, annotations=inventory(allows_reboot=True))
        apply(cluster, decode_spec(REBOOTS, {"nodeNames": ["a", "b"], "timeoutSeconds": 10}))
        await cluster.until(cluster.started, "the start")
        await cluster.deliver("a", a_report(2, uid="uid-of-north", results=(result("Check"),), wait_seconds=100.0))
        cluster.disconnect("a")
        await cluster.advance(105)
        assert (cluster.status().waiting, cluster.is_cordoned("a")) == ("a: rebooting", True)
        await cluster.advance(10)
        assert phases(cluster.status()) == {"a": "Unknown/TimedOut", "b": "Skipped/BudgetExceeded"}
        assert cluster.entry("a").reason == "The node task has timed out: no report for 110 s"


@pytest.mark.virtual_time
async def test_deferred_node_gives_up_its_slot_and_cordon_and_is_asked_again(environment):
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.apply("a", "b", failure_tolerate="0")
        await cluster.until(cluster.started, "the start")
        later = a_report(4, uid="uid-of-north", action="", code="Busy", reason="arm is moving", wait_seconds=120.0)
        await cluster.deliver("a", later)
        await cluster.advance()
        assert (cluster.started(), cluster.is_cordoned("a")) == (["a#1", "b#1"], False)
        assert (cluster.entry("a").reason_code, cluster.entry("a").reason) == ("Deferred", "arm is moving")
        await cluster.deliver("b", success(uid="uid-of-north"))
        await cluster.advance(100)
        assert cluster.status().waiting == "a: arm is moving"
        await cluster.until(lambda: cluster.started() == ["a#1", "b#1", "a#1"], "the second start", 30)
