"""Judge a reboot policy."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from msgspec.structs import replace

from beehive.api.nodes.inventory import inventory_of
from beehive.api.nodes.node import Node, hold_of
from beehive.api.objects import noderebootpolicy as api
from beehive.api.objects.noderebootpolicy import NodeRebootPolicy, StuckHost
from beehive.api.objects.noderollout import STALLED
from beehive.api.validation import policy_rules
from beehive.api.values.tolerance import weigh
from beehive.environment import parse_time
from beehive.text import listed
from modules.rules.attention import absence, jobs, missed_windows
from modules.rules.attention.model import PATIENCE, Objects, Problem, Topic, changed_at, problem_of, problem_of_waits
from modules.rules.selection import selected


def share_nodes(
    policies: Sequence[NodeRebootPolicy], nodes: Mapping[str, Node]
) -> Iterator[tuple[NodeRebootPolicy, list[str]]]:
    """Yield each policy with its nodes. A node that several policies select belongs to the oldest."""
    taken: set[str] = set()
    for policy in sorted(policies, key=lambda policy: (policy.metadata.creation_timestamp or "", policy.metadata.name)):
        if policy.metadata.deletion_timestamp:
            continue
        # An invalid policy keeps its nodes from the others, which lack its windows and gates.
        selection = api.job_spec(replace(policy.spec, template={}))
        names = [name for name in selected(selection, nodes) if name not in taken]
        taken.update(names)
        yield policy, [] if policy_rules.policy_problems(policy.spec) else names


def judge(policy: NodeRebootPolicy, names: Sequence[str], objects: Objects, now: float) -> Iterator[Problem]:
    """Yield the problems of a policy that has the nodes with these names."""
    status = policy.status
    if status.phase in (api.INVALID, api.STOPPED):
        topic = Topic.INVALID if status.phase == api.INVALID else Topic.FAILED
        problem = problem_of_waits(policy, topic, changed_at(policy, STALLED))
        yield replace(problem, summary="has stopped", occurrence=str(status.last_job))
    elif status.phase == api.IDLE and not names and now >= changed_at(policy) + PATIENCE:
        cause = "no node matches spec.selector, or older policies have them all"
        yield replace(problem_of(policy, Topic.STANDSTILL, 0.0, cause), remedy="label a node, or edit the policy")
    elif not policy.spec.suspend:
        nodes = [objects.nodes[name] for name in names]
        problems = (
            _find_unproved(policy, len(names), now) or _find_standstill(policy, objects, now),
            _find_stuck(policy, now) or _find_missed(policy, objects, now),
            _find_away(policy, nodes, now),
        )
        yield from filter(None, problems)


def _find_unproved(policy: NodeRebootPolicy, size: int, now: float) -> Problem | None:
    """Report rebooted hosts whose interruptions hold up the others, also while those others are switched off."""
    status = policy.status
    if status.pending <= status.stuck or policy_rules.policy_problems(policy.spec):
        return None
    spec = api.job_spec(policy.spec)
    pause = spec.pause_seconds or 0
    # One interruption costs one more pause.
    ends = {
        record.name: max(parse_time(soak.due), parse_time(soak.since) + pause) + pause
        for record in status.hosts or ()
        if (soak := record.soak) and soak.is_interrupted and not (soak.is_proved or soak.failure)
    }
    overdue = [name for name, end in ends.items() if now >= end + PATIENCE]
    if not overdue or weigh(spec.failure_tolerate, len(overdue) + status.failed, size).is_within:
        return None
    cause = f"the rebooted {listed(overdue)} cannot prove the kernel, because of too many interruptions"
    resume = f"beehive reboot-policy resume {policy.metadata.name}"
    problem = problem_of(policy, Topic.STANDSTILL, min(ends.values()), cause, resume)
    return replace(problem, remedy="if the kernel is not the cause, resume the policy")


def _find_standstill(policy: NodeRebootPolicy, objects: Objects, now: float) -> Problem | None:
    status = policy.status
    if status.phase == api.IDLE or policy_rules.policy_problems(policy.spec):
        return None
    open_jobs = jobs.open_jobs_of(policy, objects)
    advanced_at = parse_time(status.progress_time) or max(map(changed_at, open_jobs), default=changed_at(policy))
    pause = api.job_spec(policy.spec).pause_seconds or 0
    soak_end = max((parse_time(record.soak.due) for record in status.hosts or () if record.soak), default=0.0)
    advanced_at = max(advanced_at, soak_end - pause)
    if open_jobs:
        problem = jobs.find_standstill(policy, open_jobs, advanced_at, objects, now)
        return None if problem and problem.topic == Topic.HOSTS_AWAY else problem  # `_find_away` names all of those.
    since = advanced_at + pause
    problem = problem_of_waits(policy, Topic.STANDSTILL, since)
    return problem if now >= since + PATIENCE else None


def _find_stuck(policy: NodeRebootPolicy, now: float) -> Problem | None:
    status = policy.status
    if status.stuck and not status.stuck_hosts:  # A stored status may only count them.
        return problem_of_waits(policy, Topic.HOSTS_STUCK, 0.0)
    stuck = [host for host in status.stuck_hosts or () if now >= parse_time(host.since) + PATIENCE]
    if not stuck:
        return None
    since = min(parse_time(host.since) for host in stuck)
    problem = problem_of(policy, Topic.HOSTS_STUCK, since, _describe(stuck), f"beehive node describe {stuck[0].name}")
    return problem.with_hosts(host.name for host in stuck)


def _find_missed(policy: NodeRebootPolicy, objects: Objects, now: float) -> Problem | None:
    times = policy.status.awaiting_window
    if not times or policy_rules.policy_problems(policy.spec):
        return None
    return missed_windows.judge(policy, Topic.HOSTS_STUCK, times, objects.nodes, api.job_spec(policy.spec), now)


def _describe(stuck: Sequence[StuckHost]) -> str:
    names_by_cause = defaultdict(list)
    for host in stuck:
        names_by_cause[host.message].append(host.name)
    return "; ".join(f"{listed(names)}: {cause}" for cause, names in names_by_cause.items())


def _find_away(policy: NodeRebootPolicy, nodes: Sequence[Node], now: float) -> Problem | None:
    overdue = [node for node in nodes if absence.is_overdue(node, now) and _awaits_reboot(node)]
    if not overdue:
        return None
    return absence.problem_of_overdue(policy, min(map(absence.moved_at, overdue)), overdue)


def _awaits_reboot(node: Node) -> bool:
    inventory = inventory_of(node)
    return inventory is not None and inventory.reboot_pending and hold_of(node) is None
