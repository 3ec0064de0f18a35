"""The quorum gate for a real cluster: from the probe, through the stored report, to the planner's decision."""

import asyncio
import contextlib
import time
from unittest import mock

import msgspec
from aetcd import rpc

from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.config import Duration
from beehive.errors import UnavailableError
from modules.etcdmanager.decide.voter_checks import COUNTING
from modules.etcdmanager.probe import debugvars
from modules.etcdmanager.probe.channels import Channels
from modules.etcdmanager.publish.gate_input import verdict
from modules.etcdmanager.publish.report import KEY, Report, ReportContext, report
from modules.etcdmanager.publish.sharing import own_links
from modules.taskmanager.cloud.features.etcd.rules import objection
from tests.support.etcd.cycles import watching


@contextlib.contextmanager
def _disturbed(cluster):
    """Give a "slow" request no time, and have a "failing" one ask for something that the member does not have."""
    call, get = Channels.call, debugvars._get

    async def disturbed_call(channels, url, stub, method, request, seconds):
        how = cluster.disturbed.get((method, url))
        request = rpc.HashKVRequest(revision=2**60) if how == "failing" else request
        return await call(channels, url, stub, method, request, -1 if how == "slow" else seconds)

    async def disturbed_get(url, path, config, seconds):
        how = cluster.disturbed.get((path, config.local_endpoint or url))
        return await get(url, "/missing" if how == "failing" else path, config, 0 if how == "slow" else seconds)

    with mock.patch.object(Channels, "call", disturbed_call), mock.patch.object(debugvars, "_get", disturbed_get):
        yield


class Gate:
    """Observers that keep their connections open, and may change the membership. The first writes the report."""

    def __init__(self, watch, *others):
        self.watch, self._others = watch, others
        self.result = self.report = None
        self.stored = {}
        """The data of the ConfigMap."""

    async def _cycle(self, watch):
        watch.now = time.time()
        watch.actor.adopt(dict(self.stored))
        result = await watch.one_pass(0)
        self.stored |= {key: one or "" for key, one in own_links(result.observed, self.stored, watch.now, 15).items()}
        return result

    async def closed(self):
        """Run a cycle, and return why each member's Node would wait, by member name."""
        try:
            # New connections are made as if a period had passed.
            with mock.patch("modules.etcdmanager.probe.inspection._RECONNECT_AFTER", 0), _disturbed(self.watch.cluster):
                await asyncio.gather(*map(self._cycle, self._others))
                result = self.result = await self._cycle(self.watch)
        except UnavailableError as error:
            return dict.fromkeys(self.watch.named, error.reason)
        assert not self.watch.actions, "no finding may change the membership"
        now = self.watch.now
        made = report(result.observed, result.evaluation, ReportContext(now, "test"))
        self.stored[KEY] = msgspec.json.encode(made).decode()
        self.report = msgspec.json.decode(self.stored[KEY], type=Report)
        found, spec = verdict(self.report, {}), NodeUpgradeJobSpec(version="v1.0.0")
        waits = {name: objection(f"node-of-{name}", spec, found, now) for name in self.watch.named}
        return {name: wait.reason for name, wait in waits.items() if wait}

    async def opens(self):
        """Require that the gate opens for all within two default periods."""
        end = time.monotonic() + 30
        while closed := await self.closed():
            assert time.monotonic() < end, f"{closed}\n{self.result and self.result.observed.inspections}"
            await asyncio.sleep(0.3)

    async def wait_for_reason(self, why):
        """Wait until every Node waits for this reason."""
        end = time.monotonic() + 60
        while len(closed := await self.closed()) < len(self.watch.named) or why not in str(
            self.report and self.report.may_go_down
        ):
            assert time.monotonic() < end, closed
            await asyncio.sleep(0.3)

    async def counted(self):
        """Return what `closed` does, once the heartbeats have been counted."""
        end = time.monotonic() + 60
        while COUNTING in str(closed := await self.closed()):
            assert time.monotonic() < end, self.result.observed.inspections
            await asyncio.sleep(0.5)
        return closed

    def row(self, name):
        return next(one for one in self.report.members if one.member == name)


@contextlib.asynccontextmanager
async def observing(cluster, **settings):
    """Yield the gate of a `FaultyCluster`, with the default probe timeout."""
    settings |= {"probe_timeout": Duration(2), "promote_learners": False}
    async with contextlib.AsyncExitStack() as stack:
        watches = [await stack.enter_async_context(watching(cluster, **settings, **own)) for own in cluster.observers()]
        for watch in watches:
            watch.named = cluster.voters
        yield Gate(*watches)


@contextlib.asynccontextmanager
async def open_gate(cluster, **settings):
    """Yield that gate once it is open."""
    cluster.settle()
    async with observing(cluster, **settings) as gate:
        await gate.opens()
        yield gate
