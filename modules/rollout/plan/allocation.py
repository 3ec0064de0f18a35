"""Divide the nodes among the stages. A started node stays in its stage, and every other follows today's spec."""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import chain, islice
from typing import NamedTuple

from beehive.api import noderollout as api
from beehive.api.node import Node
from beehive.api.noderollout import Stage, StageStatus
from beehive.api.noderollout_validate import RESERVED_STAGES, percentage
from beehive.api.nodeupgradejob import IN_PROGRESS, SUCCESSFUL
from beehive.api.selection import matches
from modules.rollout.plan.classify import CHANGED, DUE, OFFLINE, QUEUED, RETURNED, STARTED_STATES, UPDATED, Snapshot
from modules.rollout.plan.spread import Shuffle, spread


class Share(NamedTuple):
    """The nodes of one stage."""

    stage: Stage
    members: list[str]
    """The nodes that it has started or skipped."""
    counts: Counter[str]
    """The number of its members by state."""
    queued: list[str]
    """The nodes that wait in its jobs, as far as they still belong to it."""
    candidates: list[str]
    wanted: int
    """How many of the candidates it has yet to put into a job."""
    reached: int = 0
    """The value for `StageStatus.reached`."""


def allocate(snapshot: Snapshot, *, exact: bool = False) -> list[Share]:
    """Return the share of each stage, assuming that each takes its share in turn.

    Unless `exact` is set, the candidates are not ordered, so the later stages' numbers are estimates. The nodes of a
    stage that was renamed or removed go to the first one that has room for them, so that the edit starts no more nodes.
    """
    stages, rows = snapshot.rollout.spec.all_stages(), snapshot.status.stages or ()
    labels = {*RESERVED_STAGES, *(stage.name for stage in stages)}
    homeless = [name for label, names in snapshot.by_stage.items() if label not in labels for name in names]
    free = snapshot.find(QUEUED, DUE)
    if snapshot.status.abandoned is not None:
        free = [name for name in free if not snapshot.is_reverting(name)]
    shares, covered = [], 0
    for index, (stage, row) in enumerate(zip(stages, rows, strict=True)):
        later, members = stages[index + 1 :], snapshot.by_stage[stage.name]
        size = _find_size(stage, len(snapshot.selected), covered) if later else None
        counts = Counter(map(snapshot.states.__getitem__, members))
        limit, used = len(snapshot.nodes) if size is None else size, sum(counts[state] for state in STARTED_STATES)
        moved = _select(snapshot, snapshot.filter(homeless, *STARTED_STATES), stage, later)[: max(0, limit - used)]
        members, used, homeless = [*members, *moved], used + len(moved), _without(homeless, moved)
        counts.update(snapshot.states[name] for name in moved)
        known = counts[UPDATED] + counts[CHANGED] + counts[RETURNED]
        share = Share(stage, members, counts, [], [], 0, max(row.reached, known + _count_deleted(snapshot, stage)))
        used += share.reached - known
        if row.phase != api.PASSED:
            share = _fill(snapshot, share, row, _select(snapshot, free, stage, later), max(0, limit - used))
            taken = choose(snapshot, share) if exact else share.candidates[: share.wanted]
            free = _without(free, (*share.queued, *taken)) if later else []
        shares.append(share)
        covered += used + len(share.queued) + share.wanted
    return shares


def _count_deleted(snapshot: Snapshot, stage: Stage) -> int:
    """Count the nodes that the stage's jobs are upgrading or have upgraded, and whose Nodes no longer exist."""
    statuses, nodes = (one.job.status for one in snapshot.jobs if one.stage == stage.name), snapshot.observed.nodes
    gone = [entry for status in statuses for entry in status.node_status or () if entry.node_name not in nodes]
    return sum(one.phase in (IN_PROGRESS, SUCCESSFUL) for one in gone)


