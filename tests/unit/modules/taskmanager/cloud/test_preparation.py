"""A second preparation step, as a drain would be, runs after the cordon and delays the start."""

import pytest

from modules.taskmanager.cloud import reconciler
from modules.taskmanager.cloud.preparation import Preparations
from tests.support.fakes.jobs import success
from tests.support.taskmanager.controller import Cluster

pytestmark = pytest.mark.virtual_time


class Drain:
    def __init__(self, cluster):
        self.cluster, self.done, self.cordoned_at_start = cluster, False, {}

    def ensure(self, owners):
        for node in owners:
            self.cordoned_at_start.setdefault(node, self.cluster.is_cordoned(node))

    def is_ready(self, node, owner):
        return self.done

    def release(self, assigned):
        self.cordoned_at_start = {node: value for node, value in self.cordoned_at_start.items() if node in assigned}

    def delays(self):
        return {} if self.done else dict.fromkeys(self.cordoned_at_start, "a Pod cannot be evicted")

    def take_rejections(self):
        return {}


async def test_later_step_delays_the_start_and_is_released(environment, monkeypatch):
    cluster = Cluster(environment, "a")
    cluster.connect("a")
    drain = Drain(cluster)
    monkeypatch.setattr(reconciler, "Preparations", lambda steps, *rest: Preparations((*steps, drain), *rest))
    async with cluster.planner():
        cluster.apply("a", timeout_seconds=20)
        await cluster.rest(5)
        assert drain.cordoned_at_start == {"a": True}
        await cluster.rest(60)
        assert (cluster.started(), cluster.entry("a").phase) == ([], "InProgress"), "the timeout has not begun"
        assert cluster.status().waiting == "a: a Pod cannot be evicted"
        drain.done = True
        await cluster.until(cluster.started, "the node is started", limit=30)
        await cluster.say("a", success(uid="uid-of-north"))
        await cluster.until(lambda: not cluster.is_cordoned("a"), "the node is uncordoned", limit=10)
        assert drain.cordoned_at_start == {}
