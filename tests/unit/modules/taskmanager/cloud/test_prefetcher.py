"""`spec.prefetch` in the controller. The test plays the nodes."""

import pytest
from msgspec.structs import replace

from beehive.api.objects.noderollout import PREFETCH_LABEL, UID_LABEL
from beehive.api.objects.nodeupgradejob import Prefetch, Rollback, Window
from beehive.environment import rfc3339
from beehive.messages.kubernetes import JobChanged
from beehive.messages.tasks import PrefetchReport, PrefetchTask
from modules.taskmanager.cloud.features.prefetch.prefetcher import RESEND_SECONDS
from tests.support.fakes.jobs import NEW, phases
from tests.support.taskmanager.controller import ControllerHarness

pytestmark = pytest.mark.virtual_time
ONE, TWO = Prefetch(concurrency=1), Prefetch(concurrency=2)


@pytest.fixture
async def cluster(environment):
    made = ControllerHarness(environment, *"abcd")
    made.connect(*"abcd")
    return made


async def asked(cluster, seconds=5):
    """Return the nodes that were told to prefetch since the last call, and with a minus those told to stop."""
    await cluster.advance(seconds)
    cluster.collect_sent()
    tasks = [(node, body) for node, body in cluster.sent_to_nodes if isinstance(body, PrefetchTask)]
    cluster.sent_to_nodes[:] = [one for one in cluster.sent_to_nodes if one not in tasks]
    return [node if body.spec else f"-{node}" for node, body in tasks]


async def report(cluster, node, result="Done", reason="", job="north"):
    uid = cluster.store.jobs[job].metadata.uid
    await cluster.deliver(node, PrefetchReport(job=job, uid=uid, result=result, reason=reason))


def label(cluster, name, labels):
    job = cluster.store.jobs[name]
    cluster.store.jobs[name] = replace(job, metadata=replace(job.metadata, labels=labels))
    cluster.peers.publish(JobChanged(job=cluster.store.jobs[name]))


@pytest.mark.parametrize("held_by", ["suspend", "window"])
async def test_nodes_prefetch_within_the_limit_while_none_may_start(cluster, environment, held_by):
    start, end = (rfc3339(environment.now() + seconds)[11:16] for seconds in (7200, 7800))
    spec = {"suspend": True} if held_by == "suspend" else {"windows": (Window(start=start, end=end),)}
    async with cluster.run_controller():
        cluster.apply(*"abc", prefetch=TWO, **spec)
        assert await asked(cluster) == ["a", "b"]
        await report(cluster, "b")
        assert await asked(cluster) == ["c"]
        assert (cluster.status().prefetched, cluster.entry("b").prefetch) == (1, "Done")
        await report(cluster, "a")
        await report(cluster, "c")
        assert await asked(cluster, 600) == []
        assert (cluster.status().prefetched, cluster.status().pending) == (3, 3)
        assert not cluster.started()
        assert not any(map(cluster.holds_annotation, "abc"))


async def test_node_starts_only_once_it_has_the_image(cluster):
    async with cluster.run_controller():
        cluster.apply(*"ab", prefetch=TWO)
        assert await asked(cluster) == ["a", "b"]
        assert (cluster.started(), cluster.status().waiting) == ([], "a, b: the image is being prefetched")
        await report(cluster, "b")
        await cluster.advance()
        assert (cluster.started(), cluster.is_cordoned("a"), cluster.status().prefetched) == (["b#1"], False, 1)


async def test_failed_prefetch_is_shown_is_retried_with_backoff_and_costs_no_budget(cluster):
    async with cluster.run_controller():
        cluster.apply("a", prefetch=ONE, suspend=True, failure_tolerate="0")
        for backoff in (60, 240):
            assert await asked(cluster, 10) == ["a"]
            await report(cluster, "a", "Failed", "the disk\nis full")
            assert await asked(cluster, backoff - 5) == []
        assert cluster.status().waiting.endswith("a: prefetch failed: the disk is full")
        assert (cluster.status().failed, cluster.entry("a").prefetch) == (0, "Failed")
        assert await asked(cluster, 10) == ["a"]
        await report(cluster, "a")
        await cluster.advance()
        assert (cluster.entry("a").prefetch, cluster.entry("a").reason) == ("Done", "")


