"""Find the hosts on which a change has failed, and those that a change has left broken, whatever the tolerance."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api import blame, installation, proof
from beehive.api.attention import absence
from beehive.api.attention.model import PATIENCE, Objects, Problem, Topic, problem_of
from beehive.api.health import health_of, may_be_unhealthy
from beehive.api.inventory import (
    HEALTHY,
    HOST_SHUTTING_DOWN,
    UNKNOWN_HEALTH,
    Health,
    history_key,
    history_of,
    inventory_of,
    running_version,
)
from beehive.api.kinds import kind_of, reference
from beehive.api.last_change import last_change_on
from beehive.api.node import Node, hold_of, is_ready, ready_changed_at
from beehive.api.nodeupgradejob import FAILURE, IN_PROGRESS, KIND, SUCCESSFUL, UNKNOWN, NodeEntry, NodeUpgradeJob
from beehive.api.reasons import ReasonCode
from beehive.api.rollout_records import installation_key, installation_on
from beehive.api.version import is_newer, same
from beehive.api.work import work_of
from beehive.environment import parse_time

_NEEDED_NOTHING = (ReasonCode.ALREADY_AT_VERSION, ReasonCode.UNCHANGED, ReasonCode.REBOOT_NOT_REQUIRED)
_CHANGED_NOTHING = (
    ReasonCode.NOT_CONNECTED,
    ReasonCode.NOT_READY,
    ReasonCode.NOT_FOUND,
    ReasonCode.CHECK_FAILED,
    ReasonCode.CORDON_FAILED,
    ReasonCode.DRAIN_FAILED,
    ReasonCode.BACK_UP_FAILED,
    ReasonCode.CONFIRMATION_EXPIRED,
)
_NOT_SEEN_HEALTHY = "it has not been seen healthy since this report: "
_AFTERMATH = 3600.0
"""Seconds after a change in which it may be why a host leaves."""


class Result(NamedTuple):
    """How one node has ended in one job."""

    job: NodeUpgradeJob
    entry: NodeEntry

    @property
    def has_failed(self) -> bool:
        return self.entry.phase in (FAILURE, UNKNOWN)


class _Change(NamedTuple):
    """The last change of a target, from a job or from the Node's own record, which outlives the job."""

    node: Node
    target: str | None
    is_of_host: bool
    """Whether it affects all targets, as a reboot does."""
    author: str
    ended: float
    code: str = ""
    failure: str | None = None


# ---- failures that are not repaired ---------------------------------------------------------------------------------


def find_failures(
    jobs: Sequence[NodeUpgradeJob], nodes: Mapping[str, Node], ignored: Sequence[str] = ()
) -> list[Result]:
    """Return each node's last result of each kind and target, if it is a failure that has not been repaired since."""
    failed = {
        entry.node_name
        for job in jobs
        if job.status.failed or job.status.unknown
        for entry in job.status.node_status or ()
        if entry.phase in (FAILURE, UNKNOWN)
    }
    results = _find_last_results(jobs, {name: nodes[name] for name in failed if name in nodes}, ignored)
    return [result for result in results if result.has_failed and not _is_repaired(result, nodes)]


def _find_last_results(
    jobs: Sequence[NodeUpgradeJob], nodes: Mapping[str, Node], ignored: Sequence[str]
) -> Iterable[Result]:
    """Return the last result of each kind and target on these nodes, apart from those with an `ignored` code.

    A failed rollback remains the result until a later job succeeds or the node is repaired.
    """
    if not nodes:
        return ()
    results = [
        Result(job, entry)
        for job in jobs
        for entry in job.status.node_status or ()
        if entry.node_name in nodes
        and entry.reason_code not in ignored
        and (entry.phase in (SUCCESSFUL, FAILURE, UNKNOWN) or entry.reason_code in _NEEDED_NOTHING)
    ]
    last: dict[tuple[str, str, str], Result] = {}
    for result in sorted(results, key=lambda result: result.entry.since):
        job, entry = result
        # `history_key` is the same whether a job names the Node's default target or leaves the target out.
        key = entry.node_name, job.kind, history_key(nodes[entry.node_name], job.spec.target)
        earlier = last.get(key)
        # A later attempt that fails too has not repaired a host which a rollback left broken.
        if entry.phase != SUCCESSFUL and earlier and _is_still_broken(earlier, nodes):
            continue
        last[key] = result
    return last.values()


