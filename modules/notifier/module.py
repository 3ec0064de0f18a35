"""The notifier's I/O: ask what needs a person, and tell it as a metric, a condition, an Event and a message."""

import asyncio
import logging
from collections.abc import Sequence

import anyio

from beehive.api.attention import Objects, Problem, Topic, find_problems
from beehive.api.attention.model import NODE, STATED
from beehive.environment import Environment
from beehive.errors import BeehiveError
from beehive.message import Lagged, Message
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.kubernetes import (
    GetConfigMap,
    JobEnded,
    LeadershipChanged,
    ListJobs,
    ListNodes,
    PatchJobStatus,
    PatchObject,
    RecordEvent,
)
from beehive.messages.leader_loop import LeaderLoop
from beehive.messages.reboot_policies import ListRebootPolicies, PutRebootPolicyStatus, RebootPoliciesChanged
from beehive.messages.rollouts import ListRollouts, PutRolloutStatus, RolloutsChanged
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from beehive.router import Kinds
from modules.notifier import marks, metrics, notices, receivers
from modules.notifier.config import Config
from modules.notifier.outbox import Outbox, Send

_PERIOD = 30.0
_PAUSE = 0.5
_PAUSE_PER_NODE = 0.001
"""A pass visits every Node, so the pause between two grows with the fleet."""
_SETTLING = 60.0
"""Seconds for which this process must have known a problem. After an outage, work looks stalled until it resumes."""
_MEMORY = 3600.0
_ETCD_PATIENCE = 600.0
"""This is longer than the planned reboot of a member takes."""
_CERTAIN = (Topic.ROLLBACK_FAILED, *STATED)
"""The problems whose messages need not wait."""
_log = logging.getLogger("beehive.notifier")


