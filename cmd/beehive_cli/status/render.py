"""`beehive status`: the top of the fleet page on one screen. It makes no judgement of its own."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import filterfalse

from msgspec import Struct

from beehive.api.nodes.inventory import HEALTHY, inventory_of
from beehive.api.nodes.node import Node, is_edge
from beehive.api.objects import noderebootpolicy, noderollout, rollout_revisions
from beehive.api.objects.config_rollouts import fields_of, is_config
from beehive.api.objects.etcd import TWO_VOTERS, Turn
from beehive.api.objects.kinds import reference
from beehive.api.objects.waits import WaitCode, WaitStatus, waits_of
from beehive.text import as_sentence, some
from beehive_cli.display.formatting import since, table, wrapped
from beehive_cli.display.phases import policy_phase
from beehive_cli.display.waits import describe_waits
from beehive_cli.etcd import status as etcd
from beehive_cli.job.listing import change_of, phase_of
from beehive_cli.node.summary import NodeSummary, summary
from beehive_cli.status import fleet
from beehive_cli.status.cluster_state import CloudRecords
from beehive_cli.status.old_agents import OldAgents, describe_old_agents, find_old_agents
from modules.etcdmanager.publish.report import Report
from modules.rules.attention import Objects, Problem, find_problems, groups
from modules.rules.attention.jobs import has_ended, is_orphan, owner_uid
from modules.rules.attention.model import AGENT, ETCD, NODE
from modules.rules.attention.results import find_failures
from modules.rules.selection import matched
from modules.taskmanager.codes import nodes as count_of

_MAX_SHOWN = 3
_ACTIVE = (
    "",
    noderollout.PROGRESSING,
    noderollout.AWAITING_APPROVAL,
    noderollout.SUSPENDED,
    noderollout.CATCHING_UP,
    noderollout.ROLLING_BACK,
)
_KIND_NAMES = {AGENT: "agents without a Node", ETCD: "etcd", noderebootpolicy.KIND: "the NodeRebootPolicies"}
_STATE_NAMES = {"notReady": "not Ready", "expiring": "with a certificate that ends within 30 days"}


class Work(Struct, frozen=True):
    """A job, a rollout or a reboot policy that has something left to do."""

    kind: str
    name: str
    phase: str
    title: str
    waits: tuple[WaitStatus, ...]


class EtcdSummary(Struct, frozen=True):
    healthy: bool | None
    """None if there is no current report, or if it cannot tell."""
    message: str


class FleetStatus(Struct, frozen=True, kw_only=True):
    """What the command prints, and what the top of the page shows."""

    headline: str
    """Whether anything needs a person, and what that answer does not cover."""
    summary: list[fleet.AttentionItem]
    """The same as `attention`, with the hosts that have one problem as one item."""
    attention: list[fleet.AttentionItem]
    unreadable: dict[str, str]
    """By kind, why its objects could not be listed."""
    work: list[Work]
    nodes: dict[str, int] | None
    """The number of all Nodes and of those in each state, or None if they could not be listed."""
    versions: dict[str, dict[str, int]]
    """By target and version, the number of nodes."""
    unconnected: list[str]
    """The Nodes that are Ready although their agent has lost its connection."""
    recovered: list[str]
    """The Nodes with a target that has failed since its last change, and is healthy now."""
    interrupted: list[str]
    """The Nodes with a target that has had a series of exits, boots or other interruptions since its upgrade."""
    unselected: dict[str, list[str]]
    """By target that has rollouts, the Nodes with that target which none of them selects."""
    changed_by_hand: dict[str, int]
    """By rollout, the number of Nodes that it leaves alone because somebody has changed them by hand."""
    unmanaged: int
    """The number of Nodes that are not edge nodes and have never had an agent. `versions` leaves them out."""
    old_agents: OldAgents
    etcd: EtcdSummary


def summarize(objects: Objects, records: CloudRecords, now: float, repository: str | None = None) -> FleetStatus:
    """Return the status. `repository` is that of the agent's image, if the chart names one."""
    nodes = [fleet.SummarizedNode(node, summary(node, {})) for node in objects.nodes.values()]
    failed = {result.entry.node_name for result in find_failures(objects.jobs, objects.nodes)}
    states = fleet.find_states([node.summary for node in nodes], failed, now)
    managed = [node for node in nodes if node.summary.connected is not None or is_edge(node.node)]
    counts = {"all": len(nodes), **{state: len(names) for state, names in states.items()}}
    problems = find_problems(objects, now)
    return FleetStatus(
        headline=find_headline(problems, objects.unreadable),
        summary=group_items(problems, now),
        attention=fleet.as_items(problems, now),
        unreadable=dict(objects.unreadable),
        work=list(list_work(objects)),
        nodes=None if NODE in objects.unreadable else counts,
        versions={target: dict(rows) for target, rows in fleet.count_versions(managed).items()},
        unconnected=sorted(name for name in states["offline"] - states["notReady"] if _has_agent(objects.nodes[name])),
        recovered=sorted(node.summary.name for node in nodes if _has_recovered(node.summary)),
        interrupted=sorted(node.summary.name for node in nodes if _has_series(node.summary)),
        unselected=_find_unselected(objects, [node.summary for node in managed]),
        changed_by_hand={one.metadata.name: count for one in objects.rollouts if (count := one.status.changed_by_hand)},
        unmanaged=len(nodes) - len(managed),
        old_agents=find_old_agents(objects, repository),
        etcd=summarize_etcd(records.report, records.turn, now),
    )