async def test_node_whose_prefetch_failed_starts_in_its_turn(cluster):
    async with cluster.run_controller():
        cluster.apply("a", prefetch=ONE)
        await asked(cluster)
        await report(cluster, "a", "Failed", "no such image")
        assert await asked(cluster, 100) == []
        assert (cluster.started(), cluster.status().prefetched) == (["a#1"], 0)


async def test_kubeedges_edgecore_is_upgraded_without_a_prefetch(cluster):
    cluster.connect("a", legacy=True)
    async with cluster.run_controller():
        cluster.apply("a", prefetch=ONE)
        assert (await asked(cluster), cluster.started()) == ([], ["a#1"])


async def test_rollback_prefetches_nothing(cluster):
    async with cluster.run_controller():
        cluster.apply("a", prefetch=ONE, rollback=Rollback())
        assert (await asked(cluster), cluster.started(), cluster.status().prefetched) == ([], ["a#1"], None)


async def test_disconnected_node_gives_up_its_slot_and_is_asked_again(cluster):
    async with cluster.run_controller():
        cluster.apply(*"ab", prefetch=ONE, suspend=True)
        assert await asked(cluster) == ["a"]
        cluster.disconnect("a")
        assert await asked(cluster) == ["b"]
        cluster.connect("a", "b")
        assert await asked(cluster) == ["b"]
        await report(cluster, "a", "")
        assert await asked(cluster) == ["-a"]
        await report(cluster, "b")
        assert await asked(cluster) == ["a"]


async def test_slow_node_keeps_its_slot_and_a_silent_one_loses_it(cluster):
    async with cluster.run_controller():
        cluster.apply(*"ab", prefetch=ONE, suspend=True)
        assert await asked(cluster) == ["a"]
        for _ in range(20):
            await report(cluster, "a", "")
            assert await asked(cluster, RESEND_SECONDS - 5) == []
        assert await asked(cluster, 5.5 * RESEND_SECONDS) == [*"aaaaa", "b"]
        assert cluster.entry("a").reason == "prefetch failed: the node did not respond to 5 requests"


@pytest.mark.parametrize("end", ["abort", "delete"])
async def test_downloads_stop_with_their_job(cluster, end):
    async with cluster.run_controller():
        cluster.apply(*"abc", prefetch=TWO)
        await asked(cluster)
        cluster.edit("north", abort=True) if end == "abort" else cluster.delete()
        assert await asked(cluster, 600) == ["-a", "-b"]


async def test_new_leader_asks_only_the_remaining_nodes(cluster):
    async with cluster.run_controller():
        cluster.apply(*"abc", prefetch=ONE, suspend=True)
        await asked(cluster)
        await report(cluster, "a")
        assert await asked(cluster) == ["b"]
    async with cluster.run_controller():
        assert await asked(cluster) == ["b"]
        await report(cluster, "c")  # It was not asked, so its report does not count.
        await cluster.advance()
        assert cluster.status().prefetched == 1


async def test_node_in_progress_for_another_job_does_not_prefetch(cluster):
    async with cluster.run_controller():
        cluster.apply(*"ab", prefetch=ONE, suspend=True, version="v1.24.0")
        assert await asked(cluster) == ["a"]
        cluster.apply("a", name="urgent", version=NEW)
        assert (await asked(cluster), cluster.started()) == (["-a", "b"], ["a#1"])


async def test_jobs_of_one_rollout_share_the_limit(cluster):
    async with cluster.run_controller():
        for name, node in (("north", "a"), ("south", "b"), ("alone", "c")):
            cluster.apply(node, name=name, prefetch=ONE, suspend=True)
            label(cluster, name, {} if name == "alone" else {UID_LABEL: "one"})
        first, other = sorted(await asked(cluster))
        assert other == "c"
        await report(cluster, first, job={"a": "north", "b": "south"}[first])
        assert await asked(cluster) == list({"a", "b"} - {first})


async def test_prefetch_job_of_a_rollout_starts_no_node_even_if_it_is_resumed(cluster):
    async with cluster.run_controller():
        cluster.apply("a", prefetch=ONE, suspend=True)
        label(cluster, "north", {PREFETCH_LABEL: "rest"})
        await asked(cluster)
        await report(cluster, "a")
        cluster.edit("north", suspend=False)
        await cluster.advance(60)
        assert (phases(cluster.status()), cluster.status().prefetched) == ({"a": "Pending"}, 1)