def _is_still_broken(result: Result, nodes: Mapping[str, Node]) -> bool:
    """Return whether the result is a failed rollback from which the Node has not recovered."""
    return result.entry.reason_code == ReasonCode.ROLLBACK_FAILED and not _is_repaired(result, nodes)


def _is_repaired(result: Result, nodes: Mapping[str, Node]) -> bool:
    """Return whether the Node shows that it has recovered from its failure in this job.

    Only the Node is examined, because the job that repaired it may have been deleted. After a failed rollback, the
    target must be healthy. After any other failed upgrade, it must run the job's version and be working, or have been
    upgraded past that version since. If no health is reported, only such a later upgrade counts.
    """
    job, entry = result
    node = nodes[entry.node_name]
    health = health_of(node, job.spec.target)
    if absence.is_away(node) and absence.moved_at(node) > parse_time(entry.since) + PATIENCE:
        # A host that was repaired and then switched off stays repaired.
        health = next(iter(_last_health(node, job.spec.target).values()), None)
    version = running_version(node, job.spec.target)
    wanted = job.spec.version_for(entry.node_name)
    is_upgrade = job.kind == KIND
    # A newer version counts only if the node did not already run it before this job.
    is_later = is_newer(version, wanted) and version != entry.historic_version
    has_moved_on = is_upgrade and not job.spec.is_rollback and is_later
    if entry.reason_code == ReasonCode.ROLLBACK_FAILED:
        return health.state == HEALTHY if health else has_moved_on
    return has_moved_on or (is_upgrade and same(version, wanted) and health is not None and health.is_working)


def is_served(entry: NodeEntry) -> bool:
    """Return whether the node has got what its job asked for, or had it already."""
    return entry.phase == SUCCESSFUL or entry.reason_code in _NEEDED_NOTHING


def may_have_harmed(entry: NodeEntry) -> bool:
    """Return whether the entry is a failure that may have left its host changed."""
    return entry.phase in (FAILURE, UNKNOWN) and entry.reason_code not in (*_CHANGED_NOTHING, ReasonCode.ROLLED_BACK)


def is_delivered(job: NodeUpgradeJob, objects: Objects) -> bool:
    """Return whether each node has what the job asked for: from it, from a later job for the same, or by hand."""
    served = {
        entry.node_name
        for other in objects.jobs
        if _request_of(other) == _request_of(job)
        for entry in other.status.node_status or ()
        if is_served(entry) and (other is job or entry.since >= (job.metadata.creation_timestamp or ""))
    }
    entries = job.status.node_status or ()
    rest = (entry for entry in entries if entry.node_name not in served)
    return bool(entries) and all(_runs_version(job, objects.nodes.get(entry.node_name)) for entry in rest)


def _request_of(job: NodeUpgradeJob) -> tuple[object, ...]:
    return job.kind, job.spec.target, job.spec.version, work_of(job.spec)


def _runs_version(job: NodeUpgradeJob, node: Node | None) -> bool:
    if node is None or job.kind != KIND or not _is_seen_healthy(node, job.spec.target):
        return False
    return same(running_version(node, job.spec.target), job.spec.version_for(node.metadata.name))


def _is_seen_healthy(node: Node, target: str | None) -> bool:
    works = all(health.is_working for health in _last_health(node, target).values())
    return works and is_ready(node) and not absence.is_away(node)