def group_items(problems: Sequence[Problem], now: float) -> list[fleet.AttentionItem]:
    """Return the problems, with the hosts that have the same one as one item."""
    return fleet.as_items(map(groups.as_one, groups.group(problems)), now)


def find_headline(problems: Sequence[Problem], unreadable: Mapping[str, str]) -> str:
    if problems:
        return "Needs a person:"
    if unreadable:
        gaps = ", ".join(map(describe_kind, unreadable))
        return f"Nothing needs a person in what could be read. That does not cover {gaps}."
    return "Nothing needs a person."


def describe_kind(kind: str) -> str:
    """Name a key of `Objects.unreadable` in a sentence."""
    return _KIND_NAMES.get(kind, f"the {kind}s")


def _has_agent(node: Node) -> bool:
    inventory = inventory_of(node)
    return not (inventory and inventory.is_uninstalled)


def _has_recovered(node: NodeSummary) -> bool:
    return any(health.failure and health.state == HEALTHY for health in node.health.values())


def _has_series(node: NodeSummary) -> bool:
    return any(health.repeating and not health.failure for health in node.health.values())


def _find_unselected(objects: Objects, nodes: Sequence[NodeSummary]) -> dict[str, list[str]]:
    """Find the hosts that get no release, as a spare does until its new Node has the labels of the old one."""
    selections: dict[str | None, set[str]] = {}
    for rollout in filterfalse(is_config, objects.rollouts):
        names = selections.setdefault(rollout.spec.template.target, set())
        names.update(matched(rollout.spec.job_spec(), objects.nodes))
    unselected: dict[str, list[str]] = {}
    for node in nodes:
        with_rollout = {target or node.default_target for target in selections}
        selected = {target or node.default_target for target, names in selections.items() if node.name in names}
        for name in (with_rollout - selected) & node.targets.keys():
            unselected.setdefault(name, []).append(node.name)
    return {target: sorted(names) for target, names in sorted(unselected.items())}


def list_work(objects: Objects) -> Iterator[Work]:
    """Yield the unfinished work. A rollout or a policy speaks for its jobs."""
    for rollout in objects.rollouts:
        name = rollout.metadata.name
        status = rollout.status
        if status.phase in _ACTIVE or (status.phase == noderollout.COMPLETED and status.pending):
            stage = f' in stage "{status.stage}"' if status.stage else ""
            fields = list(fields_of(rollout.spec.template))
            goal = f"of {some(fields)}" if fields else f"to {rollout_revisions.wanted_version(rollout)}"
            title = f"Rollout {name} {goal} is {status.phase or 'new'}{stage}"
            progress = f"{status.updated:,} of {status.total:,} updated"
            yield Work(rollout.kind, name, status.phase, f"{title}: {progress}", waits_of(status))
    for policy in objects.policies:
        name = policy.metadata.name
        phase = policy.status.phase
        if phase in (noderebootpolicy.REBOOTING, noderebootpolicy.SUSPENDED):
            title = f"Reboot policy {name} is {policy_phase(policy.status)}: {policy.status.pending:,} pending"
            yield Work(policy.kind, name, phase, title, waits_of(policy.status))
    for job in objects.jobs:
        if not has_ended(job) and (not owner_uid(job) or not objects.has_all_owners or is_orphan(job, objects)):
            change = " ".join(filter(None, (job.spec.target, change_of(job))))
            title = f"Job {reference(job)} ({change}) is {phase_of(job)}: {job.status.done or 'none'} done"
            yield Work(job.kind, job.metadata.name, job.status.phase, title, waits_of(job.status))


def summarize_etcd(report: Report | str, turn: Turn | None, now: float) -> EtcdSummary:
    if isinstance(report, str):
        return EtcdSummary(None, f"{as_sentence(report)} At present, {turn.describe()}." if turn else report)
    if why := etcd.stale(report, now):
        return EtcdSummary(None, why)
    answer = f"May a node go down now? {etcd.with_turn(report, turn).may_go_down}"
    if loss := etcd.describe_quorum_loss(report):
        return EtcdSummary(False, f"{loss} {answer}")
    if report.healthy:
        return EtcdSummary(True, f"Healthy. {TWO_VOTERS if report.voters == 2 else answer}")
    return _summarize_doubt(report, turn, now, answer)


