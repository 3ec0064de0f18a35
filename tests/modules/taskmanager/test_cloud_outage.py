"""The API server is away, slow or refuses for a while, with the times that are shipped: afterwards all goes on."""

from typing import Any

import pytest

from beehive.messages.objects import PatchJobStatus, PatchNode
from beehive.world import World
from modules.informer.answers import Reply, refusal
from modules.taskmanager.config import CloudConfig
from tests.fakes.jobs import success
from tests.modules.taskmanager.cluster import Cluster, Write, away

pytestmark = pytest.mark.virtual_time
MINE: dict[str, Any] = {"uid": "uid-of-north"}
SHIPPED = CloudConfig()
BACK = 15.0
"""Seconds after which what waited stands."""
WEBHOOK = Reply(400, b'{"message":"admission webhook freeze denied the request"}')
POLICY = Reply(422, b'{"reason":"Invalid","details":{"causes":[{"message":"ValidatingAdmissionPolicy denied it"}]}}')


def connected(world: World, *nodes: str) -> Cluster:
    cluster = Cluster(world, *nodes)
    cluster.connect(*nodes)
    return cluster


@pytest.mark.parametrize("reply", [WEBHOOK, POLICY, Reply(404, b"404 page not found")])
async def test_word_is_stored_when_a_refusal_has_passed(world: World, reply: Reply) -> None:
    cluster = connected(world, "a")
    async with cluster.planner(SHIPPED):
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
        cluster.tampers = lambda _: refusal(reply)
        await cluster.say("a", success(**MINE))
        await cluster.rest(10)
        assert (cluster.seen(), cluster.cancelled()) == ([], [])
        cluster.tampers = None
        await cluster.until(cluster.seen, "it stands", limit=BACK)
        assert cluster.entry("a").phase == "Successful"


@pytest.mark.parametrize("outage", [302, 312, 322])
@pytest.mark.parametrize("kind", [PatchJobStatus, PatchNode])
async def test_back_within_seconds(world: World, kind: type[Write], outage: float) -> None:
    cluster = connected(world, "a")
    async with cluster.planner(SHIPPED):
        cluster.apply("a")
        await cluster.rest()
        cluster.tampers = lambda request: away(request) if isinstance(request, kind) else None
        await cluster.say("a", success(**MINE))
        await cluster.rest(outage)
        cluster.tampers = None
        await cluster.until(lambda: cluster.seen() and not cluster.is_cordoned("a"), "all stands", limit=BACK)
