"""Run etcdmanager's cycles one at a time against a real cluster, with a clock that the test controls."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from beehive.config import Duration
from beehive.environment import Environment
from modules.etcdmanager.change.one_change import Executor, Result
from modules.etcdmanager.config import Config
from modules.etcdmanager.decide.members import MemberState
from modules.etcdmanager.decide.next_change import Action
from modules.etcdmanager.probe.client import EtcdClient
from tests.support.servers.etcd import EtcdCluster, Identity, Member


def config(cluster: EtcdCluster, identity: Identity | None = None, **settings: Any) -> Config:
    """Return the settings for this cluster, with a probe timeout of one second."""
    who = identity or cluster.client
    given: dict[str, Any] = {
        "endpoints": tuple(member.client_url for member in cluster.members), "ca_file": str(who.ca),
        "cert_file": str(who.certificate), "key_file": str(who.key), "period": Duration(1),
        "probe_timeout": Duration(1), **settings,
    }  # fmt: skip
    return Config(**given)


class Watch:
    """An observer of the cluster. It assumes a Node `node-of-X` for each member name X in `named`."""

    def __init__(self, cluster: EtcdCluster, made: Config) -> None:
        self.cluster = cluster
        self.now = 1_800_000_000.0
        self.etcd = EtcdClient(made)
        self.actor = Executor(made, Environment(now=lambda: self.now), self.etcd)
        self.named = [f"server-{number}" for number in range(1, 6)]
        self.removals: frozenset[str] = frozenset()
        self.actions: list[tuple[Action, str]] = []
        """The membership changes so far, each with its outcome."""

    async def one_pass(self, seconds: float = 15) -> Result:
        """Advance the clock by `seconds` and run one cycle."""
        self.now += seconds
        look, evaluation, problems = await self.actor.probe_cluster(
            {f"node-of-{name}": name for name in self.named}, self.removals
        )
        result = await self.actor.act(look, evaluation, problems, lambda: True)
        if result.action and result.outcome:
            self.actions.append((result.action, result.outcome.kind))
        return result

    async def until(self, holds: Callable[[Result], object], seconds: float = 20) -> Result:
        """Run cycles until `holds` is true. The clock does not advance, so no timeout expires."""
        result: Result | None = None
        try:
            async with asyncio.timeout(seconds):
                while result is None or not holds(result):
                    await asyncio.sleep(0 if result is None else 0.1)
                    result = await self.one_pass(0)
                return result
        except TimeoutError:
            summary = result and (result.evaluation.states, result.observed.endpoint_problems, self.actions)
            raise AssertionError(f"it did not hold within {seconds:g} s; last: {summary}") from None


def state_of_node(result: Result, member: str) -> MemberState:
    """Return the state of this member's Node."""
    return result.evaluation.states[f"node-of-{member}"]


def reasons(result: Result, *members: str) -> list[str]:
    """Return the condition reasons of these members' Nodes."""
    return [state_of_node(result, member).reason for member in members]


def id_of(cluster: EtcdCluster, name: str) -> int:
    """Return a member's ID according to etcdctl."""
    lines = cluster.ctl("member", "list", through=cluster.leader()).splitlines()
    return int(next(line for line in lines if f", {name}," in line).split(",")[0], 16)


def follower(cluster: EtcdCluster) -> Member:
    """Return a voter that is not the leader."""
    leader = cluster.leader()
    return next(one for one in cluster.members if one is not leader)


@asynccontextmanager
async def watching(cluster: EtcdCluster, identity: Identity | None = None, **settings: Any) -> AsyncIterator[Watch]:
    """Yield an observer of the cluster's current members."""
    watch = Watch(cluster, config(cluster, identity, **settings))
    try:
        yield watch
    finally:
        await watch.etcd.close()
