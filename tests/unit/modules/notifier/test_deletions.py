"""The deletion of a job or of its owner hides nothing that needs a person."""

import asyncio

import pytest
from msgspec.structs import replace

from beehive.api.nodes.last_change import LAST_CHANGE
from beehive.api.objects.noderollout import UID_LABEL
from beehive.api.objects.nodeupgradejob import Rehearse
from beehive.messages.kubernetes import JobEnded
from modules.taskmanager.cloud.features.cordon.rules import _record
from tests.support.fakes.jobs import an_entry
from tests.support.notifier.harness import NotifierHarness, in_virtual_time
from tests.support.samples.attention import DAY, HOUR, MINUTE, OFF, ended, host, job, reboot, rollout, topics

FAILED = ended("Failure", "CheckFailed")


def owned(work, uid):
    return replace(work, metadata=replace(work.metadata, name="job", labels={UID_LABEL: uid}))


@pytest.mark.parametrize("is_listed", [True, False])
def test_failure_of_an_expired_job_reaches_a_receiver_that_was_down(tmp_path, is_listed):
    cluster = NotifierHarness(tmp_path, urls=("dead", "chat"))
    work = ended("Failure", "CheckFailed", ttl_seconds_after_finished=0)
    cluster.nodes, cluster.jobs = [host()], [work] if is_listed else []

    async def scenario():
        async with cluster.leader() as peers:
            peers.publish(JobEnded(job=work))
            cluster.jobs = []
            await asyncio.sleep(HOUR)
            cluster.dead.clear()
            await asyncio.sleep(HOUR)

    in_virtual_time(scenario)
    assert cluster.received["dead"] == ["Job north has failed"]
    assert cluster.titles.count("Job north has failed") == 1


@pytest.mark.parametrize("is_listed", [True, False])
@pytest.mark.parametrize("result", [("Skipped", "Rehearsed"), ("Failure", "CheckFailed")])
def test_rehearsal_causes_no_message_even_after_its_deletion(tmp_path, result, is_listed):
    cluster = NotifierHarness(tmp_path)
    work = ended(*result, ttl_seconds_after_finished=3600, rehearse=Rehearse())
    cluster.nodes, cluster.jobs = [host()], [work] if is_listed else []

    async def scenario():
        async with cluster.leader() as peers:
            peers.publish(JobEnded(job=work))
            await asyncio.sleep(HOUR)
            cluster.jobs = []
            await asyncio.sleep(HOUR)

    in_virtual_time(scenario)
    assert cluster.titles == []


@pytest.mark.parametrize("work", [ended("Successful"), reboot("Successful")], ids=["upgrade", "reboot"])
@pytest.mark.parametrize(
    ("node", "wait", "is_lost"),
    [
        (host(left=MINUTE), HOUR, True),
        (host(health=OFF, left=MINUTE), HOUR, False),
        (host(health=OFF, left=MINUTE), DAY + HOUR, True),
        (host(), HOUR, False),
    ],
)
def test_host_is_watched_by_a_leader_that_never_saw_its_job(tmp_path, work, node, wait, is_lost):
    cluster = NotifierHarness(tmp_path)
    (record,) = _record(node, work, work.status.node_status[0])
    annotations = node.metadata.annotations | {LAST_CHANGE: record.value}
    cluster.nodes = [replace(node, metadata=replace(node.metadata, annotations=annotations))]

    async def scenario():
        async with cluster.leader():
            await asyncio.sleep(wait)

    in_virtual_time(scenario)
    assert cluster.titles == ["Host a has not returned"] * is_lost


@pytest.mark.parametrize(
    ("work", "topic"),
    [
        (FAILED, "Failed"),
        (job(), "Standstill"),
        (job(an_entry(reason_code="WaitingConfirmation")), "AwaitingConfirmation"),
    ],
)
def test_job_without_its_owner_is_judged_itself(work, topic):
    assert f"job {topic}" in topics(HOUR, owned(work, "gone"), rollout())
    assert f"job {topic}" not in topics(HOUR, owned(work, "north"), rollout())


@pytest.mark.parametrize(
    ("lifetime", "is_loading", "is_told"), [(40, False, False), (300, True, False), (300, False, True)]
)
def test_garbage_collection_and_slow_list_make_no_orphan(tmp_path, lifetime, is_loading, is_told):
    cluster = NotifierHarness(tmp_path)
    cluster.nodes, cluster.is_loading = [host()], is_loading

    async def scenario():
        async with cluster.leader():
            for cluster.jobs in ([owned(FAILED, "gone")], []):
                await asyncio.sleep(lifetime)

    in_virtual_time(scenario)
    assert ("Job job has failed" in cluster.titles) == is_told
