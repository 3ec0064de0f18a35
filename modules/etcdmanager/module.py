"""The etcdmanager's I/O layer. It runs one cycle per period.

Every replica probes the members and exports the result, with or without the Lease. The API server usually stores its
data in the same etcd, so it is down exactly when the result matters most. Only the leader writes.
"""

import functools
import logging
from collections.abc import Iterable, Mapping

import anyio
import msgspec

from beehive.api.etcd import TURN_KEY
from beehive.api.node import Node
from beehive.environment import Environment
from beehive.errors import PeerFailedError, RejectedError, RequestTimeoutError, UnavailableError
from beehive.message import Envelope
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.kubernetes import LeadershipChanged, ListNodes
from beehive.messages.leadership import Leadership, Transition
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics, Values
from modules.etcdmanager.change.one_change import Executor, Result
from modules.etcdmanager.change.turn import RemovalTurn
from modules.etcdmanager.config import Config, effective
from modules.etcdmanager.decide.members import (
    LEADER_MISSING,
    OBSERVER_STALE,
    VOTER,
    Evaluation,
    MemberState,
    mismatches,
    recall,
)
from modules.etcdmanager.decide.next_change import RemovalPlan, Remove
from modules.etcdmanager.distributions import OWN_NAME, own_manager
from modules.etcdmanager.metrics import METRICS, gauge_values, unreachable_values, without_nodes
from modules.etcdmanager.probe.client import EtcdClient
from modules.etcdmanager.probe.errors import RefusedError
from modules.etcdmanager.publish.concerns import dated, state_of
from modules.etcdmanager.publish.conditions import (
    OBSERVER_ANNOTATION,
    PERIODS_UNTIL_STALE,
    ObservedCondition,
    condition_of,
    foreign_writer,
    is_stale,
    states,
)
from modules.etcdmanager.publish.gate_input import no_verdict, probed_at, verdict
from modules.etcdmanager.publish.node_writer import NodeWriter
from modules.etcdmanager.publish.report import Report, ReportContext, blind_report, report
from modules.etcdmanager.publish.sharing import fulfilled_removals, own_links, previous_report
from modules.etcdmanager.reader import ACCEPTS, ASKS, SENDS, stored_data, stored_report

_LIST_TIMEOUT = 2.0
"""Seconds to wait for the informer's cache, which stays empty if the process starts while the API server is down."""
_PERIODS_UNTIL_OVERDUE = 2
_MIN_PAUSE = 0.1
"""Seconds between two cycles in which the inbox is read, even if a cycle takes longer than the period."""

_log = logging.getLogger("beehive.etcdmanager")


class _Cycle(msgspec.Struct, frozen=True):
    """What one cycle knows before it probes."""

    began: float
    listed: bool
    """Whether the Nodes are known. Otherwise the cycle only updates the gauges."""
    nodes: Mapping[str, Node]
    """The etcd Nodes."""
    former: tuple[Node, ...]
    """The other Nodes to which Beehive has written."""
    observing: str
    """Why no condition is written and no membership is changed. Empty if they are."""
    unselected: dict[str, str] = {}
    """The member names in the annotations of the other Nodes."""

    def conditions(self) -> dict[str, ObservedCondition]:
        return {name: condition_of(node) for name, node in self.nodes.items()}


