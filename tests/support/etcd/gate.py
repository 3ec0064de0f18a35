"""The quorum gate for a real cluster: from the probe, through the stored report, to the planner's decision."""

import asyncio
import contextlib
import time
from unittest import mock

import msgspec

from beehive.api.nodeupgradejob import NodeUpgradeJobSpec
from beehive.config import Duration
from beehive.errors import UnavailableError
from modules.etcdmanager.report import Report, ReportContext, report
from modules.etcdmanager.verdict import verdict
from modules.taskmanager.cloud.plan.etcd import objection
from tests.support.etcd.cycles import watching


class Gate:
    """An observer that keeps its connections open, and may change the membership."""

    def __init__(self, watch):
        self.watch = watch
        self.result = self.report = None

    async def closed(self):
        """Run a cycle, and return why each member's Node would wait, by member name."""
        self.watch.now = now = time.time()
        try:
            with mock.patch("modules.etcdmanager.inspection._RECONNECT_AFTER", 0):  # as if a period had passed
                result = self.result = await self.watch.one_pass(0)
        except UnavailableError as error:
            return dict.fromkeys(self.watch.named, error.reason)
        assert not self.watch.actions, "no finding may change the membership"
        made = report(result.observed, result.evaluation, ReportContext(now, "test"))
        self.report = msgspec.json.decode(msgspec.json.encode(made), type=Report)
        found, spec = verdict(self.report, {}), NodeUpgradeJobSpec(version="v1.0.0")
        waits = {name: objection(f"node-of-{name}", spec, found, now) for name in self.watch.named}
        return {name: wait.reason for name, wait in waits.items() if wait}

    async def opens(self):
        """Require that the gate opens for all within two default periods."""
        end = time.monotonic() + 30
        while closed := await self.closed():
            assert time.monotonic() < end, f"{closed}\n{self.result and self.result.observed.inspections}"
            await asyncio.sleep(0.3)

    def row(self, name):
        return next(one for one in self.report.members if one.member == name)


@contextlib.asynccontextmanager
async def open_gate(cluster, **settings):
    """Yield the gate of a `FaultyCluster`, with the default probe timeout, once it is open."""
    cluster.settle()
    async with watching(cluster, probe_timeout=Duration(2), promote_learners=False, **settings) as watch:
        watch.named = cluster.voters
        gate = Gate(watch)
        await gate.opens()
        yield gate
