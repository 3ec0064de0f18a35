"""Helpers that run the planner, apply its statuses at once, and repeat until nothing changes."""

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from beehive.api.nodes.node import Node
from beehive.api.objects.nodeupgradejob import JobStatus, NodeUpgradeJob
from beehive.messages.tasks import TaskReport
from modules.taskmanager.cloud.features.etcd.rules import EtcdFacts
from modules.taskmanager.cloud.features.images.rules import DigestFacts, LoginFacts
from modules.taskmanager.cloud.features.skew.rules import SkewFacts
from modules.taskmanager.cloud.features.verification.rules import Observation, VerificationFacts
from modules.taskmanager.cloud.features.wait_for.rules import WorkloadFacts
from modules.taskmanager.cloud.plan import Fleet, PendingUpdates, Plan, plan
from tests.support.fakes.jobs import START, fleet, with_status

ReportsByNode = Mapping[str, TaskReport | Sequence[TaskReport]]


def updates_of(**news: Any) -> PendingUpdates:
    """Build the planner's input. An argument that names a field of a feature's facts goes there."""
    kinds = (DigestFacts, EtcdFacts, LoginFacts, SkewFacts, VerificationFacts, WorkloadFacts)
    facts = [kind(**{name: news.pop(name) for name in kind.__struct_fields__ if name in news}) for kind in kinds]
    return PendingUpdates(facts=facts, **news)


def planned(
    *jobs: NodeUpgradeJob, nodes: Mapping[str, Node], online: Fleet | None = None, at: float = 0.0, **news: Any
) -> Plan:
    """Plan once, `at` seconds after START. By default every node is online, and no Node has a Lease."""
    without_leases = dict.fromkeys(nodes, Observation(has_lease=False))
    news.setdefault("observations", {one.metadata.uid: without_leases for one in jobs})
    seen = fleet(*nodes) if online is None else online
    return plan({one.metadata.uid: one for one in jobs}, nodes, seen, updates_of(**news), START + at)


def written(job: NodeUpgradeJob, plan_: Plan) -> NodeUpgradeJob:
    """Return the job with its planned status applied."""
    status = plan_.statuses.get(job.metadata.uid)
    return job if status is None else with_status(job, status)


def settled(
    job: NodeUpgradeJob,
    *others: NodeUpgradeJob,
    nodes: Mapping[str, Node],
    node_reports: ReportsByNode | None = None,
    **more: Any,
) -> NodeUpgradeJob:
    """Plan and apply until the job stops changing. The reports in `node_reports` are included in the first pass."""
    report_tuples: dict[str, Any] = {}
    if node_reports:
        report_tuples = {
            node: (one,) if isinstance(one, TaskReport) else tuple(one) for node, one in node_reports.items()
        }
    reports = {job.metadata.uid: report_tuples} if report_tuples else {}
    for _ in range(10):
        found = planned(job, *others, nodes=nodes, reports=reports, **more)
        after = written(job, found)
        if after == job:
            return job
        job, reports = after, {}
    raise AssertionError(f"the plan never comes to rest: {job.status}")


def begun(job: NodeUpgradeJob, nodes: Mapping[str, Node], **more: Any) -> NodeUpgradeJob:
    """Return the job after Init and its first assignments."""
    return settled(job, nodes=nodes, **more)


def entry_changed(job: NodeUpgradeJob, node: str, **changes: Any) -> NodeUpgradeJob:
    """Return the job with one entry's fields replaced."""
    status: JobStatus = job.status
    entries = tuple(
        msgspec.structs.replace(one, **changes) if one.node_name == node else one for one in status.node_status or ()
    )
    return with_status(job, msgspec.structs.replace(status, node_status=entries))
