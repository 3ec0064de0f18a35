"""The gates that protect etcd's quorum.

A server, which is an etcd Node or a control plane, starts only if it can take the turn to go down
(`modules/rules/etcd_turn.py`). An etcd Node also needs a verdict that allows it. That must come from a probe that began
after the node became Pending and after the previous server had finished. An older one could count a member that has
stopped since.

If etcd comes to need a Node that has been assigned, its host is cancelled. Unless it has begun `Upgrade`, the host then
reports that it is free, which requeues it.

Without a report, only the Nodes say anything about the members, so a control plane waits while another is not Ready.

A verdict is the etcd manager's result of one probe of the members. Its critical nodes are those without which etcd
would lose its quorum.
"""

import math
from collections.abc import Mapping

from msgspec import Struct

from beehive.api.nodes.inventory import target_of
from beehive.api.nodes.node import CONTROL_PLANE_LABEL, Node, is_etcd, is_ready
from beehive.api.objects.etcd import END_TURN, Turn
from beehive.api.objects.kind_specs import Reboot, work_of
from beehive.api.objects.kinds import disrupts, kind_of
from beehive.api.objects.nodeupgradejob import PENDING, NodeEntry, NodeUpgradeJob, NodeUpgradeJobSpec
from beehive.api.objects.waits import WaitCode
from beehive.environment import rfc3339
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.tasks import TaskReport
from modules.rules.etcd_turn import Attempt, HostReported, Probe, Report, Server, TurnState, may_pass, may_take
from modules.rules.skew import API_SERVER_LABELS
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.etcd.version import version_objection
from modules.taskmanager.cloud.rules.entries import moved, since
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, PlanContext, Wait

_NEXT_PROBE = "waiting for the next probe of the etcd members"
_SMALLEST_WITH_A_SPARE = 3
_OVERRIDE = "a job with allowQuorumLoss"


class EtcdFacts(Struct, frozen=True):
    """What this leader knows about etcd."""

    quorum: QuorumEvaluated = QuorumEvaluated(critical_nodes=())
    """The latest verdict."""
    etcd_idle_since: float = 0.0
    """Since when this leader has seen no etcd Node InProgress, in seconds since the epoch."""
    turn: Turn | None = None
    has_turn_result: bool = False
    """Whether the turn's attempt has ended, so that the turn only waits for its server to be seen again."""
    turn_problem: str | None = None
    """Why the turn cannot be read or written."""
    without_turn: frozenset[str] = frozenset()
    """The assigned servers that were not started, because another has taken the turn first or it cannot be written."""
    is_preview: bool = False
    """Whether all servers count as starting, because a preview shows every node's outcome at once."""
    rollbacks_held_at: Mapping[str, float] = {}
    """By node, when its requested rollback last had to wait for etcd."""


def runs_etcd(node: Node, verdict: QuorumEvaluated) -> bool:
    """Return whether the Node runs an etcd member.

    Until the members have been looked up, every control-plane node is assumed to run one.
    """
    name = node.metadata.name
    labels = node.metadata.labels or {}
    if is_etcd(node) or name in verdict.critical_nodes:
        return True
    if verdict.node_selector and verdict.node_selector.items() <= labels.items():
        return True
    return CONTROL_PLANE_LABEL in labels if verdict.nodes is None else name in verdict.nodes


def is_member(name: str, nodes: Mapping[str, Node], verdict: QuorumEvaluated) -> bool:
    """Return whether the named host runs an etcd member. It may still do so after its Node has been deleted."""
    return runs_etcd(nodes[name], verdict) if name in nodes else name in (verdict.nodes or ())


def is_server(name: str, nodes: Mapping[str, Node], verdict: QuorumEvaluated) -> bool:
    """Return whether the host takes turns with others. A control plane does, even if nobody observes its etcd."""
    return (name in nodes and _runs_api_server(nodes[name])) or is_member(name, nodes, verdict)


def probe_of(verdict: QuorumEvaluated) -> Probe:
    """Return what the turn needs of a verdict. One without a time counts as recent if it is known."""
    undated = math.inf if verdict.known else -math.inf
    return Probe(
        began_at=undated if verdict.observed_at is None else verdict.observed_at,
        valid_until=-math.inf if verdict.valid_until is None else verdict.valid_until,
        members=verdict.nodes,
        silent=verdict.silent_nodes,
        needed=verdict.critical_nodes if verdict.known else (),
        has_found_record=bool(verdict.state and verdict.state.turn),
    )


