"""Every assigned node is eventually started, whatever the API server does meanwhile.

Two jobs compete for the same hosts, which are also upgraded by hand at random. For a minute, writes are lost or get no
response, and sessions drop. Hosts are fast and no deadline is near, so both jobs should end soon afterwards. A node
that was assigned but never started would delay its job for an hour.
"""

import asyncio
import random

import msgspec
import pytest

from beehive.environment import Environment
from beehive.messages.tasks import CancelTask, ReportAck, StartTask, TaskReport
from tests.support.fakes.jobs import a_report, success
from tests.support.taskmanager.controller import ControllerHarness, Write, unreachable

pytestmark = pytest.mark.virtual_time
NODES = ("a", "b", "c")
VERSIONS = {"north": "v1.23.0", "south": "v1.24.0"}
Key = tuple[str, int]


class Host:
    """A fake host that runs one attempt at a time, each only once. It reports Busy meanwhile, and free afterwards."""

    def __init__(self, cluster: ControllerHarness, node: str, dice: random.Random) -> None:
        self.cluster, self.node, self.dice = cluster, node, dice
        self.runs: list[Key] = []
        self._ends_at = 0.0
        self._by_hand = False
        self._revision = 0
        """The last revision reported before the current attempt began."""
        self._reports: dict[Key, TaskReport] = {}
        """The last report of each attempt."""
        self._unseen: set[Key] = set()

    async def live(self) -> None:
        """Simulate one second: advance the current work and resend unacknowledged reports."""
        now = self.cluster.environment.now()
        if self._ends_at and now >= self._ends_at:
            self._ends_at = 0.0
            if not self._by_hand:
                uid, attempt = self.runs[-1]
                name = uid.removeprefix("uid-of-")
                report = success(self._revision + 4, job=name, uid=uid, attempt=attempt, to_version=VERSIONS[name])
                self._queue_report(report)
            for report in [report for report in self._reports.values() if report.code == "Busy"]:
                self._queue_report(msgspec.structs.replace(report, revision=report.revision + 1, code=""))
        elif not self._ends_at and self.dice.random() < 0.1:
            self._by_hand, self._ends_at = True, now + self.dice.choice([0.5, 2])
        if self.node in self.cluster.sessions:
            for key in sorted(self._unseen):
                await self.cluster.deliver(self.node, self._reports[key])

    def hear(self, order: object) -> None:
        if isinstance(order, StartTask):
            self._start(order, (order.uid, order.attempt))
        elif isinstance(order, ReportAck):
            report = self._reports.get((order.uid, order.attempt))
            if report and order.revision >= report.revision:
                self._unseen.discard((order.uid, order.attempt))

    def _start(self, order: StartTask, key: Key) -> None:
        former = self._reports.get(key)
        revision = former.revision if former else 0
        if key in self.runs:
            self._unseen |= {key} & set(self._reports)
        elif self._ends_at:
            self._queue_report(
                a_report(revision + 1, job=order.job, uid=key[0], attempt=key[1], action="", code="Busy")
            )
        else:
            self._by_hand, self._revision = False, revision
            self.runs.append(key)
            self._reports.pop(key, None)
            self._unseen.discard(key)
            self._ends_at = self.cluster.environment.now() + self.dice.choice([0.5, 3, 12])

    def _queue_report(self, report: TaskReport) -> None:
        self._reports[report.uid, report.attempt] = report
        self._unseen.add((report.uid, report.attempt))


class Play:
    """A randomised scenario with a cluster and its hosts."""

    def __init__(self, environment: Environment, seed: int) -> None:
        self.dice = random.Random(seed)
        self.cluster = ControllerHarness(environment, *NODES)
        self.cluster.connect(*NODES)
        self.hosts = {node: Host(self.cluster, node, self.dice) for node in NODES}
        self._read = 0

    def intercept(self, request: Write) -> object:
        """Let half of the writes succeed, drop a quarter, and apply a quarter without a response."""
        fate = self.dice.choice(["answered", "answered", "refused", "unanswered"])
        if fate == "unanswered":
            self.cluster.commit(request)
        return None if fate == "answered" else unreachable(request)

    def cut(self) -> None:
        """Randomly drop or restore one node's session."""
        node = self.dice.choice(NODES)
        if node not in self.cluster.sessions:
            self.cluster.connect(node)
        elif self.dice.random() < 0.1:
            self.cluster.disconnect(node)

    async def second(self) -> None:
        self.cluster.collect_sent()
        for node, order in self.cluster.sent_to_nodes[self._read :]:
            self.hosts[node].hear(order)
        self._read = len(self.cluster.sent_to_nodes)
        for host in self.hosts.values():
            await host.live()
        await asyncio.sleep(1)

    def is_over(self) -> bool:
        return all(job.status.phase == "Completed" for job in self.cluster.store.jobs.values())


@pytest.mark.parametrize("seed", range(20))
async def test_every_assigned_node_starts_and_both_jobs_end(environment: Environment, seed: int) -> None:
    play = Play(environment, seed)
    cluster = play.cluster
    async with cluster.run_controller():
        cluster.intercept = play.intercept
        for name, version in VERSIONS.items():
            cluster.apply(*NODES, name=name, version=version, concurrency=2, timeout_seconds=3600, on_offline="Wait")
        for _ in range(60):
            play.cut()
            await play.second()
        cluster.intercept = None
        cluster.connect(*[node for node in NODES if node not in cluster.sessions])
        for _ in range(180):
            await play.second()
            if play.is_over():
                break
        assert play.is_over(), {name: job.status for name, job in cluster.store.jobs.items()}
        assert all(len(host.runs) == len(set(host.runs)) == 2 for host in play.hosts.values())
        assert [order for _, order in cluster.sent_to_nodes if isinstance(order, CancelTask)] == []
        assert cluster.manager.warning == ""
