"""Find out what each node runs now, and what the rollout last did to it.

The Node, its host's inventory and the jobs may each hold a record of the last attempt. The newest one counts, so the
loss of a job or of a Node changes nothing.
"""

import math
from collections.abc import Sequence
from typing import Any, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from beehive.api import nodeupgradejob as job_api
from beehive.api.installation import SUCCEEDED, Installation
from beehive.api.inventory import TargetInfo, history_of, running_version, target_of
from beehive.api.kubeadm import upgrades_control_plane
from beehive.api.limits import MAX_VERSION_LENGTH
from beehive.api.node import CORDON, Node, is_ready
from beehive.api.noderollout import NodeRollout
from beehive.api.nodeupgradejob import NodeEntry
from beehive.api.rollout_records import installation_key, installation_of, installation_on
from beehive.api.version import is_newer, same
from modules.rollout.plan.changes import Version
from modules.rollout.plan.jobs import OwnedJob, list_entries, seconds
from modules.rollout.plan.model import Claim, Observed

_REPORT_DELAY = 300.0
"""Seconds after an attempt in which an inventory that does not mention the attempt may still be from before it."""


class JobEntry(NamedTuple):
    """A node's entry in one of the rollout's jobs."""

    owned: OwnedJob
    entry: NodeEntry


class ObservedNode(Struct, frozen=True, kw_only=True, gc=False):
    """What is known about one node, for the rollout's target."""

    node: Node
    version: str
    """The version that it runs, or an empty string if that is not known."""
    has_target: bool
    is_ready: bool
    is_control_plane: bool = False
    """Whether the rollout replaces the static Pods of its control plane."""
    record: Installation | None = None
    """The last attempt of this rollout, unless another rollout has started the node since."""
    last_success: Installation | None = None
    """The host's own record of this rollout's last attempt that succeeded."""
    backups: tuple[str, ...] | None = None
    """The versions that the host can return to, or None if it has not listed them since the last attempt."""
    withdrawn: str = ""
    """The version from which somebody last rolled the node back, without a rollout."""
    is_in_progress: bool = False
    unstarted: JobEntry | None = None
    """Its entry in the newest job that has it, if that job has skipped it or has yet to start it."""
    follows_presence: bool = False
    """Whether these facts depend on whether its agent is connected."""
    recheck_at: float | None = None
    """When these facts are expected to change through time alone."""
    valid_until: float = math.inf
    """Until when they cannot change through time alone."""


_Entries = dict[str, JobEntry]


class _Observation(Struct, gc=False):
    """A node's facts from an earlier pass, with what they were derived from apart from the Node."""

    last: JobEntry | None
    is_selected: bool
    is_online: bool
    seen: ObservedNode

    def still_holds(self, node: Node, last: JobEntry | None, is_selected: bool, is_online: bool, now: float) -> bool:
        """Return whether the same facts would follow from these inputs."""
        return (
            (self.seen.node is node or self.seen.node == node)
            and (self.last is last or _is_same_entry(self.last, last))
            and self.is_selected == is_selected
            and (self.is_online == is_online or not self.seen.follows_presence)
            and now < self.seen.valid_until
        )


class _Pass(NamedTuple):
    """What an earlier pass observed, and from what."""

    settings: tuple[str | None, str]
    nodes: Version
    selected: Version
    online: frozenset[str]
    observations: dict[str, _Observation]
    seen: dict[str, ObservedNode]
    expiring: dict[str, float]
    """The finite values of `valid_until`."""


def observe_nodes(
    rollout: NodeRollout, owned: Sequence[OwnedJob], claim: Claim, observed: Observed, unrecorded: str
) -> dict[str, ObservedNode]:
    """Observe the selected nodes, and all others that the rollout has started or put into a job.

    `unrecorded` is the status's `unrecordedVersion`.
    """
    former: _Pass | None = observed.cache.pop("nodes", None)  # A pass that fails must leave nothing half updated.
    started, unstarted, touched = _index_entries(owned, observed.cache)
    nodes, selected, online, now = observed.nodes, claim.nodes, observed.online, observed.now
    mention, settings = f'"rollout":"{rollout.metadata.name}"', (rollout.spec.template.target, unrecorded)

    def matters(name: str) -> bool:
        return name in selected or name in started or name in unstarted or _mentions(nodes[name], mention)

    this = _Pass(settings, Version(nodes), Version(selected), frozenset(online), {}, {}, {})
    cache = former.observations if former and former.settings == settings else {}
    changed = _find_changed(this, former, touched, now) if former and cache else None
    names = [name for name in changed or () if name in nodes]
    if former and changed is not None and all(matters(name) == (name in cache) for name in names):
        this = this._replace(observations=cache, seen=former.seen, expiring=former.expiring)
    else:
        names = list(nodes)
    for name in filter(matters, names):
        node, known = nodes[name], cache.get(name)
        is_selected, last, is_online = name in selected, started.get(name), name in online
        if known is None or not known.still_holds(node, last, is_selected, is_online, now):
            seen = _observe_node(rollout, node, last, observed, unrecorded if is_selected else "")
            known = _Observation(last, is_selected, is_online, seen)
        known.last, this.observations[name], this.seen[name] = last, known, known.seen
        this.expiring.pop(name, None)
        if known.seen.valid_until < math.inf:
            this.expiring[name] = known.seen.valid_until
    observed.cache["nodes"] = this
    return _add_unstarted(this.seen, unstarted)


