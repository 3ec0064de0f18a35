"""A cluster in memory that runs the rollout planner and the task manager's real planner in turns.

Each turn stores what the planner returns, as the modules do. Every start of a node is checked against the promises of
docs/rollouts.md, from this file's own bookkeeping.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from typing import Any, NamedTuple
from unittest import mock

from msgspec.structs import replace

from beehive.api import noderollout as api
from beehive.api.node import Node, NodeCondition, is_ready, version_of
from beehive.api.noderollout import NodeRollout, RolloutStatus
from beehive.api.nodeupgradejob import NodeEntry, NodeUpgradeJob
from beehive.environment import rfc3339
from beehive.messages.tasks import FEATURES, TaskReport
from modules.rollout.plan import jobs as job_rules
from modules.rollout.plan import rollback, upgrading
from modules.rollout.plan.claims import claims
from modules.rollout.plan.events import events
from modules.rollout.plan.model import CheckResult, Decision, JobChange, Observed
from modules.rollout.plan.planner import decide
from modules.taskmanager.cloud.plan import Fleet
from modules.taskmanager.cloud.plan.model import PendingUpdates
from modules.taskmanager.cloud.plan.phases import registry_to_query
from modules.taskmanager.cloud.plan.planner import plan
from tests.support.fakes.jobs import HOUR_AGO, OLD, START, a_node, rolled_back, success
from tests.support.noderollouts import decoded, manifest


@contextmanager
def job_size(size: int) -> Iterator[None]:
    """Split stages into jobs of this size, so that a few nodes are enough for several jobs."""
    with ExitStack() as stack:
        for module in (job_rules, upgrading, rollback):
            stack.enter_context(mock.patch.object(module, "JOB_SIZE", size))
        yield


class Started(NamedTuple):
    node: str
    revision: int
    attempt: int
    stage: str
    at: float


class Simulation:
    """Nodes, hosts, rollouts and jobs. `rollout` is the rollout named north."""

    def __init__(self, count: int = 0) -> None:
        self.now = START
        self.nodes: dict[str, Node] = {}
        self.online: set[str] = set()
        self.failing: set[str] = set()
        """The hosts on which an upgrade fails."""
        self.slow: set[str] = set()
        """The hosts that do not finish."""
        self.shows_versions = True
        self.rollouts: dict[str, NodeRollout] = {}
        self.jobs: dict[str, NodeUpgradeJob] = {}
        self.prometheus: Callable[[str], CheckResult] = lambda _: CheckResult(self.now)
        self.digest = ""
        """What the registry says about the version's tag."""
        self.started: list[Started] = []
        self.created: list[NodeUpgradeJob] = []
        self.events: list[str] = []
        self._checks: dict[str, dict[str, CheckResult]] = {}
        self._reports: dict[str, dict[str, tuple[TaskReport, ...]]] = {}
        for number in range(count):
            self.add_node(f"edge-{number:02}")

    # ---- what operators and hosts do --------------------------------------------------------------------------------

    def add_node(self, name: str, version: str = OLD, architecture: str = "amd64", **labels: str) -> None:
        node = a_node(name, version, labels=labels, creation_timestamp=rfc3339(self.now))
        info = replace(node.status.node_info, architecture=architecture)
        self.nodes[name] = replace(node, status=replace(node.status, node_info=info))
        self.online.add(name)

    def set_ready(self, name: str, ready: bool) -> None:
        node, changed = self.nodes[name], rfc3339(self.now)
        if is_ready(node) != ready:
            conditions = (NodeCondition(type="Ready", status=str(ready), last_transition_time=changed),)
            self.nodes[name] = replace(node, status=replace(node.status, conditions=conditions))

    def set_label(self, name: str, key: str, value: str) -> None:
        node = self.nodes[name]
        self.nodes[name] = replace(node, metadata=replace(node.metadata, labels={**node.metadata.labels, key: value}))

    def apply(self, name: str = "north", **spec: Any) -> None:
        """Create a rollout, or replace its spec."""
        new, old = decoded(manifest(name, **spec)), self.rollouts.get(name)
        if old is None:
            meta = replace(new.metadata, uid=f"uid-{name}", generation=1, creation_timestamp=rfc3339(self.now))
            self.rollouts[name] = replace(new, metadata=meta)
        else:
            self.edit(name, **{field: getattr(new.spec, field) for field in new.spec.__struct_fields__})

    def edit(self, name: str = "north", **fields: Any) -> None:
        old = self.rollouts[name]
        meta = replace(old.metadata, generation=old.metadata.generation + 1)
        self.rollouts[name] = replace(old, metadata=meta, spec=replace(old.spec, **fields))

    def annotate(self, patch: dict[str, Any]) -> None:
        """Apply a patch of `modules.console.rollout.actions`."""
        annotations = (self.rollout.metadata.annotations or {}) | patch["metadata"]["annotations"]
        self.rollouts["north"] = replace(self.rollout, metadata=replace(self.rollout.metadata, annotations=annotations))

    def edit_job(self, name: str, labels: dict[str, str] | None = None, **fields: Any) -> None:
        job = self.jobs[name]
        meta = replace(job.metadata, generation=job.metadata.generation + 1, labels=labels or job.metadata.labels)
        self.jobs[name] = replace(job, metadata=meta, spec=replace(job.spec, **fields))

    # ---- inspection -------------------------------------------------------------------------------------------------

    @property
    def rollout(self) -> NodeRollout:
        return self.rollouts["north"]

    @property
    def status(self) -> RolloutStatus:
        return self.rollout.status

    def stage_phases(self) -> list[str]:
        return [row.phase for row in self.status.stages or ()]

    def started_in(self, stage: str) -> list[str]:
        return [one.node for one in self.started if one.stage == stage]

    def versions(self) -> Counter[str]:
        return Counter(map(version_of, self.nodes.values()))

    def in_flight(self) -> list[tuple[NodeUpgradeJob, NodeEntry]]:
        entries = ((job, entry) for job in self.jobs.values() for entry in job.status.node_status or ())
        return [(job, entry) for job, entry in entries if entry.phase == "InProgress"]

    # ---- turns ------------------------------------------------------------------------------------------------------

    def run(self, seconds: float = 0.0, *, limit: int = 1000) -> None:
        """Let the time pass, and then give everything turns of one second until nothing has changed for a while."""
        self.now += seconds
        quiet = 0
        for _ in range(limit):
            before = (dict(self.rollouts), dict(self.jobs))
            self.turn()
            quiet = quiet + 1 if before == (self.rollouts, self.jobs) else 0
            if quiet > 11:
                return
        raise AssertionError(f"it does not settle: {self.status}")

    def turn(self) -> None:
        self.reconcile()
        self.manage_jobs()
        self.finish_hosts()
        self.now += 1

    def reconcile(self, writes: int = 1000, jobs: list[NodeUpgradeJob] | None = None) -> None:
        """Run the rollout planner on these jobs, by default the stored ones, and crash after so many writes."""
        claimed = claims(self.rollouts.values(), self.nodes)
        for name, rollout in list(self.rollouts.items()):
            checks = self._checks.pop(name, {})
            observed = Observed(now=self.now, nodes=self.nodes, online=self.online, checks=checks)
            known = list(self.jobs.values()) if jobs is None else jobs
            decision = decide(rollout, known, claimed[rollout.metadata.uid], observed)
            effects = list(self._effects(rollout, decision))
            for effect in effects[:writes]:
                effect()
            if writes >= len(effects):
                self._checks[name] = {query: self.prometheus(query) for query in decision.queries}

    def _effects(self, rollout: NodeRollout, decision: Decision) -> Iterator[Callable[[], object]]:
        yield from (lambda change=change: self._change(change) for change in decision.changes)
        yield lambda: self._store(rollout, decision.status)
        if job := decision.create:
            yield lambda: self._create(rollout, job)
        yield from (lambda job=job: self.jobs.pop(job.metadata.name, None) for job in decision.prune)

    def _store(self, rollout: NodeRollout, status: RolloutStatus) -> None:
        self.events += [one.reason for one in events(rollout, status)]
        self.rollouts[rollout.metadata.name] = replace(rollout, status=status)

    def _change(self, change: JobChange) -> None:
        name = change.job.metadata.name
        labels = {key: value for key, value in self.jobs[name].metadata.labels.items() if key != api.STOPPED_LABEL}
        if change.action == job_rules.ABORT:
            assert not self.jobs[name].status.in_progress, "an abort would stop the nodes in progress"
            self.edit_job(name, abort=True)
        elif change.action == job_rules.RESUME:
            self.edit_job(name, labels, suspend=False)
        else:
            self.edit_job(name, labels | {api.STOPPED_LABEL: change.action}, suspend=True)

    def _create(self, rollout: NodeRollout, job: NodeUpgradeJob) -> None:
        if job.metadata.name in self.jobs:
            return
        if api.PREFETCH_LABEL not in job.metadata.labels:
            self._check_creation(rollout, job)
        uid = f"job-{len(self.created):05}"
        meta = replace(job.metadata, uid=uid, generation=1, creation_timestamp=rfc3339(self.now))
        self.created.append(job)
        self.jobs[meta.name] = replace(job, metadata=meta)

    def _check_creation(self, rollout: NodeRollout, job: NodeUpgradeJob) -> None:
        status, stage = self.rollouts[rollout.metadata.name].status, job.metadata.labels[api.STAGE_LABEL]
        assert not rollout.spec.suspend
        assert (stage == api.ROLLBACK_STAGE) == (status.failure is not None)
        assert job.metadata.name not in [one.metadata.name for one in self.created], "a name is used once"
        for row, spec in zip(status.stages, rollout.spec.all_stages(), strict=True):
            if stage in (row.name, api.ROLLBACK_STAGE):
                break
            assert row.phase == api.PASSED, "earlier stages have passed"
            if row.upgraded and spec.approval == api.MANUAL:
                assert rollout.metadata.annotations[api.APPROVAL_PREFIX + row.name] == status.revision_hash

    def manage_jobs(self) -> None:
        """Run the task manager's planner, and store its statuses."""
        jobs = {job.metadata.uid: job for job in self.jobs.values()}
        fleet = Fleet(dict.fromkeys(self.online, False), {}, HOUR_AGO, features=dict.fromkeys(self.online, FEATURES))
        before = {(job.metadata.uid, entry.node_name) for job, entry in self.in_flight()}
        digests = {uid: {"amd64": self.digest} for uid, job in jobs.items() if registry_to_query(job)}
        prefetches = {uid: dict.fromkeys(self.online, "") for uid, job in jobs.items() if job.spec.prefetch}
        updates = PendingUpdates(
            reports=self._reports, digests=digests, drain_access=dict.fromkeys(jobs, ""), prefetches=prefetches
        )
        planned = plan(jobs, self.nodes, fleet, updates, self.now)
        self._reports = {}
        for uid, status in planned.statuses.items():
            self.jobs[jobs[uid].metadata.name] = replace(jobs[uid], status=status)
        for job, entry in self.in_flight():
            if (job.metadata.uid, entry.node_name) not in before:
                self._check_start(job, entry.node_name, jobs)

    def _check_start(self, job: NodeUpgradeJob, name: str, stored: dict[str, NodeUpgradeJob]) -> None:
        labels, spec = job.metadata.labels, job.spec
        start = Started(
            name, int(labels[api.REVISION_LABEL]), int(labels[api.ATTEMPT_LABEL]), labels[api.STAGE_LABEL], self.now
        )
        template = self.rollouts[labels[api.ROLLOUT_LABEL]].spec.template
        running = [(one, entry.node_name) for one, entry in self.in_flight()]
        assert (
            sum(one.metadata.labels[api.UID_LABEL] == labels[api.UID_LABEL] for one, _ in running) <= spec.concurrency
        )
        if template.windows:
            clock = f"{datetime.fromtimestamp(self.now, UTC):%H:%M}"
            assert any(one.start <= clock < one.end for one in template.windows), "no start outside a window"
        if (budget := template.disruption_budget) and is_ready(self.nodes[name]):
            down = {node for _, node in running} | {node for node in self.nodes if not is_ready(self.nodes[node])}
            sites = [self.nodes[node].metadata.labels.get("site") for node in down]
            assert sites.count(self.nodes[name].metadata.labels.get("site")) <= budget.max_unavailable
        keys = (api.UID_LABEL, api.REVISION_LABEL, api.ATTEMPT_LABEL, api.STAGE_LABEL)
        siblings = [one for one in stored.values() if all(one.metadata.labels[key] == labels[key] for key in keys)]
        assert sum(one.status.failed + one.status.unknown for one in siblings) <= int(labels[api.MAX_FAILURES_LABEL])
        self.started.append(start)

    def finish_hosts(self) -> None:
        """Let each connected host that is in progress finish and report."""
        for job, entry in self.in_flight():
            name = entry.node_name
            if name in self.slow or name not in self.online or entry.reason_code:
                continue
            about = {"job": job.metadata.name, "uid": job.metadata.uid, "attempt": entry.attempt}
            node, version = self.nodes[name], job.spec.version_for(name)
            if name in self.failing and job.spec.rollback is None:
                report = rolled_back(**about)
            elif self.shows_versions:
                report = success(from_version=version_of(node), to_version=version, **about)
                info = replace(node.status.node_info, kubelet_version=version)
                self.nodes[name] = replace(node, status=replace(node.status, node_info=info))
            else:
                report = success(from_version="v0.1.0", to_version=version, **about)
            self._reports.setdefault(job.metadata.uid, {})[name] = (report,)
