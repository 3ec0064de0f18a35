"""For a job that names a registry, digests are looked up once, stored in the status and sent to every node."""

import asyncio

import pytest

from beehive.api.objects.meta import condition
from beehive.api.objects.nodeupgradejob import ImageDigests, RegistryAPI
from beehive.environment import Environment
from beehive.messages.images import Digests, DigestsResult, LookUpDigests, NoDigests
from beehive.messages.tasks import StartTask
from tests.support.taskmanager.controller import ControllerHarness

pytestmark = pytest.mark.virtual_time
PINS = ImageDigests(registry_api=RegistryAPI(host="r.io:5000", token="secret"))
FOUND = {"amd64": f"sha256:{'a' * 64}"}


def sentence(cluster: ControllerHarness) -> str:
    accepted = condition(cluster.status().conditions or (), "Accepted")
    return accepted.message if accepted else ""


async def test_one_lookup_and_nodes_get_only_the_digests(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.peers.answer(LookUpDigests, lambda _: Digests(FOUND))
        cluster.apply("a", "b", concurrency=2, image_digest_gatter=PINS, image="x.io/kubeedge/pack")
        await cluster.until(lambda: len(cluster.started()) == 2, "both are told")
        asked = cluster.peers.all_of(LookUpDigests)
        assert asked == [LookUpDigests(host="r.io:5000", token="secret", image="x.io/kubeedge/pack", version="v1.23.0")]
    assert cluster.status().digests == FOUND
    orders = [body for _, body in cluster.sent_to_nodes if isinstance(body, StartTask)]
    assert [one.spec.digests for one in orders] == [FOUND, FOUND]
    assert not any(secret in repr(orders) for secret in ("secret", "r.io"))


async def test_new_leader_keeps_the_stored_digests(environment: Environment) -> None:
    """The tag may have moved meanwhile, but all nodes of a job must get the same image."""
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.peers.answer(LookUpDigests, lambda _: Digests(FOUND))
        cluster.apply("a", "b", image_digest_gatter=PINS)
        await cluster.until(cluster.started, "the first is told")
    async with cluster.run_controller():
        cluster.peers.answer(LookUpDigests, lambda _: Digests({"amd64": f"sha256:{'b' * 64}"}))
        await cluster.until(lambda: len(cluster.started()) == 2, "it is told again")
        assert cluster.peers.all_of(LookUpDigests) == []
    assert [one.spec.digests for _, one in cluster.sent_to_nodes if isinstance(one, StartTask)] == [FOUND, FOUND]


async def test_permanent_lookup_error_fails_the_job(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.peers.answer(LookUpDigests, lambda _: NoDigests("registry r.io:5000 may not be asked"))
        cluster.apply("a", image_digest_gatter=PINS)
        await cluster.until(lambda: cluster.status().phase == "Failure", "it is refused", limit=5)
        await cluster.advance(30)
        assert len(cluster.peers.all_of(LookUpDigests)) == 1
        assert cluster.events() == ["Invalid"]
    assert sentence(cluster) == "spec.imageDigestGatter.registryAPI: registry r.io:5000 may not be asked"
    assert cluster.started() == []


async def test_transient_lookup_error_is_reported_and_retried(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    answers: list[DigestsResult] = [NoDigests("registry r.io did not answer", may_pass=True)] * 2
    async with cluster.run_controller():
        cluster.peers.answer(LookUpDigests, lambda _: answers.pop() if answers else Digests(FOUND))
        cluster.apply("a", image_digest_gatter=PINS)
        cluster.apply("b", name="south")
        await cluster.until(lambda: "DigestsAwaited" in cluster.events(), "it is said", limit=2)
        assert cluster.status().phase == ""
        await cluster.until(
            lambda: cluster.started() == ["b#1", "a#1"], "the others go on, and then it begins", limit=9
        )


async def test_job_fails_after_five_transient_errors(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.peers.answer(LookUpDigests, lambda _: NoDigests("registry r.io did not answer", may_pass=True))
        cluster.apply("a", image_digest_gatter=PINS)
        await cluster.until(lambda: cluster.status().phase == "Failure", "it gives up", limit=60)
        assert len(cluster.peers.all_of(LookUpDigests)) == 5
    assert sentence(cluster).endswith("registry r.io did not answer; gave up after 5 tries")


async def test_retry_starts_a_job_whose_lookup_failed(environment: Environment) -> None:
    """Such a job has no entries to retry, so it must start as if it were new."""
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.peers.answer(LookUpDigests, lambda _: NoDigests("registry r.io did not answer", may_pass=True))
        cluster.apply("a", image_digest_gatter=PINS)
        await cluster.until(lambda: cluster.status().phase == "Failure", "it gives up", limit=120)
        cluster.edit("north", retry=1)
        await cluster.until(lambda: cluster.status().observed_retry == 1, "it gives up again", limit=120)
        assert sentence(cluster).endswith("registry r.io did not answer; gave up after 5 tries")
        cluster.peers.answer(LookUpDigests, lambda _: Digests(FOUND))
        cluster.edit("north", retry=2)
        await cluster.until(lambda: cluster.started() == ["a#3"], "it begins", limit=5)
        assert (cluster.status().phase, cluster.status().digests) == ("InProgress", FOUND)
        assert sentence(cluster) == "1 node selected, 0 of them failed or skipped without being started"


async def test_deletion_stops_the_lookup(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.peers.answer(LookUpDigests, lambda _: NoDigests("registry r.io did not answer", may_pass=True))
        cluster.apply("a", image_digest_gatter=PINS)
        await cluster.advance(2)
        cluster.delete()
        await cluster.until(lambda: not cluster.store.jobs, "it is gone", limit=5)
        asked = len(cluster.peers.all_of(LookUpDigests))
        await cluster.advance(60)
        assert len(cluster.peers.all_of(LookUpDigests)) == asked


async def test_older_job_keeps_priority_during_its_lookup(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.peers.answer(LookUpDigests, lambda _: asyncio.sleep(5, Digests(FOUND)))
        cluster.apply("a", image_digest_gatter=PINS)
        await cluster.advance(1.5)
        cluster.apply("a", "b", name="south", version="v1.24.0")
        await cluster.advance(2)
        assert cluster.started() == ["b#1"], "the younger one has what the older does not want"
        await cluster.advance(10)
        assert (cluster.entry("a").phase, cluster.entry("a", "south").phase) == ("InProgress", "Pending")
