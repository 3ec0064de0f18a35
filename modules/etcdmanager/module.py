"""The etcdmanager's I/O layer. It runs one cycle per period and writes only what has changed."""

import functools
import logging
from collections.abc import Mapping

import anyio

from beehive.api.node import ETCD_LABEL, Node
from beehive.environment import Environment
from beehive.errors import PeerFailedError, RequestTimeoutError, UnavailableError
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.kubernetes import (
    LeadershipChanged,
    ListNodes,
)
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics, Values
from modules.etcdmanager.client import EtcdClient
from modules.etcdmanager.conditions import (
    OBSERVER_ANNOTATION,
    PERIODS_UNTIL_STALE,
    ObservedCondition,
    condition_of,
    foreign_writer,
    is_stale,
    states,
)
from modules.etcdmanager.config import OWN_NAME, Config, checked
from modules.etcdmanager.disabled import ACCEPTS, ASKS, SENDS
from modules.etcdmanager.executor import Executor, Result
from modules.etcdmanager.members import LEADER_MISSING, OBSERVER_STALE, Evaluation, MemberState, recall
from modules.etcdmanager.metrics import METRICS, gauge_values
from modules.etcdmanager.node_writer import NodeWriter
from modules.etcdmanager.report import ReportContext, report

_log = logging.getLogger("beehive.etcdmanager")


