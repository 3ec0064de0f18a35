"""Keep the facts about a rollout's nodes up to date, so that a pass observes only the nodes that have changed.

A node's facts follow from its Node, its session, its entries in the rollout's jobs and the time. The caller names the
nodes whose Node or session has changed, and this index finds the others.
"""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from beehive.api.nodes.node import Node
from beehive.api.objects.noderollout import NodeRollout
from beehive.api.objects.nodeupgradejob import NodeEntry, NodeUpgradeJob
from modules.rollout.plan.jobs import OwnedJob, list_entries, owned_jobs
from modules.rollout.plan.model import Claim, Observed
from modules.rollout.plan.nodes.observe import JobEntry, ObservedNode, observe_node
from modules.rules.selection import selected


class FactIndex:
    """The facts about the selected nodes, and about all others that the rollout has started or put into a job."""

    def __init__(self) -> None:
        self.nodes: dict[str, ObservedNode] = {}
        self.troubled: set[str] = set()
        """The nodes whose target is faulty, whose host is unusually absent, or which are not Ready."""
        self._stale: set[str] = set()
        """The nodes that the next update must observe."""
        self._claim: Claim | None = None
        self._unrecorded = ""
        self._version = ""
        """The status's `unrecordedVersion`, and the template's version. If one or the claim changes, all are stale."""
        self._jobs: dict[str, OwnedJob] = {}
        self._entries: dict[str, dict[str, NodeEntry]] = {}
        """By node and by the name of a job, the node's entry."""
        self._expiring: dict[float, set[str]] = {}
        """The nodes whose facts can change through time alone, by the second from which they can."""
        self._recheck_at: dict[str, float] = {}
        """By node, when its facts are expected to change. Unlike the times in `_expiring`, these cause a pass."""
        self._deleted: set[str] = set()
        """The nodes that have an entry but no Node."""

    def mark_changed(self, names: Iterable[str]) -> None:
        """Have the next update observe these nodes, whose Node or session has changed."""
        self._stale.update(names)

    def update(
        self, rollout: NodeRollout, owned: Sequence[OwnedJob], claim: Claim, observed: Observed, unrecorded: str
    ) -> set[str]:
        """Observe the nodes whose facts may have changed, and return their names."""
        version = rollout.spec.template.version  # That of a following rollout changes without an edit.
        if claim is not self._claim or (unrecorded, version) != (self._unrecorded, self._version):
            self._claim = claim
            self._unrecorded, self._version = unrecorded, version
            self._stale.update(observed.nodes)
        self._update_jobs(owned)
        self._stale.update(*(names for at, names in self._expiring.items() if at <= observed.now))
        changed = self._stale
        self._stale = set()
        for name in changed:
            self._observe(name, rollout, observed, is_selected=name in claim.nodes)
        return changed

    def recheck_at(self) -> float | None:
        """Return when the facts of a node are next expected to change through time alone."""
        return min(self._recheck_at.values(), default=None)

    def expires_at(self) -> float | None:
        """Return from when the facts of a node can change through time alone, as when a host becomes overdue."""
        return min(self._expiring, default=None)

    def entries_of_deleted(self) -> Iterator[JobEntry]:
        """Yield the entries whose Nodes no longer exist."""
        for name in self._deleted:
            yield from self._entries_of(name)

    def _entries_of(self, name: str) -> list[JobEntry]:
        return [JobEntry(self._jobs[job], entry) for job, entry in self._entries.get(name, {}).items()]

    def _observe(self, name: str, rollout: NodeRollout, observed: Observed, *, is_selected: bool) -> None:
        self._forget(name)
        node = observed.nodes.get(name)
        entries = self._entries_of(name)
        if node is None:
            if entries:
                self._deleted.add(name)
        elif is_selected or entries or _mentions(node, rollout):
            self._remember(
                name, observe_node(rollout, node, entries, observed, self._unrecorded if is_selected else "")
            )

    def _remember(self, name: str, facts: ObservedNode) -> None:
        self.nodes[name] = facts
        if facts.has_faulty_target or facts.is_unusually_absent or facts.is_there_but_not_ready:
            self.troubled.add(name)
        if facts.valid_until < math.inf:
            self._expiring.setdefault(facts.valid_until, set()).add(name)
        if facts.recheck_at:
            self._recheck_at[name] = facts.recheck_at

    def _forget(self, name: str) -> None:
        self.troubled.discard(name)
        self._deleted.discard(name)
        self._recheck_at.pop(name, None)
        facts = self.nodes.pop(name, None)
        if facts is None:
            return
        if names := self._expiring.get(facts.valid_until):
            names.remove(name)
            if not names:
                del self._expiring[facts.valid_until]

    def _update_jobs(self, owned: Sequence[OwnedJob]) -> None:
        former = self._jobs
        self._jobs = {owned_job.name: owned_job for owned_job in owned}
        for name in former.keys() | self._jobs.keys():
            old = former.get(name)
            new = self._jobs.get(name)
            if old is None or new is None or old.job is not new.job:
                self._update_entries(name, old, new)

    def _update_entries(self, job: str, old: OwnedJob | None, new: OwnedJob | None) -> None:
        """Replace the entries of a job that was created, changed or deleted, and mark the nodes that this affects."""
        before = _by_node(old)
        after = _by_node(new)
        affects_all = old is None or new is None or _shared_facts(old) != _shared_facts(new)
        for name in before.keys() - after.keys():
            del self._entries[name][job]
            if not self._entries[name]:
                del self._entries[name]
            self._stale.add(name)
        for name, entry in after.items():
            self._entries.setdefault(name, {})[job] = entry
            if affects_all or entry != before.get(name):
                self._stale.add(name)


def may_have_any(rollout: NodeRollout, jobs: Collection[NodeUpgradeJob], nodes: Mapping[str, Node]) -> bool:
    """Return whether the rollout's index may have facts about one of these nodes, without looking at any other."""
    return (
        not nodes.keys().isdisjoint(selected(rollout.spec.job_spec(), nodes))
        or any(_mentions(node, rollout) for node in nodes.values())
        or any(entry.node_name in nodes for owned in owned_jobs(rollout, jobs) for entry in list_entries(owned.job))
    )


def _by_node(owned: OwnedJob | None) -> dict[str, NodeEntry]:
    return {entry.node_name: entry for entry in list_entries(owned.job)} if owned else {}


def _shared_facts(owned: OwnedJob) -> tuple[object, ...]:
    """Return what the facts of a job's nodes depend on, apart from their own entries."""
    meta = owned.job.metadata
    return meta.uid, meta.labels, meta.annotations, owned.job.spec, owned.may_start


def _mentions(node: Node, rollout: NodeRollout) -> bool:
    """Return whether an annotation of the Node may hold a record of the rollout. This avoids decoding them."""
    text = f'"rollout":"{rollout.metadata.name}"'
    return any(text in value for value in (node.metadata.annotations or {}).values())
