"""What needs an operator: the rollouts, policies and jobs that wait for one, failed nodes, and etcd's non-voters."""

from collections.abc import Iterator
from typing import NamedTuple

from beehive.api import noderebootpolicy
from beehive.api import noderollout as api
from beehive.api.kinds import reference
from beehive.api.nodeupgradejob import FAILURE, SUCCESSFUL, UNKNOWN, NodeUpgradeJob
from beehive_cli.console import etcd
from beehive_cli.console.job.explain import ended
from beehive_cli.ui.cluster import Snapshot
from beehive_cli.ui.views.rollouts import policy_sentence, waiting_sentence
from modules.etcdmanager import conditions
from modules.rollout.plan.model import HEALTH_UNKNOWN, TARGETS_DOWN
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.auto_suspension import is_auto_suspended

_ROLLOUT_PHASES = (api.FAILED, api.INVALID, api.ROLLING_BACK, api.ROLLED_BACK, api.AWAITING_APPROVAL)
_ROLLOUT_REASONS = (HEALTH_UNKNOWN, TARGETS_DOWN)
_ETCD_ADVICE = {
    "NotAMember": "It is an etcd Node, but no member of the etcd cluster. Join it again, or remove its etcd label.",
    "Unhealthy": "Its etcd member is unhealthy. To see why, run `beehive etcd status`.",
}


class _Results(NamedTuple):
    """When each node of one job failed, or was found to need nothing more."""

    job: NodeUpgradeJob
    failed: dict[str, str]
    settled: dict[str, str]


class Failures:
    """Finds the nodes that have failed. It remembers each job's results, so that only a changed job is read again."""

    def __init__(self) -> None:
        self._results: dict[str, _Results] = {}

    def __call__(self, snapshot: Snapshot) -> dict[str, str]:
        """Return, by node, the name of the latest job in which it failed.

        A failure does not count if a job of the same kind and target has succeeded on the node since.
        """
        self._results = {name: self._results_of(name, job) for name, job in snapshot.all_jobs().items()}
        oldest_first = sorted(self._results, key=lambda name: self._results[name].job.metadata.creation_timestamp or "")
        job_by_node = {}
        for name in oldest_first:
            for node in self._unrepaired_nodes(self._results[name]):
                if node in snapshot.nodes:
                    job_by_node[node] = name
        return job_by_node

    def _results_of(self, name: str, job: NodeUpgradeJob) -> _Results:
        known = self._results.get(name)
        return known if known and known.job is job else _read(job)

    def _unrepaired_nodes(self, results: _Results) -> Iterator[str]:
        """Yield the nodes that failed in a job, and that no job of the same kind and target has settled since."""
        if not results.failed:
            return
        similar = [other for other in self._results.values() if _is_alike(results.job, other.job)]
        for node, failed_at in results.failed.items():
            # "0" sorts before every timestamp, and after the "" of a node that a job has not settled.
            is_repaired = any(other.settled.get(node, "") >= (failed_at or "0") for other in similar)
            if not is_repaired:
                yield node


def _read(job: NodeUpgradeJob) -> _Results:
    entries = job.status.node_status or ()
    return _Results(
        job,
        {entry.node_name: entry.since for entry in entries if entry.phase in (FAILURE, UNKNOWN)},
        {
            entry.node_name: entry.since
            for entry in entries
            if entry.phase == SUCCESSFUL or entry.reason_code in codes.SATISFIED
        },
    )


def _is_alike(job: NodeUpgradeJob, other: NodeUpgradeJob) -> bool:
    return (job.kind, job.spec.target) == (other.kind, other.spec.target)


def waiting_objects(snapshot: Snapshot, failures: dict[str, str], now: float) -> Iterator[dict[str, str]]:
    """Yield the rollouts, reboot policies and jobs that need an operator."""
    for name, rollout in sorted(snapshot.rollouts.items()):
        if rollout.status.held or rollout.status.phase in _ROLLOUT_PHASES or rollout.status.reason in _ROLLOUT_REASONS:
            state = "Held" if rollout.status.held else rollout.status.phase
            yield {"view": "rollouts", "name": name, "state": state, "text": waiting_sentence(rollout, now)}
    for name, policy in sorted(snapshot.policies.items()):
        has_stopped = policy.status.phase in (noderebootpolicy.STOPPED, noderebootpolicy.INVALID)
        if has_stopped or policy.status.stuck:
            state = policy.status.phase if has_stopped else "Stuck"
            yield {"view": "policies", "name": name, "state": state, "text": policy_sentence(policy, now)}
    yield from _waiting_jobs(snapshot, unrepaired=set(failures.values()))


def _waiting_jobs(snapshot: Snapshot, unrepaired: set[str]) -> Iterator[dict[str, str]]:
    """Yield the jobs that need an operator. A failed job counts only if it is in `unrepaired`.

    A job that a rollout or a policy has created is listed only while it is held. Its owner reports all else.
    """
    for name, job in sorted(snapshot.all_jobs().items()):
        about = {"view": "jobs", "name": reference(job)}
        is_owned = bool(api.owner_of(job.metadata)) or noderebootpolicy.UID_LABEL in (job.metadata.labels or {})
        if is_auto_suspended(job) and not ended(job):
            yield {**about, "state": "Held", "text": "It is old or was restored, and starts no node until resumed."}
        elif job.status.reason == codes.INVALID and not is_owned:
            yield {**about, "state": "Invalid", "text": "It cannot run as it is written."}
        elif job.status.phase == FAILURE and name in unrepaired and not is_owned:
            failed = codes.nodes(job.status.failed + job.status.unknown)
            yield {**about, "state": "Failed", "text": f"It stopped after {failed} failed."}


def etcd_nodes_without_a_vote(snapshot: Snapshot, now: float) -> Iterator[dict[str, str]]:
    """Yield the etcd Nodes that have no member or an unhealthy one.

    Learners are left out, because they are promoted without an operator. The observers' report is used while it is
    current. Otherwise each Node's etcd condition is used, which K3s writes by itself.
    """
    report = snapshot.etcd
    if isinstance(report, str) or etcd.stale(report, now):
        states = conditions.states({name: conditions.condition_of(node) for name, node in snapshot.nodes.items()})
        reasons = {name: state.reason for name, state in states.items()}
    else:
        reasons = {line.node: line.reason for line in report.members if line.node in snapshot.nodes}
    for name, reason in sorted(reasons.items()):
        if reason in _ETCD_ADVICE:
            yield {"view": "nodes", "name": name, "state": reason, "text": _ETCD_ADVICE[reason]}