class EtcdManager:
    """The module that probes and evaluates etcd members, changes the membership and writes Node conditions.

    Three separate things decide what a process writes:

    * It is the *leader* if it holds the Lease (`_is_leader`). With one process on each server, which `localEndpoint`
      indicates, leader election is off, so all of them are leaders.
    * It *acts* if it is the one leader that is responsible for the cluster (`_may_act`). With one process on each
      server, that is the one beside etcd's leader. The others only stand in when it fails to write.
    * It *only observes* if the members are not Beehive's to manage (`_Cycle.observing`). A process that acts then still
      writes the report, but writes no condition and changes no membership.
    """

    accepts = ACCEPTS
    sends = SENDS
    asks = ASKS

    def __init__(self, config: Config, environment: Environment) -> None:
        self.config = config = effective(config)
        self.counters: dict[str, int] = dict.fromkeys(
            ("passes", "passes_failed", "conditions_written", "reports_written"), 0
        )
        self.gauges: dict[str, float] = {}
        """The gauge values of the last cycle."""
        self.warning = ""
        """Why a standby cannot probe. It stays ready, because it serves the webhooks."""
        self.metrics = ModuleMetrics(*METRICS.values())
        for name, metric in METRICS.items():
            self.metrics.derived(metric, functools.partial(self._gauge, name))
        self._environment = environment
        self._etcd = EtcdClient(config)
        self._executor = Executor(config, environment, self._etcd)
        self._writer = NodeWriter(config, environment, self.counters)
        self._next_cycle_at = environment.now()
        """The wall-clock time at which the next cycle begins."""
        self._leadership = Leadership()
        self._live_inbox: Iterable[Envelope] = ()
        """The inbox's own queue, not a copy, while a cycle runs that began with the Lease. Otherwise it is empty.

        No message is handled during a cycle, so `_is_leader` looks here for renewals or a loss of the Lease.
        """
        self._last_success = 0.0
        """The event loop time of the last successful probe, or of the start."""
        self._outage_at = 0.0
        """The wall-clock time of the last cycle that found no quorum, or could not reach etcd or list the Nodes."""
        self._etcd_nodes: tuple[str, ...] = ()
        """The Nodes of the last verdict, which stay protected while etcd cannot be probed."""
        self._findings_error = ""
        """Why the findings of earlier observers could not be read. No verdict is given until they have been."""
        self._turn = RemovalTurn()
        self._last_report: Report | None = None
        """The latest report that this process has made or read."""
        self._term = 0
        """The Raft term in which this process last decided whether it acts."""
        self._leaderless_cycles = 0
        """The number of consecutive cycles in which etcd had no leader."""
        self._last_observing_reason = ""
        """The previous cycle's `_Cycle.observing`, which is kept so that only a new reason is logged."""
        self._logged: frozenset[str] = frozenset()
        """The problems of the previous cycle, which have been logged already."""

    def _gauge(self, name: str) -> Values:
        value = self.gauges.get(name)
        return {} if value is None else {(): value}

    async def run(self, endpoint: Endpoint) -> None:
        """Run cycles until the inbox closes."""
        endpoint.ready()
        self._last_success = anyio.current_time()
        endpoint.publish(no_verdict("the members have not been probed yet", self.config.node_selector, None))
        try:
            async for envelope in endpoint.messages(until=lambda: self._next_cycle_at):
                # None means that the next cycle is due.
                if envelope is None:
                    self._next_cycle_at = self._environment.now() + float(self.config.period)
                    # Messages wait unread until the cycle has ended. Let `_is_leader` see them in the meantime.
                    self._live_inbox = endpoint.inbox.queue if self._is_leader() else ()
                    await self._run_cycle(endpoint)
                    self._live_inbox = ()
                    self._next_cycle_at = max(self._next_cycle_at, self._environment.now() + _MIN_PAUSE)
                elif isinstance(envelope.body, LeadershipChanged):
                    transition = self._leadership.update(envelope.body.until)
                    if transition is Transition.ACQUIRED:
                        self._writer.forget()  # another Beehive process may have written in the meantime
                        self._next_cycle_at = self._environment.now()  # upgrades of etcd nodes wait for this evaluation
        finally:
            await self._etcd.close()

    def _is_leader(self) -> bool:
        """Return whether this process has led throughout the cycle and still does.

        A scan can outlast a renewal of the Lease, so the renewals that have arrived during the cycle count too.
        """
        renewals = (
            envelope.body.until for envelope in self._live_inbox if isinstance(envelope.body, LeadershipChanged)
        )
        ends = (self._leadership.until, *renewals)
        # An end of 0.0 means that the Lease was lost.
        return all(ends) and anyio.current_time() < ends[-1]

    # ---- one cycle --------------------------------------------------------------------------------------------------

    async def _run_cycle(self, endpoint: Endpoint) -> None:
        """List the Nodes, probe etcd and perhaps change its membership, publish the verdict, and write the results."""
        self.counters["passes"] += 1
        # Another process writes while this one does not lead, so what it remembers of the stored data is void.
        if not self._is_leader():
            self._writer.forget()
            self._executor.shared = None
            self._findings_error = ""

        cycle = await self._begin(endpoint)
        if cycle.listed and self._is_leader():
            await self._recall(endpoint)

        try:
            try:
                result, acts = await self._probe_and_act(endpoint, cycle)
            except UnavailableError as error:
                await self._on_unreachable(endpoint, cycle, error)
                return
            cycle = self._with_confirmed_mode(cycle)
            cluster_report = self._announce(endpoint, cycle, result)
            await self._writer.learner_change(endpoint, cycle.nodes, result)
            if cycle.listed and self._is_leader():
                await self._write(endpoint, cycle, result.evaluation, cluster_report, acts)
                links = own_links(result.observed, self._executor.shared or {}, cycle.began, float(self.config.period))
                await self._writer.store(endpoint, links | (fulfilled_removals(result.observed) if acts else {}))
                if acts and result.observed.fenced and not (self._writer.problem or self._findings_error):
                    # After a period, the job controller has read a report that lacks the removed voter.
                    await self._turn.end_if_older(endpoint, cycle.began - 0.9 * float(self.config.period))
        except (RequestTimeoutError, PeerFailedError) as error:
            self._report_failed_cycle(endpoint, f"a Kubernetes request failed: {error}")

    async def _recall(self, endpoint: Endpoint) -> None:
        """Read the findings that other observers have stored in the report's ConfigMap.

        Until that has succeeded once in this leader term, this process gives no verdict and writes no report.
        """
        try:
            with anyio.fail_after(_LIST_TIMEOUT):
                data = await stored_data(endpoint, self.config.report)
            self._executor.adopt(data)
            self._turn.stored = data.get(TURN_KEY, "") if self.config.report else self._turn.stored
            stored = previous_report(data)
            # A report that could not be written is newer than the stored one.
            self._last_report = stored if stored and not self._writer.problem else self._last_report
            self._findings_error = ""
        except (UnavailableError, TimeoutError) as error:
            if self._executor.shared is None:
                self._findings_error = (
                    f"the earlier findings could not be read: {str(error) or 'the request timed out'}"
                )

    async def _begin(self, endpoint: Endpoint) -> _Cycle:
        """List the Nodes, and decide whether this cycle may only observe."""
        try:
            listed = (await endpoint.ask(ListNodes(), _LIST_TIMEOUT)).items
        except (RequestTimeoutError, PeerFailedError):
            self._outage_at = self._environment.now()
            return _Cycle(self._environment.now(), False, {}, (), "the Nodes have not been listed yet")

        wanted = self.config.node_selector.items()
        nodes = {node.metadata.name: node for node in listed if wanted <= (node.metadata.labels or {}).items()}
        marked = (node for node in listed if OBSERVER_ANNOTATION in (node.metadata.annotations or {}))
        former = tuple(node for node in marked if node.metadata.name not in nodes)

        # A Node that has lost its labels may still run a member. Its annotation lets the report protect it.
        unselected = {}
        for node in listed:
            member = (node.metadata.annotations or {}).get(self.config.member_annotation)
            if member and node.metadata.name not in nodes:
                unselected[node.metadata.name] = member
        return _Cycle(self._environment.now(), True, nodes, former, self._why_only_observe(nodes), unselected)

    def _with_confirmed_mode(self, cycle: _Cycle) -> _Cycle:
        """Decide again whether to only observe, because the probe may show that another observer has written."""
        if not cycle.listed:
            return cycle
        observing = cycle.observing and self._why_only_observe(cycle.nodes)
        if observing and observing != self._last_observing_reason:
            _log.info("only observing: %s", observing)
        self._last_observing_reason = observing
        return msgspec.structs.replace(cycle, observing=observing)

    def _why_only_observe(self, nodes: Mapping[str, Node]) -> str:
        """Return why Beehive must change no member and write no condition, or an empty string if it may."""
        if self.config.observe_only:
            return "etcdmanager.observeOnly is set"
        if not self.config.take_over and (manager := own_manager(nodes.values(), self.config.distribution)):
            return f"{manager} manages the members"
        on_nodes = {name: condition_of(node) for name, node in nodes.items()}
        foreign = foreign_writer(on_nodes, self._writer.written, self._environment.now(), self._outage_at)
        return f"another manager writes the condition of {foreign}" if foreign else ""

    async def _probe_and_act(self, endpoint: Endpoint, cycle: _Cycle) -> tuple[Result, bool]:
        """Probe, and apply a membership change if one is due. Also return whether this is the process that acts."""
        executor = self._executor
        # After a restart, the Nodes' conditions supply the last known states, which one failed probe must not change.
        executor.memory = recall(executor.memory, states(cycle.conditions()))
        manages_learners = bool(self.config.promote_learners) and not cycle.observing
        executor.limits = msgspec.structs.replace(executor.limits, managed=manages_learners)
        # Another manager's removals do not wait for the turn. Without a report, it is read only when it is taken.
        turn = self._turn.current if self.config.report and not cycle.observing else None
        executor.nodes_in_jobs = frozenset({turn.node} if turn and turn.node else ())

        names = {name: self._member_of(node) for name, node in cycle.nodes.items()}
        removals = self._removal_requests(cycle, done=False)
        probed, evaluation, problems = await executor.probe_cluster(names, removals)
        acts = await self._may_act(evaluation)
        if self.config.local_endpoint and (not acts or evaluation.facts.term != self._term):
            self._writer.forget()  # The observer beside another etcd leader may have written since.
        self._term = evaluation.facts.term
        if not acts or cycle.observing:
            return await executor.observe(probed, evaluation, problems), acts
        action = evaluation.action
        takes_live_voter = isinstance(action, Remove) and evaluation.facts.is_live_voter(action.id)
        if action and takes_live_voter and (why := await self._turn.take(endpoint, action.name, cycle.began)):
            return await executor.observe(
                probed, evaluation, (*problems, f"{action.name} is not removed yet: {why}")
            ), acts
        return await executor.act(probed, evaluation, problems, self._is_leader), acts

    async def _may_act(self, evaluation: Evaluation) -> bool:
        """Return whether this process may act. With `localEndpoint`, its own member must be the etcd leader."""
        if not self._is_leader():
            return False
        if not self.config.local_endpoint:
            return True
        return bool(evaluation.facts.leader) and await self._etcd.local_member() == evaluation.facts.leader

    def _announce(self, endpoint: Endpoint, cycle: _Cycle, result: Result) -> Report:
        """Update the gauges and publish the verdict. This precedes the writes, which an outage delays."""
        config = self.config
        now = self._environment.now()
        self._last_success = anyio.current_time()
        self.warning = ""
        endpoint.ready()
        if not result.evaluation.facts.has_quorum:
            self._outage_at = now

        gauges = gauge_values(result.observed, result.evaluation, now)
        self.gauges = gauges if cycle.listed else without_nodes(gauges)
        self._count(result)

        cluster_report = self._dated(report(result.observed, result.evaluation, self._context(cycle, result.problems)))
        if cycle.listed:
            evaluated = verdict(cluster_report, config.node_selector)
            self._etcd_nodes = evaluated.nodes or ()
            if self._findings_error:
                evaluated = no_verdict(self._findings_error, config.node_selector, evaluated.nodes)
            self._publish(endpoint, evaluated, cluster_report)

        quorum_problems = (
            () if result.evaluation.facts.has_quorum else (f"etcd has no quorum: {result.evaluation.quorum.reason}",)
        )
        config_map_problems = filter(None, (self._writer.problem, self._findings_error))
        self._log_new_problems(
            (
                *quorum_problems,
                *cluster_report.problems,
                *cluster_report.alarms,
                *cluster_report.warnings,
                *cluster_report.unobserved,
                *config_map_problems,
            )
        )
        return cluster_report

    def _dated(self, latest: Report) -> Report:
        self._last_report = dated(latest, self._last_report)
        return self._last_report

    def _publish(self, endpoint: Endpoint, evaluated: QuorumEvaluated, latest: Report) -> None:
        endpoint.publish(msgspec.structs.replace(evaluated, state=state_of(latest, self._turn.current)))

    def _context(self, cycle: _Cycle, problems: tuple[str, ...] = ()) -> ReportContext:
        return ReportContext(
            cycle.began,
            self.config.local_endpoint or "the holder of the Lease",
            problems,
            float(self.config.period),
            self._executor.limits,
            self.config.node_selector if cycle.listed else {},
            cycle.observing,
            cycle.unselected,
            frozenset(name for name, node in cycle.nodes.items() if self._was_removed(node)),
        )

    def _report_failed_cycle(self, endpoint: Endpoint, why: str) -> None:
        """Count and log a failed cycle. The leader becomes unready, while a standby stays ready and shows a warning."""
        self.counters["passes_failed"] += 1
        if self._is_leader():
            endpoint.waiting_for(f"etcd: {why}")
        else:
            endpoint.ready()
        self.warning = "" if self._is_leader() else f"cannot probe etcd: {why}"
        self._log_new_problems((f"probe cycle failed: {why}",))

    async def _on_unreachable(self, endpoint: Endpoint, cycle: _Cycle, error: UnavailableError) -> None:
        """Handle a cycle in which no endpoint listed the members.

        Every process tells its own modules that there is no verdict, which makes all etcd Nodes wait. The leader may
        also replace the stored report and mark the Nodes' conditions as stale. With one process on each server, it does
        either only if no other process keeps them current, because another one may still reach etcd.
        """
        self._report_failed_cycle(endpoint, str(error))
        self._outage_at = self._environment.now()
        self.gauges = unreachable_values(self.gauges, self._outage_at)
        nodes = tuple(sorted({*cycle.nodes, *cycle.unselected, *self._etcd_nodes}))
        why = error.reason if isinstance(error, RefusedError) else f"no etcd endpoint responds: {error.reason}"
        blind = self._dated(blind_report(why, nodes, self._context(cycle), self._executor.memory.findings))
        self._publish(endpoint, no_verdict(why, self.config.node_selector, nodes if cycle.listed else None), blind)

        # First, the report. It is replaced at once, so that the quorum gate does not trust an older one. The new report
        # must carry the earlier findings on, so it is not written while they could not be read.
        has_no_peer_processes = not self.config.local_endpoint
        may_report = cycle.listed and self._is_leader() and not self._findings_error
        if may_report and (has_no_peer_processes or await self._must_replace_report(endpoint)):
            await self._writer.report(endpoint, blind)

        # Second, the conditions. The problem may be local and brief, so they are marked stale only after three periods.
        is_outage_long = anyio.current_time() - self._last_success >= PERIODS_UNTIL_STALE * float(self.config.period)
        may_write_conditions = self._is_leader() and not cycle.observing
        if is_outage_long and may_write_conditions and (has_no_peer_processes or self._are_conditions_stale(cycle)):
            await self._writer.conditions(endpoint, cycle.nodes.values(), dict.fromkeys(cycle.nodes, OBSERVER_STALE))

    # ---- writes -----------------------------------------------------------------------------------------------------

    async def _write(
        self, endpoint: Endpoint, cycle: _Cycle, evaluation: Evaluation, cluster_report: Report, acts: bool
    ) -> None:
        """Write the report, and the Nodes' conditions and annotations. Only a leader calls this.

        `acts` says that this process is the responsible one (see `_may_act`). It can be true while Beehive only
        observes. The responsible process writes everything that the mode allows:

        * In every mode, it writes the report and the Events about mismatches. With `observeOnly`, that is all.
        * While another manager is in charge, it also removes Beehive's annotation from the etcd Nodes.
        * While Beehive manages the members, it instead writes the results of removal requests and the conditions.
        * In both of these modes, it cleans up the Nodes that no longer run a member.

        A process that does not act only stands in, as `_must_replace_report` and `_states_to_write` decide. It too
        removes the annotation while another manager is in charge.
        """
        # A report without the earlier findings would erase them.
        if not self._findings_error and (acts or await self._must_replace_report(endpoint, has_members=True)):
            await self._writer.report(endpoint, cluster_report)
        await self._writer.mismatches(endpoint, cycle.nodes, mismatches(evaluation) if acts else {})
        if self.config.observe_only:
            return

        if cycle.observing:
            self._writer.forget()
            for node in cycle.nodes.values():  # the conditions are the other manager's now
                await self._writer.annotate(endpoint, node, {OBSERVER_ANNOTATION: None})
        else:
            if acts:
                await self._writer.removals(endpoint, cycle.nodes, self._removal_results(cycle, evaluation))
                await self._forget_removals(endpoint, cycle, evaluation)
            if (wanted := self._states_to_write(cycle, evaluation, acts)) is not None:
                await self._writer.conditions(endpoint, cycle.nodes.values(), wanted)
        if acts:
            for node in cycle.former:
                await self._writer.clean(endpoint, node)

    async def _must_replace_report(self, endpoint: Endpoint, *, has_members: bool = False) -> bool:
        """Return whether this process must write the report in place of the one on the etcd leader's server.

        It must if the stored report is missing, invalid, overdue or its own. With `has_members`, which says that
        this process could list the members, it also replaces a report that lists none.
        """
        try:
            stored = await stored_report(endpoint, self.config.report)
        except UnavailableError:
            return False
        except RejectedError:
            return True
        if stored is None or stored == self._writer.reported:
            return True
        if has_members and not stored.members:
            return True
        age = self._environment.now() - probed_at(stored)
        return age > _PERIODS_UNTIL_OVERDUE * stored.period + 1  # Its time is rounded down to a second.

    def _states_to_write(self, cycle: _Cycle, evaluation: Evaluation, acts: bool) -> Mapping[str, MemberState] | None:
        """Return the state to write for each Node, or None if this process must write no conditions.

        The process that acts writes the evaluated states. Any other one writes only `Unknown`, and only when nobody
        else will: either etcd has had no leader for three cycles, so that no process acts, or it has a leader whose
        process has stopped writing.
        """
        self._leaderless_cycles = 0 if evaluation.facts.leader else self._leaderless_cycles + 1
        if acts:
            return evaluation.states
        # Another server's process is responsible. Write only if etcd has no leader or the conditions are stale.
        if self._leaderless_cycles >= PERIODS_UNTIL_STALE:
            return dict.fromkeys(cycle.nodes, LEADER_MISSING)
        if evaluation.facts.leader and self._are_conditions_stale(cycle):
            return dict.fromkeys(cycle.nodes, OBSERVER_STALE)
        return None

    def _are_conditions_stale(self, cycle: _Cycle) -> bool:
        heartbeat = float(self.config.heartbeat)
        period = float(self.config.period)
        return is_stale(cycle.conditions().values(), self._environment.now(), heartbeat, period)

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

    def _was_removed(self, node: Node) -> bool:
        removed_name = (node.metadata.annotations or {}).get(f"{self.config.annotations}/removed-node-name")
        return bool(removed_name) and removed_name == self._member_of(node)

    async def _forget_removals(self, endpoint: Endpoint, cycle: _Cycle, evaluation: Evaluation) -> None:
        """Delete the record of a removal once the member has rejoined, unless that would revive an old request."""
        for name in sorted(cycle.nodes.keys() - self._removal_requests(cycle, done=True)):
            node = cycle.nodes[name]
            if self._was_removed(node) and evaluation.states[name] == VOTER:
                await self._writer.annotate(endpoint, node, {f"{self.config.annotations}/removed-node-name": None})

    def _removal_requests(self, cycle: _Cycle, *, done: bool) -> frozenset[str]:
        """Return the Nodes whose annotation requests a removal that is done, or one that is not.

        As in K3s, a removal is done if `removed-node-name` equals the Node's current member name.
        """
        prefix = self.config.annotations
        names = set()
        for name, node in cycle.nodes.items():
            values = node.metadata.annotations or {}
            if values.get(f"{prefix}/remove", "").lower() == "true" and self._was_removed(node) == done:
                names.add(name)
        return frozenset(names)

    def _removal_results(self, cycle: _Cycle, evaluation: Evaluation) -> RemovalPlan:
        """Also refuse the requests that count as done. One may be left over, or be meant for a member that rejoined."""
        why = (
            "a member of this name has been removed before; to remove it again, delete the annotation "
            f"{self.config.annotations}/removed-node-name"
        )
        repeated = dict.fromkeys(self._removal_requests(cycle, done=True), why)
        return msgspec.structs.replace(evaluation.removals, refused=evaluation.removals.refused | repeated)