class Notifier:
    """The module that tells people. It acts only while this process leads."""

    accepts: Kinds = (RolloutsChanged, RebootPoliciesChanged, JobEnded, QuorumEvaluated, LeadershipChanged, Lagged)
    sends: Kinds = (RecordEvent,)
    asks: Kinds = (
        ListRollouts,
        ListRebootPolicies,
        ListJobs,
        ListNodes,
        GetConfigMap,
        PatchObject,
        PatchJobStatus,
        PutRolloutStatus,
        PutRebootPolicyStatus,
    )

    def __init__(
        self, config: Config, environment: Environment, namespace: str = "kubeedge", send: Send = receivers.send
    ) -> None:
        self._config = config
        self._environment = environment
        self._loop = LeaderLoop(self._reconcile, _PERIOD)
        self._quorum: QuorumEvaluated | None = None
        self._spare_lost_at: float | None = None
        self._settled_at = 0.0
        """From when a problem's absence means its end. The agents must first reconnect to a new leader."""
        self._problems: Sequence[Problem] = ()
        self._first_seen: dict[tuple[str, Topic, float], float] = {}
        self._recorded: dict[tuple[str, Topic, str], Problem] = {}
        """The problems that have got their Event."""
        self.warning = ""
        """Why the last pass was incomplete, or an empty string."""
        self.metrics = ModuleMetrics(*metrics.ALL)
        self._outbox = Outbox(config, environment, namespace, send, self._loop, self.metrics)
        for result in ("sent", "dropped", "ignored"):
            self.metrics.begin(metrics.NOTIFICATIONS, result)
        leads = self._loop.leadership.is_held
        self.metrics.derived(metrics.ATTENTION, lambda: metrics.by_object(self._problems) if leads() else {})
        self.metrics.derived(metrics.FAILING, lambda: self._outbox.failing() if leads() else {})

    async def run(self, endpoint: Endpoint) -> None:
        """Receive events until the inbox is closed."""
        self._endpoint = endpoint
        async with anyio.create_task_group() as self._group:
            await self._loop.run(endpoint, self._needs_pass)
            self._group.cancel_scope.cancel()

    def _needs_pass(self, event: Message) -> bool:
        """Remember etcd's state, and return whether the event may make a message due."""
        if not isinstance(event, QuorumEvaluated):
            return bool(self._config.urls_file)
        before = self._quorum
        self._quorum = event
        lacks_spare = event.known and bool(event.critical_nodes)
        self._spare_lost_at = (self._spare_lost_at or self._environment.now()) if lacks_spare else None
        return before is None or before.critical_nodes != event.critical_nodes

    async def _reconcile(self, is_stale: bool) -> bool:
        """Run one pass. Return False if it must be repeated."""
        if is_stale and not self.warning:
            self._settled_at = self._environment.now() + _SETTLING
        try:
            await self._tell(is_stale)
        except BeehiveError as error:
            if str(error) != self.warning:
                _log.warning("%s", error)
            self.warning = str(error)
            return False
        self.warning = ""
        return True

    async def _tell(self, is_stale: bool) -> None:
        ask = self._endpoint.ask
        rollouts = await ask(ListRollouts())
        policies = await ask(ListRebootPolicies())
        jobs = await ask(ListJobs(all_kinds=True))
        nodes = {node.metadata.name: node for node in (await ask(ListNodes())).items}
        objects = Objects(nodes=nodes, jobs=jobs.items, rollouts=rollouts.items, policies=policies.items)
        # A kind that may not be listed has no known objects, which does not mean that their problems have ended.
        is_complete = not any(listed.is_loading or listed.problem for listed in (rollouts, policies))
        self._loop.pause = _PAUSE + _PAUSE_PER_NODE * len(nodes)
        now = self._environment.now()
        self._problems = await asyncio.to_thread(find_problems, objects, now)  # A large fleet would stall the loop.
        lasting = self._find_lasting(now)
        try:
            if self._config.urls_file:
                await self._outbox.load(self._endpoint, is_stale=is_stale)
                standing = (
                    set(map(notices.subject_of, self._problems)) if is_complete and now >= self._settled_at else None
                )
                await self._outbox.start_sending(self._group, self._list_due(objects, lasting, now), standing)
                await self._outbox.store(self._endpoint)
        except BeehiveError:
            await self._mark(objects, lasting, now)
            raise
        await self._mark(objects, lasting, now)

    def _find_lasting(self, now: float) -> list[Problem]:
        """Return the problems that have been known for `_SETTLING`, even if a retry has hidden them in between."""
        current = {(problem.uid, problem.topic, problem.since): problem for problem in self._problems}
        self._first_seen = {key: at for key, at in self._first_seen.items() if key in current or now < at + _MEMORY}
        for key in current:
            self._first_seen.setdefault(key, now)
        return [problem for key, problem in current.items() if now >= self._first_seen[key] + _SETTLING]

    def _list_due(self, objects: Objects, lasting: Sequence[Problem], now: float) -> list[notices.Notice]:
        """Return the messages that the present state calls for, whether or not they have been sent."""
        certain = {problem for problem in self._problems if problem.topic in _CERTAIN}.union(lasting)
        due = [*notices.about_news(objects, self._problems, now), *notices.about_problems(self._problems, certain)]
        if self._spare_lost_at is None or now >= self._spare_lost_at + _ETCD_PATIENCE:
            due += notices.about_etcd(self._quorum)
        return due

    async def _mark(self, objects: Objects, lasting: Sequence[Problem], now: float) -> None:
        """Record the Events and write the conditions. The next pass repeats a write that fails."""
        for key in self._recorded.keys() - set(map(_identity, self._problems)):
            await self._endpoint.send(marks.end_event(self._recorded.pop(key)))
        unrecorded = [problem for problem in lasting if _identity(problem) not in self._recorded]
        unrecorded.sort(key=lambda problem: problem.kind == NODE)  # Many hosts must not delay the other Events.
        for problem in unrecorded[: metrics.MAX_NAMED]:
            await self._endpoint.send(marks.begin_event(problem))
            self._recorded[_identity(problem)] = problem
        if now < self._settled_at:
            return
        for write in marks.list_writes(objects, self._problems, lasting, now):
            await self._endpoint.ask(write)


def _identity(problem: Problem) -> tuple[str, Topic, str]:
    return problem.uid, problem.topic, problem.occurrence