def _summarize_doubt(report: Report, turn: Turn | None, now: float, answer: str) -> EtcdSummary:
    """Tell a fault from a check that has not been made, and from the restart of a server by a job."""
    affected = [row.node for row in report.members if row.db_size is None or row.is_doubtful or row.status != "True"]
    if report.unknown and not (affected or report.alarms):
        return EtcdSummary(None, f"Its health is unknown. {answer}")
    if turn and turn.is_assigned and affected == [turn.node] and not etcd.problems_of(report, turn, now):
        return EtcdSummary(False, f"The member on {turn.node} does not count while a job restarts it. {answer}")
    return EtcdSummary(False, f"Not healthy; beehive etcd status says why. {answer}")


def format_status(status: FleetStatus, now: float, screen: int | None, *, shows_all: bool = False) -> list[str]:
    """Return the lines of the text. Unless it `shows_all`, long lists are cut, and say where the rest is."""
    limit = None if shows_all else _MAX_SHOWN
    lines = [*_attention_lines(status, now, limit), "", *_work_lines(status.work, now, limit), "", _node_line(status)]
    if status.unconnected:
        lines.append(f"  Ready, but the agent is not connected: {some(status.unconnected)}. Next: beehive doctor")
    for names, state in (
        (status.recovered, "has failed since its last change, and runs again"),
        (status.interrupted, "is interrupted again and again since its upgrade"),
    ):
        if names:
            lines.append(f"  A service {state}: {some(names)}. Next: beehive node describe {names[0]}")
    lines += [f"  No rollout of {target} selects {some(names)}." for target, names in status.unselected.items()]
    lines += [
        f"  Rollout {name} leaves {count_of(count)} alone after a change by hand. Next: beehive rollout describe {name}"
        for name, count in status.changed_by_hand.items()
    ]
    lines += describe_old_agents(status.old_agents)
    # The command is not wrapped, so that it can be copied.
    command = [f"    {status.old_agents.command}"] if status.old_agents.command else []
    rows = [
        [f"  {target}", ", ".join(f"{count:,} at {version}" for version, count in counts.items())]
        for target, counts in status.versions.items()
    ]
    versions = table(rows, screen=screen) if rows else []
    return [*wrapped(lines, screen), *command, *versions, "", *wrapped([f"etcd: {status.etcd.message}"], screen)]


def describe_gaps(unreadable: Mapping[str, str]) -> Iterator[str]:
    for kind, why in unreadable.items():
        yield f"This status is incomplete, because {describe_kind(kind)} could not be read. {why}"


def _attention_lines(status: FleetStatus, now: float, limit: int | None) -> Iterator[str]:
    yield from describe_gaps(status.unreadable)
    yield status.headline
    items = status.summary if limit else status.attention
    for item in items[:limit]:
        yield f"  {item['title']} ({since(item['since'], now)} ago)" if item["since"] else f"  {item['title']}"
        advice = (item["cause"], as_sentence(item["remedy"]), f"Next: {item['command']}")
        yield from (f"    {line}" for line in advice if line)
    yield from _count_rest(items, limit)


def describe_work(work: Work, now: float) -> list[str]:
    """Say in a few lines what the work does and waits for."""
    if work.phase == noderollout.AWAITING_APPROVAL:  # What needs a person has said the rest.
        return []
    obstacles = [wait for wait in work.waits if wait.code != WaitCode.IN_PROGRESS]
    running = [wait for wait in work.waits if wait.code == WaitCode.IN_PROGRESS]
    return list(describe_waits((*running[:2], *obstacles[:2]), now))


def _work_lines(work: Sequence[Work], now: float, limit: int | None) -> Iterator[str]:
    yield "In progress:" if work else "No work is in progress."
    for item in work[:limit]:
        yield f"  {item.title}"
        yield from (f"    {line}" for line in describe_work(item, now))
    yield from _count_rest(work, limit)


def _count_rest(items: Sequence[object], limit: int | None) -> list[str]:
    return [f"  … and {len(items) - limit:,} more: {groups.LIST_ALL}"] if limit and len(items) > limit else []


def _node_line(status: FleetStatus) -> str:
    counts = status.nodes
    if counts is None:
        return "Nodes: unknown"
    states = [
        f"{count:,} {_STATE_NAMES.get(state, state)}" for state, count in counts.items() if count and state != "all"
    ]
    unmanaged = f", including {status.unmanaged:,} without an agent" if status.unmanaged else ""
    details = f" ({', '.join(states)}; see beehive node list)" if states else ""
    return f"Nodes: {counts['all']:,}{unmanaged}{details}"