def server_of(
    name: str, spec: NodeUpgradeJobSpec, nodes: Mapping[str, Node], verdict: QuorumEvaluated, now: float
) -> Server:
    wait = objection(name, spec, verdict, now)
    return Server(
        is_member=is_member(name, nodes, verdict),
        allows_quorum_loss=bool(spec.allow_quorum_loss),
        objection=codes.one_line(wait.reason) if wait else None,
    )


def report_of(attempt: Attempt, report: TaskReport, entry: NodeEntry | None) -> HostReported:
    """Return the turn's event for a report."""
    if report.code == codes.BUSY and not report.wait_seconds:
        kind = Report.BUSY
    elif report.final:
        kind = Report.FAILED if report.code else Report.SUCCEEDED
    elif not report.action:
        kind = Report.DEFERRED if report.code else Report.NOT_RUNNING
    else:
        kind = Report.RUNNING
    if entry is None:
        return HostReported(attempt=attempt, report=kind)
    return HostReported(
        attempt=attempt,
        report=kind,
        is_stored=report.revision <= entry.revision,
        is_rollback_requested=entry.reason_code in (codes.ROLLBACK_REQUESTED, codes.ROLLING_BACK),
    )


def facts_of(state: TurnState, verdict: QuorumEvaluated, now: float) -> EtcdFacts:
    return EtcdFacts(
        quorum=verdict,
        etcd_idle_since=now if state.idle_since is None else state.idle_since,
        turn=state.record,
        has_turn_result=state.result_at is not None,
        turn_problem=state.problem,
    )


def objection(name: str, spec: NodeUpgradeJobSpec, verdict: QuorumEvaluated, now: float) -> Wait | None:
    """Return why the verdict does not let this etcd Node go down, or None if it does."""
    if spec.allow_quorum_loss:
        return None
    if not verdict.known:
        return _unknown(verdict.reason)
    if verdict.valid_until is not None and now >= verdict.valid_until:
        return _unknown(f"the members were last probed at {rfc3339(verdict.observed_at or 0)}")
    if verdict.voters and verdict.nodes is not None and name not in verdict.nodes:
        return _unknown("the last probe did not cover this Node; check etcdmanager.nodeSelector")
    if name not in verdict.critical_nodes:
        return None
    reason = codes.explain(PENDING, codes.QUORUM_AT_RISK, spec.version)
    if verdict.reason:
        without_heading = verdict.reason.split(": ", 1)[-1]
        reason = codes.one_line(f"{reason}: {without_heading.removesuffix('.')}")
    if verdict.voters and verdict.voters < _SMALLEST_WITH_A_SPARE:
        size = "one voter" if verdict.voters == 1 else "two voters"
        remedy = "use" if verdict.voters == 1 else "add or promote a third, or accept the outage and use"
        reason = f"etcd has only {size}, so it loses its quorum while this node restarts; {remedy} {_OVERRIDE}"
    return Wait(WaitCode.ETCD, reason, verdict.valid_until, codes.QUORUM_AT_RISK)


def _unknown(why: str) -> Wait:
    return Wait(
        WaitCode.ETCD, f"it is not known whether etcd needs it for its quorum ({why}); {_OVERRIDE} does not wait"
    )