class EtcdManager:
    """The module that probes and evaluates etcd members, changes the membership and writes Node conditions."""

    accepts = ACCEPTS
    sends = SENDS
    asks = ASKS

    def __init__(self, config: Config, environment: Environment) -> None:
        self.config = checked(config)
        self.counters: dict[str, int] = dict.fromkeys(
            ("passes", "passes_failed", "conditions_written", "reports_written"), 0
        )
        self.gauges: dict[str, float] = {}
        """The gauge values of the last cycle. Empty while this process is not the leader."""
        self.metrics = ModuleMetrics(*METRICS.values())
        for name, metric in METRICS.items():
            self.metrics.derived(metric, functools.partial(self._gauge, name))
        self._environment = environment
        self._etcd = EtcdClient(config)
        self._executor = Executor(config, environment, self._etcd)
        self._writer = NodeWriter(config, environment, self.counters)
        self._next = environment.now()
        self._leader_until = 0.0
        self._last_success: float | None = None
        """The event loop time of the last successful probe, or of the first attempt. None while not the leader."""
        self._leaderless = 0
        self._logged: frozenset[str] = frozenset()

    def _gauge(self, name: str) -> Values:
        found = self.gauges.get(name)
        return {} if found is None else {(): found}

    async def run(self, endpoint: Endpoint) -> None:
        """Run cycles until the inbox closes."""
        endpoint.ready()
        try:
            async for envelope in endpoint.messages(until=self._next_cycle):
                if envelope is None:
                    self._next = self._environment.now() + float(self.config.period)
                    await self._cycle(endpoint)
                elif isinstance(envelope.body, LeadershipChanged):
                    if not self._is_leader():
                        self._writer.forget()  # another Beehive process may have written in the meantime
                        self._next = self._environment.now()  # upgrades of etcd nodes wait for this evaluation
                    self._leader_until = envelope.body.until
        finally:
            await self._etcd.close()

    def _next_cycle(self) -> float | None:
        return self._next if self.config.endpoints else None

    def _is_leader(self) -> bool:
        return anyio.current_time() < self._leader_until

    async def _cycle(self, endpoint: Endpoint) -> None:
        if not self._is_leader():
            self._last_success, self.gauges = None, {}
            self._writer.forget()
            return
        now = anyio.current_time()
        if self._last_success is None:
            self._last_success = now
        self.counters["passes"] += 1
        try:
            nodes = {one.metadata.name: one for one in (await endpoint.ask(ListNodes())).items if _has_role(one)}
            try:
                result = await self._reconcile(endpoint, nodes)
            except UnavailableError as error:
                await self._on_unreachable(endpoint, nodes, error)
                return
            self._last_success = now
            await self._publish(endpoint, nodes, result)
        except (RequestTimeoutError, PeerFailedError) as error:
            self._failed(endpoint, f"a Kubernetes request failed: {error}")

    def _failed(self, endpoint: Endpoint, why: str) -> None:
        self.counters["passes_failed"] += 1
        endpoint.waiting_for(f"etcd: {why}")
        self._log_new_problems((f"probe cycle failed: {why}",))

    async def _on_unreachable(self, endpoint: Endpoint, nodes: Mapping[str, Node], error: UnavailableError) -> None:
        """Handle a cycle in which no endpoint responded.

        The problem may be local, so the conditions are marked stale only after three periods.
        """
        self._failed(endpoint, str(error))
        assert self._last_success is not None
        age = anyio.current_time() - self._last_success
        if age < PERIODS_UNTIL_STALE * float(self.config.period):
            return
        on_nodes = {name: condition_of(node) for name, node in nodes.items()}
        if self._may_write(on_nodes) and (not self.config.local_endpoint or self._is_old(on_nodes)):
            await self._writer.conditions(endpoint, nodes.values(), dict.fromkeys(nodes, OBSERVER_STALE))
        message = f"the etcd cluster has been unreachable for {age:.0f} s: {error}"
        endpoint.publish(QuorumEvaluated(critical_nodes=tuple(sorted(nodes)), reason=message))

    # ---- one cycle --------------------------------------------------------------------------------------------------

    async def _reconcile(self, endpoint: Endpoint, nodes: Mapping[str, Node]) -> Result:
        on_nodes = {name: condition_of(node) for name, node in nodes.items()}
        self._executor.memory = recall(self._executor.memory, states(on_nodes))
        names = {name: self._member_of(node) for name, node in nodes.items()}
        probed, evaluation, problems = await self._executor.probe_cluster(
            names,
            frozenset(
                filter(
                    lambda name: self._requests_removal(nodes[name]),
                    nodes,
                )
            ),
        )
        acts = await self._may_act(evaluation)
        foreign = foreign_writer(on_nodes, self._writer.written, self._environment.now())
        if foreign:
            text = f"another manager (K3s?) writes the condition of {foreign}: only observing"
            problems = (*problems, text)
            await self._remove_annotations(endpoint, nodes)
        if not acts or foreign or self.config.observe_only:
            result = await self._executor.observe(probed, evaluation, problems)
        else:
            result = await self._executor.act(probed, evaluation, problems, self._is_leader)
            await self._writer.removals(endpoint, nodes, result.evaluation.removals)
        if not foreign and not self.config.observe_only:
            await self._write(endpoint, nodes, on_nodes, result.evaluation, acts)
        return result

    async def _may_act(self, evaluation: Evaluation) -> bool:
        """Return whether this process may act. With `localEndpoint`, its own member must be the etcd leader."""
        if not self.config.local_endpoint:
            return True
        return bool(evaluation.facts.leader) and await self._etcd.local_member() == evaluation.facts.leader

    async def _write(
        self,
        endpoint: Endpoint,
        nodes: Mapping[str, Node],
        on_nodes: Mapping[str, ObservedCondition],
        evaluation: Evaluation,
        acts: bool,
    ) -> None:
        self._leaderless = 0 if evaluation.facts.leader else self._leaderless + 1
        states_to_write: dict[str, MemberState] | None = dict(evaluation.states) if acts else None
        if not acts:
            # Another server's process is responsible. Write only if etcd has no leader or the conditions are stale.
            self._writer.forget()
            if self._leaderless >= PERIODS_UNTIL_STALE:
                states_to_write = dict.fromkeys(nodes, LEADER_MISSING)
            elif evaluation.facts.leader and self._is_old(on_nodes):
                states_to_write = dict.fromkeys(nodes, OBSERVER_STALE)
        if states_to_write is not None:
            await self._writer.conditions(endpoint, nodes.values(), states_to_write)

    def _may_write(self, on_nodes: Mapping[str, ObservedCondition]) -> bool:
        return not self.config.observe_only and not foreign_writer(
            on_nodes, self._writer.written, self._environment.now()
        )

    def _is_old(self, on_nodes: Mapping[str, ObservedCondition]) -> bool:
        heartbeat, period = float(self.config.heartbeat), float(self.config.period)
        return is_stale(on_nodes.values(), self._environment.now(), heartbeat, period)

    async def _remove_annotations(self, endpoint: Endpoint, nodes: Mapping[str, Node]) -> None:
        self._writer.written.clear()
        for node in nodes.values():
            await self._writer.annotate(endpoint, node, {OBSERVER_ANNOTATION: None})

    async def _publish(self, endpoint: Endpoint, nodes: Mapping[str, Node], result: Result) -> None:
        endpoint.ready()
        quorum = result.evaluation.quorum
        endpoint.publish(QuorumEvaluated(critical_nodes=quorum.critical, reason=quorum.reason))
        now, config = self._environment.now(), self.config
        problems = (*result.problems, *((self._writer.problem,) if self._writer.problem else ()))
        context = ReportContext(
            now,
            config.local_endpoint or "the holder of the Lease",
            problems,
            float(config.heartbeat),
            float(config.period),
            self._executor.limits,
        )
        cluster_report = report(result.observed, result.evaluation, context)
        if not config.local_endpoint or await self._may_act(result.evaluation):
            await self._writer.report(endpoint, cluster_report)
        self.gauges = gauge_values(result.observed, result.evaluation, now)
        self._count(result)
        self._log_new_problems(
            (
                *cluster_report.troubles,
                *cluster_report.alarms,
                *([self._writer.problem] if self._writer.problem else []),
            )
        )

    def _count(self, result: Result) -> None:
        if result.action and result.outcome:
            name = f"{type(result.action).__name__.lower()}_{result.outcome.kind}"
            self.counters[name] = self.counters.get(name, 0) + 1

    def _log_new_problems(self, problems: tuple[str, ...]) -> None:
        """Log each error that was not present in the previous cycle."""
        for text in sorted(frozenset(problems) - self._logged):
            _log.warning(text)
        self._logged = frozenset(problems)

    # ---- annotations -------------------------------------------------------------------------------------------

    def _member_of(self, node: Node) -> str:
        if self.config.name_annotation == OWN_NAME:
            return node.metadata.name
        return (node.metadata.annotations or {}).get(self.config.member_annotation, "")

    def _requests_removal(self, node: Node) -> bool:
        """Return whether the Node's annotation requests a removal. As in K3s, it is ignored once it is done.

        A removal is done if `removed-node-name` equals the Node's current member name.
        """
        values, prefix = node.metadata.annotations or {}, self.config.annotations
        done = values.get(f"{prefix}/removed-node-name", "")
        return values.get(f"{prefix}/remove", "").lower() == "true" and (not done or done != self._member_of(node))


def _has_role(node: Node) -> bool:
    return (node.metadata.labels or {}).get(ETCD_LABEL) == "true"
