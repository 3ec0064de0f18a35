"""`beehive rollout plan`: apply the controller's own rules to the current Nodes. No I/O is performed."""

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec
from msgspec import Struct

from beehive.api import noderollout as api
from beehive.api.node import Node, is_ready
from beehive.api.noderollout import NodeRollout, Stage
from beehive.api.noderollout_validate import rollout_warnings
from beehive.api.nodeupgradejob import NodeUpgradeJob
from beehive.api.tolerance import tolerance
from beehive.environment import rfc3339
from beehive.text import some
from modules.console.output import format_duration, table, wrapped
from modules.rollout.plan.allocation import chosen, shares
from modules.rollout.plan.claims import claims
from modules.rollout.plan.jobs import owned_jobs
from modules.rollout.plan.ledger import DECLINED, UPGRADED, Ledger
from modules.rollout.plan.model import Observed
from modules.rollout.plan.planner import current_revision
from modules.taskmanager.codes import nodes as count_of


class Cluster(Struct, frozen=True):
    """The objects that a plan depends on."""

    rollouts: Sequence[NodeRollout]
    jobs: Sequence[NodeUpgradeJob]
    nodes: Mapping[str, Node]


class Preview(Struct, frozen=True):
    """What a rollout would do from now on."""

    ledger: Ledger
    stages: list[tuple[Stage, list[str]]]
    """The stages that have not passed, each with the nodes that it has yet to put into a job."""
    lost: Mapping[str, str]


def ledger_of(rollout: NodeRollout, cluster: Cluster, now: float) -> tuple[Ledger, Mapping[str, str]]:
    """Return the rollout's ledger and the nodes that older rollouts have. Every agent is taken to be connected."""
    others = (one for one in cluster.rollouts if one.metadata.uid != rollout.metadata.uid)
    claim = claims((*others, rollout), cluster.nodes)[rollout.metadata.uid]
    owned, observed = owned_jobs(rollout, cluster.jobs), Observed(now=now, nodes=cluster.nodes, online=cluster.nodes)
    return Ledger(rollout, current_revision(rollout, owned), owned, claim, observed), claim.lost


def preview(rollout: NodeRollout, cluster: Cluster, now: float) -> Preview:
    """Preview a new rollout, or an edit if one of this name exists."""
    stored = next((one for one in cluster.rollouts if one.metadata.name == rollout.metadata.name), None)
    new = msgspec.structs.replace(rollout.metadata, uid="new", creation_timestamp=rfc3339(now + 1))
    whole = (
        msgspec.structs.replace(stored, spec=rollout.spec) if stored else NodeRollout(metadata=new, spec=rollout.spec)
    )
    ledger, lost = ledger_of(whole, cluster, now)
    rows = ledger.status.stages or ()
    first = next((index for index, row in enumerate(rows) if row.phase != api.PASSED), len(rows))
    return Preview(ledger, [(share.stage, chosen(ledger, share)) for share in shares(ledger, first, exact=True)], lost)


def plain(expected: Preview) -> dict[str, Any]:
    """Return the preview for `-o json`."""
    ledger = expected.ledger
    return {
        "name": ledger.rollout.metadata.name,
        "version": ledger.template.version,
        "revision": ledger.status.revision,
        "selected": len(ledger.selected),
        "updated": ledger.counts()[UPGRADED],
        "stages": [{"name": stage.name, "nodes": names} for stage, names in expected.stages],
        "conflicts": dict(expected.lost),
        "warnings": warnings(expected),
    }


def lines(expected: Preview, *, everything: bool = False, screen: int | None = None) -> list[str]:
    """Format the preview. `everything` names all nodes."""
    ledger, template, counts = expected.ledger, expected.ledger.template, expected.ledger.counts()
    failure = "rolls back" if ledger.rollout.spec.on_failure == api.ROLL_BACK else "halts"
    head = [
        f"Rollout {ledger.rollout.metadata.name} to {template.version}, revision {ledger.status.revision}: "
        f"{count_of(len(ledger.selected))} selected, {counts[UPGRADED]:,} at the version, "
        f"{counts[DECLINED]:,} left alone.",
        f"It upgrades {template.concurrency:,} at a time, and {failure} if a stage fails.",
    ]
    rows = [["STAGE", "NODES", "MAY FAIL", "THEN", "WHICH"]]
    for stage, names in expected.stages:
        tolerated = tolerance(template.failure_tolerate).max_failures(len(names) + len(ledger.members[stage.name]))
        which = ", ".join(names) if everything else some(names)
        rows.append([stage.name, f"{len(names):,}", f"{tolerated:,}", gates(stage), which or "-"])
    body = (
        table(rows, screen=screen)
        if expected.stages
        else [f"All stages have passed. To catch up: {some(ledger.due) or 'none'}"]
    )
    return [*wrapped(head, screen), "", *body, *wrapped((f"Warning: {one}" for one in warnings(expected)), screen)]


def gates(stage: Stage) -> str:
    """Say what follows a stage's jobs, as in `soak 1h, 2 checks, approval`."""
    checks = len(stage.checks or ())
    parts = (
        f"soak {format_duration(stage.soak_seconds)}" if stage.soak_seconds else "",
        f"{checks} check{'s' * (checks > 1)}" if checks else "",
        "approval" if stage.approval == api.MANUAL else "",
    )
    return ", ".join(filter(None, parts)) or "-"


def warnings(expected: Preview) -> list[str]:
    """Return what may surprise the author, including the stages that would wait."""
    ledger = expected.ledger
    found = rollout_warnings(ledger.rollout.spec)
    if expected.lost:
        found.append(
            f"left to the older rollout {some(sorted(set(expected.lost.values())))}: {some(list(expected.lost))}"
        )
    if ledger.status.failure is not None:
        found.append("this revision has stopped; it continues only after a retry")
    if not ledger.selected:
        return [*found, "no node is selected, so the first stage will wait"]
    for stage, names in expected.stages:
        if ledger.members[stage.name]:
            continue
        if names and not any(is_ready(ledger.selected[name]) for name in names):
            found.append(f"stage {stage.name} has no Ready node, and will wait for one")
        elif not names and ledger.due and stage.selector is not None:
            found.append(
                f"stage {stage.name} has no node to upgrade, and will wait unless one runs the version already"
            )
    return found