def _add_unstarted(seen: dict[str, ObservedNode], unstarted: _Entries) -> dict[str, ObservedNode]:
    """Return a copy of the facts in which each node has its entry that has not started."""
    found = dict(seen)
    for name, waiting in unstarted.items():
        if name in found and not _was_replaced(found[name].node, waiting.entry):
            found[name] = replace(found[name], unstarted=waiting)
    return found


def _find_changed(this: _Pass, former: _Pass, touched: set[str], now: float) -> set[str] | None:
    """Return the nodes whose facts may differ from those of the former pass, or None if any may."""
    replaced = this.nodes.replaced_since(former.nodes)
    if replaced is None or not this.selected.has_keys_of(former.selected):
        return None
    expired = (name for name, until in former.expiring.items() if until <= now)
    return touched.union(replaced, this.online ^ former.online, expired)


def _index_entries(owned: Sequence[OwnedJob], cache: dict[str, Any]) -> tuple[_Entries, _Entries, set[str]]:
    """Return each node's entry in the newest job that has started it, and in any newer one that has not.

    The third result names the nodes of the jobs that were created, changed or deleted since the last call.
    """
    started: _Entries = {}
    unstarted: _Entries = {}
    touched: set[str] = set()
    former, cache["jobs"] = cache.get("jobs", {}), {}
    for one in owned:
        job, begun, waiting = former.pop(one.name, (None, {}, {}))
        if job is not one.job:
            touched.update(begun, waiting)
            begun, waiting = {}, {}
            for entry in list_entries(one.job):
                has_started = entry.phase != job_api.PENDING and _has_started(entry)
                (begun if has_started else waiting)[entry.node_name] = JobEntry(one, entry)
            touched.update(begun, waiting)
        cache["jobs"][one.name] = one.job, begun, waiting
        started.update(begun)
        for name in unstarted.keys() & begun.keys():
            del unstarted[name]
        unstarted.update(waiting)
    for _, begun, waiting in former.values():
        touched.update(begun, waiting)
    return started, unstarted, touched


def _mentions(node: Node, text: str) -> bool:
    return any(text in value for value in (node.metadata.annotations or {}).values())


def _is_same_entry(one: JobEntry | None, other: JobEntry | None) -> bool:
    return one is not None and other is not None and (one.owned.name, one.entry) == (other.owned.name, other.entry)


def _has_started(entry: NodeEntry) -> bool:
    """Return whether the node was given a slot, as opposed to being ended by a gate."""
    return entry.phase not in (job_api.FAILURE, job_api.SKIPPED) or bool(entry.historic_version or entry.revision)


class _Freshness(NamedTuple):
    """How far a node's inventory can be trusted to show the result of its last attempt."""

    is_reported: bool
    """Whether the inventory mentions that attempt, or there was none."""
    settles_at: float = 0.0
    """From when an inventory that does not mention the attempt counts as current."""
    follows_presence: bool = False
    """Whether it matters that the agent is connected."""
    is_settled: bool = False
    """Whether the agent is connected and has had the time to report."""


def _find_freshness(
    node: Node, record: Installation | None, target: TargetInfo | None, observed: Observed
) -> _Freshness:
    if record is None or target is None:
        return _Freshness(is_reported=record is None)
    is_reported = target.installation is not None and target.installation.order >= record.order
    settles_at = 0.0 if is_reported else seconds(record.ended) + _REPORT_DELAY
    is_settled = node.metadata.name in observed.online and observed.now >= settles_at
    return _Freshness(is_reported, settles_at, follows_presence=True, is_settled=is_settled)