def _last_health(node: Node, name: str | None, *, of_all: bool = False) -> dict[str, Health]:
    """Return by target what the agent has last reported, even if it has left since."""
    inventory = inventory_of(node)
    if inventory is None:
        return {}
    targets = inventory.targets if of_all else (inventory.target(name),)
    return {target.name: target.health for target in targets if target and target.health}


# ---- broken hosts ---------------------------------------------------------------------------------------------------


def judge(objects: Objects, known: Sequence[Problem], now: float) -> Iterable[Problem]:
    """Return the worst problem of each host that a change has left broken."""
    problems = []
    for result in find_failures(objects.jobs, objects.nodes, _CHANGED_NOTHING):
        change = _change_of(result, objects)
        if change.code in (ReasonCode.ROLLBACK_FAILED, ReasonCode.CONTROL_PLANE_HALTED):  # The host has said so itself.
            if not _is_changing_again(change, objects):
                problems.append(_problem(change, Topic.BROKEN, "it may be out of service"))
        elif kind_of(result.job).disrupts and (problem := _judge_change(change, now)):
            problems.append(problem)
    problems += filter(None, (_judge_change(change, now) for change in _list_other_changes(objects)))
    worst: dict[str, Problem] = {}
    # A problem from the history has no time and names no job, so any other says more. The last change is named.
    problems.sort(key=lambda problem: (not problem.since, problem.order[0], -problem.since))
    for problem in (*_with_shared_outages(problems, objects), *_list_unrecovered(known, objects.nodes)):
        worst.setdefault(problem.name, problem)
    return worst.values()


def _is_changing_again(change: _Change, objects: Objects) -> bool:
    """Return whether a new attempt hides the host's health. A problem that still stands is then a `known` one."""
    health = health_of(change.node, change.target)
    if health is None or health.state != UNKNOWN_HEALTH:
        return False
    entries = (entry for job in objects.jobs if job.status.in_progress for entry in job.status.node_status or ())
    return any(entry.node_name == change.node.metadata.name and entry.phase == IN_PROGRESS for entry in entries)


def _with_shared_outages(problems: Iterable[Problem], objects: Objects) -> Iterator[Problem]:
    """Say so if a rollout has found a broken host's failure on the hosts without its release too."""
    shared = {
        (comparison.name, history_key(objects.nodes[comparison.name], rollout.spec.template.target))
        for rollout in objects.rollouts
        for comparison in rollout.status.comparisons or ()
        if comparison.excuse == blame.SHARED and not comparison.recovered and comparison.name in objects.nodes
    }
    for problem in problems:
        key = problem.name, history_key(objects.nodes[problem.name], problem.target)
        is_shared = problem.topic == Topic.BROKEN and key in shared
        yield replace(problem, cause=f"{problem.cause}, but {blame.EXCUSES[blame.SHARED]}") if is_shared else problem


def _list_unrecovered(known: Sequence[Problem], nodes: Mapping[str, Node]) -> Iterator[Problem]:
    """Yield the earlier problems that still stand, even if a retry or a deletion has erased their evidence."""
    for problem in known:
        node = nodes.get(problem.name)
        if node and hold_of(node) is None and not _is_seen_healthy(node, problem.target):
            cause = _NOT_SEEN_HEALTHY + problem.cause.removeprefix(_NOT_SEEN_HEALTHY)
            yield replace(problem, uid=node.metadata.uid, cause=cause)


def _change_of(result: Result, objects: Objects) -> _Change:
    job, entry = result
    return _Change(
        node=objects.nodes[entry.node_name],
        target=job.spec.target,
        is_of_host=not kind_of(job).needs_target,
        author=f"job {reference(job)}",
        ended=parse_time(entry.since),
        code=entry.reason_code,
        failure=f"{entry.reason_code}: {entry.reason}" if result.has_failed else None,
    )


