"""Return the nodes that a revision upgraded to their local backups, last first."""

from collections import Counter
from collections.abc import Mapping
from itertools import islice, takewhile

import msgspec

from beehive.api.node import is_ready
from beehive.api.noderollout import ROLLBACK_STAGE
from beehive.api.nodeupgradejob import UNKNOWN, NodeUpgradeJobSpec, Rollback
from beehive.api.version import is_version
from beehive.api.warnings import listed
from modules.rollout.plan.jobs import JOB_SIZE
from modules.rollout.plan.ledger import AT_VERSION, DECLINED, FAILED, OFFLINE, UNSTARTED, UPGRADED, Ledger, Record
from modules.rollout.plan.model import Step
from modules.rollout.plan.upgrading import continued

DONE = "RolledBack"
"""The reason of the step once no node can be rolled back for now."""


def advance(ledger: Ledger) -> Step:
    """Return the next step. A node that was offline is rolled back when it returns; one that failed is not retried."""
    changed = changed_nodes(ledger)
    states = {name: _state(ledger, name) for name in changed}
    startable = {
        name: version
        for name, version in changed.items()
        if is_version(version)
        and (states[name] == UNSTARTED or (states[name] == OFFLINE and name in ledger.observed.online))
    }
    if startable or ledger.open_jobs(ROLLBACK_STAGE):
        return continued(
            ledger, ROLLBACK_STAGE, len(changed), (lambda: _spec(ledger, startable)) if startable else None
        )
    offline = [name for name in changed if states[name] == OFFLINE]
    stuck = [name for name in changed if states[name] != OFFLINE]
    parts = (
        f"to be rolled back when they return: {listed(offline)}" if offline else "",
        f"could not be rolled back: {listed(stuck)}" if stuck else "",
    )
    return Step(reason=DONE, waiting="; ".join(filter(None, parts)))


def changed_nodes(ledger: Ledger) -> dict[str, str]:
    """Return the previous version of each node that has this revision's version through one of its jobs, last first."""
    records = [record for record in ledger.records.values() if _was_changed(ledger, record)]
    records.sort(key=lambda record: (record.entry.since, record.owned.sequence))
    return {record.entry.node_name: record.entry.historic_version for record in reversed(records)}


def _was_changed(ledger: Ledger, record: Record) -> bool:
    """Return whether the node was upgraded, or failed in a way that left the new version installed."""
    entry = record.entry
    if record.state == UPGRADED or entry.reason_code == "NodeUnhealthy":
        return True
    return entry.phase == UNKNOWN and ledger.compare(ledger.observed.nodes[entry.node_name]) == AT_VERSION


def _state(ledger: Ledger, name: str) -> str:
    """Return the state of the node's rollback. A rollback job that was aborted by hand is not replaced."""
    record = ledger.rollbacks.get(name)
    if record is None or (
        record.state in (FAILED, DECLINED, UNSTARTED) and record.owned.attempt < ledger.status.attempt
    ):
        return UNSTARTED
    return DECLINED if record.state == UNSTARTED and not record.owned.stopped else record.state


def _spec(ledger: Ledger, startable: Mapping[str, str]) -> NodeUpgradeJobSpec:
    """Return the spec of the next job. It keeps the template's windows and budget.

    With a drain, Nodes that are not Ready get jobs of their own without it, because no kubelet would end their Pods.
    """
    template, nodes, names = ledger.template, ledger.observed.nodes, list(islice(startable, JOB_SIZE))
    ready = is_ready(nodes[names[0]])
    if template.drain is not None:
        names = list(takewhile(lambda name: is_ready(nodes[name]) == ready, names))
    version = Counter(startable[name] for name in names).most_common(1)[0][0]
    others = {name: startable[name] for name in names if startable[name] != version}
    return msgspec.structs.replace(
        template,
        version=version,
        node_names=tuple(names),
        image_digest_gatter=None,
        check_items=None,
        prefetch=None,
        on_offline="Skip",
        drain=template.drain if ready else None,
        rollback=Rollback(job=ledger.records[names[0]].owned.name, node_versions=others or None),
    )
