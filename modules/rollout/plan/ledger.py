"""Read from a revision's jobs what has happened to each node, and work out which nodes still need the version."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from functools import lru_cache

from msgspec import Struct

from beehive.api import nodeupgradejob as job_api
from beehive.api.inventory import running_version, target_of
from beehive.api.limits import MAX_VERSION_LENGTH
from beehive.api.node import Node, is_ready
from beehive.api.noderollout import ROLLBACK_STAGE, NodeRollout, RolloutStatus
from beehive.api.nodeupgradejob import NodeEntry
from beehive.api.version import is_newer, same
from modules.rollout.plan.jobs import OwnedJob, seconds
from modules.rollout.plan.model import Claim, Observed

# The states of a node in a job.
PENDING, RUNNING, UPGRADED, FAILED = "Pending", "Running", "Upgraded", "Failed"
UNCHANGED = "Unchanged"
"""The node was found to have the job's version."""
OFFLINE = "Offline"
UNSTARTED = "Unstarted"
"""The job ended before the node's turn."""
DECLINED = "Declined"
"""The node was skipped for a reason that another job would meet too."""
# How a Node's version compares with the template's.
AT_VERSION, NEWER, BEHIND, NO_TARGET = "AtVersion", "Newer", "Behind", "NoTarget"

_REPORT_DELAY = 300.0
"""Seconds after an upgrade in which the Node and its inventory may still show the previous version."""
_BY_PHASE = {
    job_api.PENDING: PENDING,
    job_api.IN_PROGRESS: RUNNING,
    job_api.SUCCESSFUL: UPGRADED,
    job_api.FAILURE: FAILED,
    job_api.UNKNOWN: FAILED,
}
_BY_SKIP_CODE = {
    "AlreadyAtVersion": UNCHANGED,
    "NotConnected": OFFLINE,
    "NotReady": OFFLINE,
    "Aborted": UNSTARTED,
    "BudgetExceeded": UNSTARTED,
}


class Record(Struct, frozen=True, gc=False):
    """The state of a node in the newest job that has it."""

    state: str
    owned: OwnedJob
    entry: NodeEntry