def _list_other_changes(objects: Objects) -> Iterator[_Change]:
    """Yield the successes in jobs and histories, and the records of rollouts, of the hosts that do not look healthy."""
    suspects = {name: node for name, node in objects.nodes.items() if may_be_unhealthy(node) or not is_ready(node)}
    for node in suspects.values():
        for target, health in _last_health(node, None, of_all=True).items():
            if health.is_broken:
                for _, version in history_of(node, target)[-1:]:
                    yield _Change(node, target, is_of_host=False, author=f"the upgrade to {version}", ended=0.0)
            record = installation_on(node, installation_key(node, target))
            if record is None or record.result not in (installation.SUCCEEDED, installation.FAILED):
                continue
            yield _Change(
                node=node,
                target=target,
                is_of_host=False,
                author=f"rollout {record.rollout}",
                ended=parse_time(record.ended),
                code=record.reason_code,
                failure=record.reason if record.result == installation.FAILED else None,
            )
    yield from _list_of_deleted_jobs(suspects.values(), objects)
    for result in _find_last_results(objects.jobs, suspects, (*_CHANGED_NOTHING, *_NEEDED_NOTHING)):
        if result.entry.phase == SUCCESSFUL and kind_of(result.job).disrupts:
            yield _change_of(result, objects)


def _list_of_deleted_jobs(nodes: Iterable[Node], objects: Objects) -> Iterator[_Change]:
    """Yield the changes that only the Nodes still record, unless a rollout has changed the target since."""
    stored = {job.metadata.uid for job in objects.jobs}
    for node in nodes:
        last = last_change_on(node)
        if last is None or last.uid in stored:
            continue
        later = installation_on(node, installation_key(node, last.target))
        if later is None or later.ended < last.ended:
            code = last.failure_code
            yield _Change(
                node, last.target, last.is_of_host, f"job {last.job}", parse_time(last.ended), code or "", code
            )


def _judge_change(change: _Change, now: float) -> Problem | None:
    """Compare a change with the host's present state. A person who holds a host knows about it."""
    node = change.node
    if change.code in _CHANGED_NOTHING or hold_of(node) is not None:
        return None
    healths = _last_health(node, change.target, of_all=change.is_of_host)
    # A service that was running after the change, and is down without a failure, was stopped by somebody.
    was_running = change.failure is None or change.code == ReasonCode.ROLLED_BACK
    for target, health in healths.items():
        of_target = change._replace(target=target)
        is_stopped = health.is_stopped and (was_running or health.host == HOST_SHUTTING_DOWN)
        if health.is_broken and not (is_stopped or health.is_back):
            return _problem(of_target, Topic.BROKEN, f"{target} is {health.state} ({health.reason or health.failure})")
    if absence.is_away(node):
        return _judge_absence(change, now)
    lapsed_at = parse_time(ready_changed_at(node))
    has_stayed_not_ready = not is_ready(node) and lapsed_at <= change.ended + proof.DAY
    if has_stayed_not_ready and now >= max(change.ended, lapsed_at, absence.moved_at(node)) + PATIENCE:
        return _problem(change, Topic.BROKEN, "its Node is not Ready")
    return None


def _judge_absence(change: _Change, now: float) -> Problem | None:
    """Report a host that has left during a failed change, or soon after one that has succeeded."""
    left_at = absence.moved_at(change.node)
    is_related = left_at <= change.ended if change.failure else 0 < left_at < change.ended + _AFTERMATH
    # A failed reboot is no usual absence.
    is_overdue = (change.is_of_host and change.failure) or absence.is_overdue(change.node, now)
    if is_related and is_overdue:
        return _problem(change, Topic.LOST, "it is not connected")
    return None


def _problem(change: _Change, topic: Topic, state: str) -> Problem:
    if change.code == ReasonCode.ROLLBACK_FAILED:
        topic = Topic.ROLLBACK_FAILED
    outcome = f"failed there with {change.failure}" if change.failure else "changed it"
    problem = problem_of(change.node, topic, change.ended, f"{state} after {change.author} {outcome}")
    return replace(problem, target=change.target)