def one_etcd_node_at_a_time(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Make a server wait while another one is InProgress or has the turn.

    The quorum may survive the loss of either member, but not of both at once.
    """
    name = entry.node_name
    nodes = context.nodes
    facts = context.facts(EtcdFacts)
    verdict = facts.quorum
    if facts.is_preview or not is_server(name, nodes, verdict):
        return ALLOW
    down = (node for node, holder in context.taken.items() if holder.disrupts)
    if other := next((node for node in down if node != name and is_server(node, nodes, verdict)), None):
        if runs_etcd(nodes[name], verdict):
            return Wait(WaitCode.ETCD, f"etcd nodes are upgraded one at a time, and {other} is in progress")
        return Wait(WaitCode.CONTROL_PLANE, f"control planes go one at a time, and {other} is in progress")
    if may_pass(name, facts.turn, verdict.silent_nodes, allows_quorum_loss=bool(job.spec.allow_quorum_loss)):
        return ALLOW
    return _wait_for_turn(Attempt(job.metadata.name, job.metadata.uid, name, entry.attempt), facts) or ALLOW


def _wait_for_turn(attempt: Attempt, facts: EtcdFacts) -> Wait | None:
    turn = facts.turn
    if facts.turn_problem:
        return Wait(WaitCode.ETCD, f"it is not known whose turn it is to go down ({facts.turn_problem})")
    if turn is None or may_take(attempt, turn, has_result=facts.has_turn_result):
        return None
    if turn.member or (facts.has_turn_result and facts.quorum.observed_at is not None):
        return Wait(WaitCode.ETCD, _NEXT_PROBE)
    if facts.has_turn_result:
        remedy = f"if that lasts, repair that server, or run {END_TURN}"
        return Wait(WaitCode.CONTROL_PLANE, f"{turn.describe()}, until its Node is Ready", remedy=remedy)
    return Wait(WaitCode.ETCD, turn.describe(), remedy=f"if that host is idle or switched off, run {END_TURN}")


def wait_for_peers(
    spec: NodeUpgradeJobSpec, name: str, servers: Mapping[str, Node], verdict: QuorumEvaluated
) -> Wait | None:
    """Return why a control plane whose etcd nobody observes may not go down. `servers` may include other Nodes."""
    node = servers.get(name)
    if node is None or verdict.observed_at is not None or spec.allow_quorum_loss or not disrupts(spec, node):
        return None
    if not _runs_api_server(node) or runs_etcd(node, verdict):
        return None
    # Several broken kubelets must not block each other's repair, which leaves their members running.
    if not is_ready(node) and not _may_stop_member(spec, node):
        return None
    peers = (peer for peer in servers.values() if peer is not node and _runs_api_server(peer))
    down = sorted(peer.metadata.name for peer in peers if not is_ready(peer))
    if not down:
        return None
    return Wait(
        WaitCode.CONTROL_PLANE,
        f"etcd may need it for its quorum, because control-plane node {down[0]} is not Ready",
        remedy=f"repair {down[0]}; if it has permanently left the cluster and etcd, "
        f"run `kubectl delete node {down[0]}`",
    )


def _runs_api_server(node: Node) -> bool:
    return not (node.metadata.labels or {}).keys().isdisjoint(API_SERVER_LABELS)


def _may_stop_member(spec: NodeUpgradeJobSpec, node: Node) -> bool:
    target = target_of(node, spec.target)
    return isinstance(work_of(spec), Reboot) or target is None or target.reboots or target.runs_kubeadm


def keeps_etcd_quorum(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Make an etcd node wait until a recent enough verdict says that the quorum survives without it."""
    verdict = context.facts(EtcdFacts).quorum
    node = context.nodes[entry.node_name]
    if context.facts(EtcdFacts).is_preview:
        return ALLOW
    if not runs_etcd(node, verdict):
        return wait_for_peers(job.spec, entry.node_name, context.index.servers, verdict) or ALLOW

    # `allowQuorumLoss` does not lift the rule for etcd's version. That rule decides last, so that it uses a recent
    # probe too.
    version_problem = version_objection(job.spec, node, verdict)
    if job.spec.allow_quorum_loss and not version_problem:
        return ALLOW
    if wait := objection(entry.node_name, job.spec, verdict, context.now):
        return wait
    if verdict.observed_at is not None and verdict.observed_at < _due_at(entry, context):
        return Wait(WaitCode.ETCD, _NEXT_PROBE, verdict.valid_until)
    return version_problem or ALLOW


def _due_at(entry: NodeEntry, context: PlanContext) -> float:
    """Return the earliest time of an etcd probe that may justify starting this node."""
    pending_since = since(entry)
    idle_since = context.facts(EtcdFacts).etcd_idle_since
    if pending_since > context.now:  # the clock has gone back
        return idle_since
    return max(idle_since, pending_since + 1)  # the entry's time is rounded down to seconds


def endangers_quorum(job: NodeUpgradeJob, name: str, servers: Mapping[str, Node], verdict: QuorumEvaluated) -> bool:
    """Return whether etcd needs this assigned node, or may do so, so that it must not go on."""
    is_critical = name in verdict.critical_nodes and kind_of(job).disrupts and not job.spec.allow_quorum_loss
    return is_critical or wait_for_peers(job.spec, name, servers, verdict) is not None


def clear_quorum_risk(job: NodeUpgradeJob, entries: list[NodeEntry], context: PlanContext) -> None:
    """Clear QuorumAtRisk from the nodes that the verdict no longer holds back."""
    for index, entry in enumerate(entries):
        if entry.reason_code != codes.QUORUM_AT_RISK:
            continue
        if objection(entry.node_name, job.spec, context.facts(EtcdFacts).quorum, context.now) is None:
            entries[index] = moved(entry, context.now, PENDING)
