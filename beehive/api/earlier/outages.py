"""Add to a Node what releases up to 0.8.0 have stored only in their jobs, or without an entry for an outage."""

from collections.abc import Iterator, Sequence

import msgspec
from msgspec.structs import replace

from beehive.api.nodes import installed_release
from beehive.api.nodes.inventory import HOST_RECOVERING, UNKNOWN_HEALTH, Inventory, history_key, inventory_of, target_of
from beehive.api.nodes.last_change import CHANGED_NOTHING, LAST_CHANGE, LastChange, last_change_of, last_change_on
from beehive.api.nodes.node import Node
from beehive.api.nodes.outages import OUTAGES, Outages, after_change, after_entry, encode_outages, outages_on
from beehive.api.nodes.rollout_records import installation_key, installation_on
from beehive.api.objects.nodeupgradejob import NodeEntry, NodeUpgradeJob
from beehive.api.objects.reasons import ReasonCode
from beehive.environment import parse_time

_DAY = 86400
_Result = tuple[NodeUpgradeJob, NodeEntry]


def with_records(node: Node, in_jobs: Sequence[_Result]) -> Node:
    """Return the Node with the records of today's release. `in_jobs` has its last results in the jobs that disrupt."""
    last = last_change_on(node)
    known_until = last.ended if last and last.keeps_outages else ""
    changes: list[tuple[LastChange, _Result | str]] = [*_list_on_node(node, last)]
    changes += [(last_change_of(*result), result) for result in in_jobs]
    # Of each target, the last change counts. A job says more than the Node's record of the same change.
    changes.sort(key=lambda item: item[0].ended)
    by_target = {(change.is_of_host, history_key(node, change.target)): (change, more) for change, more in changes}
    for change, more in sorted(by_target.values(), key=lambda item: item[0].ended):
        if change.ended <= known_until:
            continue
        if last is None or change.ended >= last.ended:
            node = _annotated(node, LAST_CHANGE, msgspec.json.encode(change).decode())
        if change.failure_code is not None and _may_still_matter(change, node):
            outages: Outages
            outages = after_change(node, change, more) if isinstance(more, str) else after_entry(node, change, *more)
            node = _annotated(node, OUTAGES, encode_outages(outages))
    return node


def _list_on_node(node: Node, last: LastChange | None) -> Iterator[tuple[LastChange, str]]:
    """Yield the changes that the Node records, each with the text of its failure."""
    if last and last.failure_code != ReasonCode.CONTROL_PLANE_HALTED:  # Its end is known only with the job's version.
        yield last, ""
    for target in (inventory_of(node) or Inventory()).targets:
        record = installation_on(node, installation_key(node, target.name))
        if record is None or record.reason_code in (*CHANGED_NOTHING, ReasonCode.CONTROL_PLANE_HALTED):
            continue
        if record.result in (installed_release.SUCCEEDED, installed_release.FAILED):
            code = record.reason_code if record.result == installed_release.FAILED else None
            change = LastChange(job="", uid="", ended=record.ended, target=target.name, failure_code=code)
            yield replace(change, rollout=record.rollout), record.reason


def _may_still_matter(change: LastChange, node: Node) -> bool:
    """Nothing says whether such a failure was repaired. Assume so if the target's trouble is of a later date."""
    target = target_of(node, change.target)
    if target is None or target.health is None:
        return True
    if outage := outages_on(node).get(target.name):
        return parse_time(outage.since) <= parse_time(change.ended) + _DAY
    return (target.health.state, target.health.host) != (UNKNOWN_HEALTH, HOST_RECOVERING)


def _annotated(node: Node, key: str, value: str) -> Node:
    annotations = {**(node.metadata.annotations or {}), key: value}
    return replace(node, metadata=replace(node.metadata, annotations=annotations))