class Ledger:
    """The nodes of one rollout in the revision and attempt that `status` names."""

    def __init__(
        self, rollout: NodeRollout, status: RolloutStatus, jobs: Sequence[OwnedJob], claim: Claim, observed: Observed
    ) -> None:
        self.rollout, self.status, self.observed = rollout, status, observed
        self.template = rollout.spec.template
        self.selected = claim.nodes
        self.jobs = [one for one in jobs if one.revision == status.revision]
        self.records: dict[str, Record] = {}
        """By node, its latest upgrade. A node that was rolled back has none, as if it had never been in a stage."""
        self.rollbacks: dict[str, Record] = {}
        """By node, the latest rollback of that upgrade."""
        for owned in self.jobs:
            self._read(owned)
        self.members: dict[str, list[str]] = defaultdict(list)
        """By stage, the nodes that have been in its jobs."""
        for name, record in self.records.items():
            self.members[record.owned.stage].append(name)
        self.versions = {name: self.compare(node) for name, node in self.selected.items()}
        self.due = [name for name, shown in self.versions.items() if shown == BEHIND and self._may_start(name)]
        """The selected nodes that need a job, apart from those in `reverted`."""
        behind = (name for name, shown in self.versions.items() if shown == BEHIND and self.state(name) == UPGRADED)
        self.reverted = {
            name: seconds(self.records[name].entry.since) + _REPORT_DELAY for name in behind if self._agent_agrees(name)
        }
        """By upgraded node that runs an older version again, the time from which that is believed."""

    def compare(self, node: Node) -> str:
        """Return how the version that the Node shows compares with the template's."""
        if self.template.target and target_of(node, self.template.target) is None:
            return NO_TARGET
        shown = running_version(node, self.template.target)[: 2 * MAX_VERSION_LENGTH]
        return _compared(shown, self.template.version, self.template.allow_downgrade)

    def state(self, name: str) -> str:
        """Return the node's state, or an empty string if it has none. A retry makes a lasting result UNSTARTED."""
        record = self.records.get(name)
        if record is None:
            return ""
        is_retried = record.state in (FAILED, DECLINED) and record.owned.attempt < self.status.attempt
        return UNSTARTED if is_retried else record.state

    def in_state(self, stage: str, *states: str) -> list[str]:
        """Return the stage's nodes that are in one of these states."""
        return [name for name in self.members[stage] if self.state(name) in states]

    def open_jobs(self, stage: str) -> list[OwnedJob]:
        return [one for one in self.jobs if one.stage == stage and one.is_open]

    def is_available(self, name: str) -> bool:
        """Return whether a job would start the node instead of finding it offline."""
        node = self.observed.nodes[name]
        return name in self.observed.online and (is_ready(node) or self.template.starts_not_ready())

    def has_version(self, name: str) -> bool:
        """Return whether a selected node counts as updated. A failed one does only if it is Ready at the version."""
        state, shows_it = self.state(name), self.versions[name] == AT_VERSION
        if state == FAILED:
            return shows_it and is_ready(self.selected[name])
        if name in self.reverted:
            return self.observed.now < self.reverted[name]
        return state in (UPGRADED, UNCHANGED) or (shows_it and state != RUNNING)

    def counts(self) -> Counter[str]:
        """Count the selected nodes as UPGRADED, RUNNING, FAILED, DECLINED or PENDING."""
        return Counter(map(self._counted_as, self.selected))

    def _counted_as(self, name: str) -> str:
        if self.has_version(name):
            return UPGRADED
        state = self.state(name)
        if state in (RUNNING, FAILED, DECLINED):
            return state
        return DECLINED if self.versions[name] in (NEWER, NO_TARGET) else PENDING

    def _agent_agrees(self, name: str) -> bool:
        """Return whether the agent also reports an older version. A Node alone may show that of another program."""
        target, template = target_of(self.selected[name], self.template.target), self.template
        shown = target.version[: 2 * MAX_VERSION_LENGTH] if target else ""
        return bool(shown) and _compared(shown, template.version, template.allow_downgrade) == BEHIND

    def _may_start(self, name: str) -> bool:
        return self.state(name) in ("", UNSTARTED, OFFLINE)

    def _read(self, owned: OwnedJob) -> None:
        nodes, is_rollback = self.observed.nodes, owned.stage == ROLLBACK_STAGE
        for state, entry in states_of(owned):
            name = entry.node_name
            node = nodes.get(name)
            if node is None or (state not in (PENDING, RUNNING) and _was_replaced(node, entry)):
                continue
            if not is_rollback:
                self.records[name] = Record(state, owned, entry)
                self.rollbacks.pop(name, None)
                continue
            self.rollbacks[name] = Record(state, owned, entry)
            if state in (UPGRADED, UNCHANGED):
                self.records.pop(name, None)


def states_of(owned: OwnedJob) -> Iterator[tuple[str, NodeEntry]]:
    """Yield the state and the entry of each node of a job, including a job that has no entries yet."""
    job = owned.job
    if not job.status.node_status:
        state = PENDING if owned.is_open else UNSTARTED
        yield from ((state, NodeEntry(node_name=name, phase=job_api.PENDING)) for name in job.spec.node_names or ())
    for entry in job.status.node_status or ():
        yield _BY_PHASE.get(entry.phase) or _BY_SKIP_CODE.get(entry.reason_code, DECLINED), entry


def _was_replaced(node: Node, entry: NodeEntry) -> bool:
    """Return whether the Node was created after the entry ended, so that the entry is about another host."""
    return bool(entry.since) and (node.metadata.creation_timestamp or "") > entry.since


@lru_cache(maxsize=256)  # a fleet has few versions
def _compared(shown: str, wanted: str, allow_downgrade: bool) -> str:
    if same(shown, wanted):
        return AT_VERSION
    return NEWER if not allow_downgrade and is_newer(shown, wanted) else BEHIND