def _observe_node(
    rollout: NodeRollout,
    node: Node,
    started: JobEntry | None,
    observed: Observed,
    unrecorded: str,
) -> ObservedNode:
    name, wanted = rollout.metadata.name, rollout.spec.template.target
    target = target_of(node, wanted)
    shown = running_version(node, wanted)[: 2 * MAX_VERSION_LENGTH]
    history = history_of(node, wanted)

    on_node = installation_on(node, installation_key(node, wanted))
    on_host = target.installation if target else None
    record = _newest_record(node, on_node, on_host, started, shown) or _infer_record(name, history, unrecorded)
    freshness = _find_freshness(node, record, target, observed)
    version = shown if record is None else _find_version(node, record, target, shown, history, freshness)
    if record and record.result == SUCCEEDED and freshness.is_settled and _was_reinstalled(target, record):
        record, history = None, []

    is_in_doubt = record is not None and target is not None and not same(target.version, version)
    settles_later = freshness.settles_at > observed.now
    return ObservedNode(
        node=node,
        version=version,
        has_target=target is not None or not wanted,
        is_ready=is_ready(node),
        is_control_plane=upgrades_control_plane(rollout.spec.template, node),
        record=_own_record(record, name),
        last_success=_own_record(on_host, name),
        backups=target.backups if target and freshness.is_reported else None,
        withdrawn=_find_withdrawn(record, target, history, version),
        is_in_progress=started is not None and started.entry.phase == job_api.IN_PROGRESS,
        follows_presence=freshness.follows_presence,
        recheck_at=freshness.settles_at if is_in_doubt and settles_later else None,
        valid_until=freshness.settles_at if settles_later else math.inf,
    )


def _own_record(record: Installation | None, rollout: str) -> Installation | None:
    """Return the record unless it belongs to another rollout."""
    return record if record and record.rollout == rollout else None


def _newest_record(
    node: Node, on_node: Installation | None, on_host: Installation | None, started: JobEntry | None, shown: str
) -> Installation | None:
    """Return the record of the last attempt. Of several records of one attempt, prefer the one that knows the most."""
    record = on_node
    if started and (on_node is None or on_node.order <= started.owned.order):
        record = _merge_entry(node, on_node, started, shown)
    if on_host is None or (record is not None and record.order > on_host.order):
        return record
    return record if record is not None and record.order == on_host.order and record.result else on_host


def _merge_entry(node: Node, on_node: Installation | None, started: JobEntry, shown: str) -> Installation | None:
    """Return the record of a job's entry. The Node has it only after the uncordon, and never if 0.2.0 ran the job."""
    is_same_job = on_node is not None and on_node.order == started.owned.order
    if on_node and is_same_job and on_node.result and on_node.ended == started.entry.since:
        return on_node
    record = installation_of(started.owned.job, started.entry)
    if record and _was_replaced(node, started.entry) and not (record.result == SUCCEEDED and same(shown, record.runs)):
        return on_node
    return replace(record, stage=on_node.stage) if record and on_node and is_same_job else record


def _was_replaced(node: Node, entry: NodeEntry) -> bool:
    """Return whether the Node was created after the entry ended, so that the entry may be about another host."""
    has_ended = entry.phase not in (job_api.PENDING, job_api.IN_PROGRESS) and bool(entry.since)
    return has_ended and (node.metadata.creation_timestamp or "") > entry.since


def _infer_record(rollout: str, history: Sequence[tuple[str, str]], unrecorded: str) -> Installation | None:
    """Return the record that Beehive 0.2.0 did not write, if the Node's last upgrade was to the rollout's version."""
    if not (unrecorded and history and same(history[-1][1], unrecorded)):
        return None
    return Installation(
        rollout=rollout, version=unrecorded, from_version=history[-1][0], result=SUCCEEDED, runs=unrecorded
    )


def _find_version(
    node: Node,
    record: Installation,
    target: TargetInfo | None,
    shown: str,
    history: Sequence[tuple[str, str]],
    freshness: _Freshness,
) -> str:
    """Return the version that the last attempt left on a node, unless a later source differs.

    The Node and the inventory follow an attempt with a delay, and a Node may show the version of another program.
    """
    agent, left = target.version if target else "", record.runs
    if not left:
        return agent if agent and freshness.is_settled else shown
    if record.shown and shown and not same(shown, left):
        return shown
    if agent and (freshness.is_reported or (freshness.is_settled and not same(shown, left))):
        return agent
    if record.result != SUCCEEDED:
        return shown if same(shown, record.version) else left
    if record.shown or same(agent, left):
        return left
    return _latest_in_history(node, history, left)


def _latest_in_history(node: Node, history: Sequence[tuple[str, str]], left: str) -> str:
    """Return the last version in the Node's history, or `left` while the history does not include that version."""
    upgrades = [new for _, new in history]
    is_written = CORDON not in (node.metadata.annotations or {}) and any(same(one, left) for one in upgrades)
    return upgrades[-1] if is_written else left


def _was_reinstalled(target: TargetInfo | None, record: Installation) -> bool:
    """Return whether the host has lost the version together with its backups and its own record."""
    is_blank = target is not None and target.backups == () and target.installation is None
    return is_blank and target is not None and bool(target.version) and not same(target.version, record.runs)


def _find_withdrawn(
    record: Installation | None, target: TargetInfo | None, history: Sequence[tuple[str, str]], version: str
) -> str:
    """Return the version from which the node was last rolled back, unless a rollout did that."""
    if target and target.backups is not None:
        return target.withdrawn
    if not history or (record and record.result == SUCCEEDED and same(record.runs, version)):
        return ""
    old, new = history[-1]
    return old if same(new, version) and is_newer(old, new) else ""
