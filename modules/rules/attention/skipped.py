"""Find the hosts that a finished job has left out because they were off, and that are back without its change."""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from beehive.api.nodes.inventory import history_key, running_version
from beehive.api.nodes.node import Node, hold_of, is_ready
from beehive.api.objects import nodeupgradejob as api
from beehive.api.objects.kinds import kind_of, reference
from beehive.api.objects.noderollout import KIND as ROLLOUT
from beehive.api.objects.nodeupgradejob import NodeEntry, NodeUpgradeJob
from beehive.api.objects.reasons import ReasonCode
from beehive.api.values.version import is_newer, same
from beehive.environment import parse_time
from beehive.text import listed
from modules.rules.attention import absence, results
from modules.rules.attention.model import Objects, Problem, Topic, problem_of

_UNAVAILABLE = (ReasonCode.NOT_CONNECTED, ReasonCode.NOT_READY)


def judge(job: NodeUpgradeJob, objects: Objects) -> Problem | None:
    """Return one problem for all such hosts. Nothing but a retry would give them the change."""
    lacking = _list_lacking(job, objects)
    back = [node for node, entry in lacking if hold_of(node) is None and _has_returned(node, job, entry)]
    if not back or _was_taken_off(job, objects):
        return None
    names = sorted(node.metadata.name for node in back)
    cause = f"these were unavailable at their turn, and still lack its change: {listed(names)}"
    problem = problem_of(job, Topic.HOSTS_BEHIND, 0.0, cause, f"beehive job retry {reference(job)}")
    return replace(problem, remedy="retry the job, or delete it if they should stay as they are").with_hosts(names)


def _was_taken_off(job: NodeUpgradeJob, objects: Objects) -> bool:
    """Return whether every host that the job has upgraded has gone back since."""
    entries = (entry for entry in job.status.node_status or () if entry.phase == api.SUCCESSFUL)
    upgraded = [objects.nodes[entry.node_name] for entry in entries if entry.node_name in objects.nodes]
    return job.kind == api.KIND and bool(upgraded) and not any(_has_version(job, node) for node in upgraded)


def without_suspected(problems: Sequence[Problem]) -> list[Problem]:
    """Leave out the advice to give more hosts a change that may have broken one. That host's problem comes first."""
    suspects = {problem.suspect for problem in problems}
    return [
        problem
        for problem in problems
        if problem.topic != Topic.HOSTS_BEHIND or problem.kind == ROLLOUT or f"job {problem.name}" not in suspects
    ]


def have_caught_up(job: NodeUpgradeJob, objects: Objects) -> bool:
    """Return whether the hosts that the job has left out have its version, and not only a place in another job."""
    left_out = _list_left_out(job, objects)
    return job.status.phase == api.COMPLETED and all(_has_version(job, node) for node, _ in left_out)


def _list_left_out(job: NodeUpgradeJob, objects: Objects) -> Iterator[tuple[Node, NodeEntry]]:
    kind = kind_of(job)
    # A host that was off has booted since, and one that lacks an image pulls it when it needs it.
    if not (kind.disrupts and kind.needs_target and (job.status.skipped or job.status.failed)):
        return
    for entry in job.status.node_status or ():
        if entry.reason_code in _UNAVAILABLE and entry.node_name in objects.nodes:
            yield objects.nodes[entry.node_name], entry


def _list_lacking(job: NodeUpgradeJob, objects: Objects) -> list[tuple[Node, NodeEntry]]:
    """Return the hosts that lack the job's change, unless a later job has taken them over."""
    lacking = {
        entry.node_name: (node, entry) for node, entry in _list_left_out(job, objects) if not _has_version(job, node)
    }
    for other in objects.jobs if lacking else ():
        if other is job or not _supersedes(other, job):
            continue
        for entry in other.status.node_status or ():
            if entry.node_name in lacking and _takes_over(other, entry, job, *lacking[entry.node_name]):
                del lacking[entry.node_name]
    return list(lacking.values())


def _supersedes(other: NodeUpgradeJob, job: NodeUpgradeJob) -> bool:
    """Any upgrade replaces the version that another has asked for. A configuration job sets only its own fields."""
    return other.kind == job.kind == api.KIND or results.request_of(other) == results.request_of(job)


def _takes_over(other: NodeUpgradeJob, entry: NodeEntry, job: NodeUpgradeJob, node: Node, skip: NodeEntry) -> bool:
    if history_key(node, other.spec.target) != history_key(node, job.spec.target):
        return False
    if entry.phase in (api.PENDING, api.IN_PROGRESS):
        return other.status.phase not in (api.COMPLETED, api.FAILURE)
    is_reported_there = entry.reason_code in _UNAVAILABLE and _has_returned(node, other, entry)
    return entry.since > skip.since and (results.is_served(entry) or is_reported_there)


def _has_version(job: NodeUpgradeJob, node: Node) -> bool:
    if job.kind != api.KIND:
        return False
    version = running_version(node, job.spec.target)
    wanted = job.spec.version_for(node.metadata.name)
    goes_back = job.spec.is_rollback or job.spec.allow_downgrade
    return same(version, wanted) or (not goes_back and is_newer(version, wanted))


def _has_returned(node: Node, job: NodeUpgradeJob, entry: NodeEntry) -> bool:
    """A host that has left again since was back in between, so its nights do not end the problem.

    Neither does a retry during one of them. That replaces the entry, so the job's start stands for the first skip.
    """
    skipped_at = job.status.start_time if job.status.observed_retry else entry.since
    return absence.moved_at(node) > parse_time(skipped_at) or (is_ready(node) and not absence.is_away(node))
