"""Decide which nodes each stage has yet to put into a job. A node that has been in one stage never enters another."""

import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from beehive.api.node import is_ready
from beehive.api.noderollout import Stage
from beehive.api.noderollout_validate import percentage
from beehive.api.selection import matches
from modules.rollout.plan.ledger import FAILED, OFFLINE, PENDING, RUNNING, UNCHANGED, UPGRADED, Ledger
from modules.rollout.plan.spread import spread


class Share(NamedTuple):
    """The nodes that a stage may still take."""

    stage: Stage
    candidates: list[str]
    wanted: int
    """How many of them it takes."""


def shares(ledger: Ledger, first: int, *, exact: bool = False) -> Iterator[Share]:
    """Yield the share of each stage from index `first` on, assuming that each takes its share in turn.

    Unless `exact` is set, the nodes are not ordered, so the later stages' numbers are estimates.
    """
    stages = ledger.rollout.spec.all_stages()
    names = {stage.name for stage in stages}
    homes = {name: record.owned.stage for name, record in ledger.records.items() if record.owned.stage in names}
    free = ledger.due
    covered = sum(_used(ledger, stage) for stage in stages[:first])
    for index, stage in enumerate(stages[first:], first):
        unplaced = [name for name in free if name not in homes and _fits(ledger, name, stage, stages[index + 1 :])]
        returning = [name for name in free if homes.get(name) == stage.name]
        candidates = _startable(ledger, stage, returning, unplaced)
        used, size = _used(ledger, stage), _size(stage, len(ledger.selected), covered)
        is_limited = size is not None and index < len(stages) - 1
        wanted = min(len(candidates), max(0, (size or 0) - used)) if is_limited else len(candidates)
        share = Share(stage, candidates, wanted)
        yield share
        taken = set(chosen(ledger, share) if exact else candidates[:wanted])
        free = [name for name in free if name not in taken]
        covered += used + wanted


def chosen(ledger: Ledger, share: Share) -> list[str]:
    """Return the nodes that the stage takes, in the order in which they start.

    Nodes that it had before come first, and Nodes that are not Ready last. The stage's earlier nodes take part in the
    spreading, so the order is the same however many jobs it is split into.
    """
    budget, nodes = ledger.template.disruption_budget, ledger.observed.nodes
    candidates, members = set(share.candidates), set(ledger.members[share.stage.name])
    group_by, salt = (budget.group_by if budget else None) or (), ledger.rollout.metadata.name
    ready = {name for name in candidates | members if is_ready(nodes[name])}
    ordered = (*spread(ready, nodes, group_by, salt), *spread(candidates - ready, nodes, group_by, salt))
    taken = sorted((name for name in ordered if name in candidates), key=lambda name: name not in members)
    return taken[: share.wanted]


def _fits(ledger: Ledger, name: str, stage: Stage, later: Sequence[Stage]) -> bool:
    labels = ledger.selected[name].metadata.labels or {}
    if stage.selector is not None:
        return matches(stage.selector, labels)
    return not any(one.selector is not None and matches(one.selector, labels) for one in later)


def _startable(ledger: Ledger, stage: Stage, returning: list[str], unplaced: list[str]) -> list[str]:
    """Leave out the nodes that were offline and still are, and replace such a node only with one that is available."""
    if stage.size is not None and ledger.in_state(stage.name, OFFLINE):
        unplaced = [name for name in unplaced if ledger.is_available(name)]
    return [name for name in returning if ledger.state(name) != OFFLINE or ledger.is_available(name)] + unplaced


def _used(ledger: Ledger, stage: Stage) -> int:
    """Count the nodes that use up the stage's size. A skipped node does not, so another one replaces it."""
    return len(ledger.in_state(stage.name, PENDING, RUNNING, UPGRADED, UNCHANGED, FAILED))


def _size(stage: Stage, total: int, covered: int) -> int | None:
    """Return the stage's number of nodes, or None if it has no size. A percentage is rounded up, to at least 1."""
    share = percentage(stage.size)
    if share is None:
        return stage.size if isinstance(stage.size, int) else None
    return max(1, math.ceil(share * total / 100) - covered)