def _fill(snapshot: Snapshot, share: Share, row: StageStatus, fitting: list[str], room: int) -> Share:
    """Give a stage as many nodes as it has room for. Those that wait in its jobs keep their place."""
    in_jobs = {name for name in snapshot.find(QUEUED) if _queued_for(snapshot, name) == share.stage.name}
    queued, candidates = [name for name in fitting if name in in_jobs], _without(fitting, in_jobs)
    if row.soak_start_time or (share.stage.size is not None and share.counts[OFFLINE]):
        candidates = list(filter(snapshot.is_available, candidates))  # Otherwise it would wait for them again.
    wanted = min(len(candidates), max(0, room - len(in_jobs)))
    return share._replace(queued=queued[:room], candidates=candidates, wanted=wanted)


def _queued_for(snapshot: Snapshot, name: str) -> str:
    found = snapshot.find_unstarted(name)
    return found.owned.stage if found else ""


def choose(snapshot: Snapshot, share: Share, limit: int | None = None) -> list[str]:
    """Return the candidates that the stage takes, or the first `limit` of them, in the order in which they start.

    kubeadm's control plane comes first, then the nodes that it had before, and Nodes that are not Ready last. The
    stage's earlier nodes take part in the spreading, so the order is the same however many jobs it is split into.
    """
    budget, nodes, seen = snapshot.template.disruption_budget, snapshot.observed.nodes, snapshot.nodes
    candidates = set(share.candidates)
    group_by, salt = (budget.group_by if budget else None) or (), snapshot.rollout.metadata.name
    special = {
        name: one
        for name, one in seen.items()
        if not one.is_ready or one.is_control_plane or (one.record and name in candidates)
    }
    not_ready = {name for name, one in special.items() if not one.is_ready}
    shuffle = snapshot.observed.cache.setdefault(f"shuffle {share.stage.name}", Shuffle(salt))
    last = spread(Shuffle(salt)(candidates & not_ready), nodes, group_by, candidates)
    ready = shuffle(candidates.union(share.members, share.queued) - not_ready)
    taken: Iterable[str] = chain(spread(ready, nodes, group_by, candidates), last)
    if former := {name for name in special if name in candidates and _was_in(snapshot, name, share.stage)}:
        taken = sorted(taken, key=lambda name: name not in former)
    if first := {name for name, one in special.items() if one.is_control_plane and name in candidates}:
        taken = sorted(taken, key=lambda name: name not in first)
    return list(islice(taken, share.wanted if limit is None else min(limit, share.wanted)))


def _was_in(snapshot: Snapshot, name: str, stage: Stage) -> bool:
    record = snapshot.nodes[name].record
    return record is not None and record.stage == stage.name and snapshot.is_of_revision(record)


def _select(snapshot: Snapshot, names: list[str], stage: Stage, later: Sequence[Stage]) -> list[str]:
    """Return the nodes whose labels fit the stage. One without a selector leaves out the nodes of later selectors."""
    nodes = snapshot.observed.nodes
    if stage.selector is not None:
        return [name for name in names if is_in_scope(nodes[name], stage)]
    reserving = [one for one in later if one.selector is not None]
    return (
        [name for name in names if not any(is_in_scope(nodes[name], one) for one in reserving)] if reserving else names
    )


def is_in_scope(node: Node, stage: Stage) -> bool:
    """Return whether the stage's selector, if it has one, matches the node."""
    return stage.selector is None or matches(stage.selector, node.metadata.labels or {})


def _without(names: list[str], others: Sequence[str] | set[str]) -> list[str]:
    excluded = set(others)
    return [name for name in names if name not in excluded] if excluded else names


def _find_size(stage: Stage, total: int, covered: int) -> int | None:
    """Return the stage's number of nodes, or None if it has no size. A percentage is rounded up, to at least 1."""
    share = percentage(stage.size)
    if share is None:
        return stage.size if isinstance(stage.size, int) else None
    return max(1, math.ceil(share * total / 100) - covered)
