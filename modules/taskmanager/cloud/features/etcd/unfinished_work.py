"""Find the etcd hosts that may still stop their member, although no job has them InProgress.

A probe counts such a member as healthy. Its host goes on with its task after the job was deleted or has timed out.
"""

from collections.abc import Container, Iterator

from beehive.api.kinds import disrupts, reference
from beehive.api.last_change import LAST_CHANGE, disrupted_until, find_unanswered_timeout
from beehive.api.nodeupgradejob import NodeEntry
from beehive.api.waits import WaitCode
from beehive.environment import rfc3339
from beehive.messages.etcd import QuorumEvaluated
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.entries import deadline, entries_of, since
from modules.taskmanager.cloud.rules.model import PlanContext, Wait
from modules.taskmanager.cloud.rules.ownership import cordon_of

NEXT_PROBE = "waiting for the next probe of the etcd members"
_AT_WORK = (codes.BUSY, codes.CANCELLING)
"""The codes of a Pending entry whose host has said that it runs an attempt."""

_Waits = Iterator[tuple[str, Wait]]
"""The names of etcd Nodes, each with the wait that it causes for the others."""


def wait_for_unfinished_work(entry: NodeEntry, verdict: QuorumEvaluated, context: PlanContext) -> Wait | None:
    """Return why this etcd Node must wait for the host of another member, or None if it need not."""
    waits = context.once(_list_waits, lambda: list(_list_waits(verdict, context)))
    return next((wait for name, wait in waits if name != entry.node_name), None)


def _list_waits(verdict: QuorumEvaluated, context: PlanContext) -> _Waits:
    members = [name for name in verdict.nodes or () if name in context.nodes]
    counted = [name for name in members if name not in verdict.silent_nodes]
    yield from _after_deleted_jobs(members, verdict, context)
    yield from _for_timed_out_hosts(counted, context)
    yield from _for_cut_off_hosts(counted, context)
    yield from _for_busy_hosts(counted, context)


def _after_deleted_jobs(members: list[str], verdict: QuorumEvaluated, context: PlanContext) -> _Waits:
    """Wait for a probe from after the time until which the host of a deleted job may stop its member."""
    for name in members:
        cordon = cordon_of(context.nodes[name])
        jobs = (job.metadata.uid for job in context.jobs if not job.metadata.deletion_timestamp)
        until = disrupted_until(context.nodes[name], context.now)
        if cordon and cordon.uid not in jobs:  # The patch that removes the cordon also records that time.
            yield name, Wait(WaitCode.ETCD, f"the etcd node {name} is still cordoned for an earlier job")
        elif until > context.now:
            why = f"a deleted job may still restart the etcd node {name} until {rfc3339(until)}"
            yield (
                name,
                Wait(
                    WaitCode.ETCD,
                    why,
                    until,
                    remedy=f"if that host has finished, remove its Node's annotation {LAST_CHANGE}",
                ),
            )
        elif verdict.observed_at is not None and verdict.observed_at < until:
            yield name, Wait(WaitCode.ETCD, NEXT_PROBE, verdict.valid_until)


def _for_cut_off_hosts(counted: list[str], context: PlanContext) -> _Waits:
    """Wait for each host that has not been connected since it timed out, whatever has become of its job."""
    for name in counted:
        if name not in context.fleet.online and (annotation := find_unanswered_timeout(context.nodes[name])):
            why = f"the etcd node {name} has timed out and is not connected, so it may still stop its member"
            yield (
                name,
                Wait(WaitCode.ETCD, why, remedy=f"if that host is idle, remove its Node's annotation {annotation}"),
            )


def _for_timed_out_hosts(counted: Container[str], context: PlanContext) -> _Waits:
    """Wait for each host that has timed out, until its result or its report in a later job shows that it has ended."""
    if not any(job.status.unknown for job in context.jobs):
        return
    attempts = [
        (job, entry)
        for job in context.jobs
        for entry in entries_of(job.status)
        if entry.node_name in counted and (entry.revision or entry.reason_code == codes.TIMED_OUT)
        if disrupts(job.spec, context.nodes[entry.node_name])
    ]
    latest = {entry.node_name: (job, entry) for job, entry in sorted(attempts, key=lambda pair: since(pair[1]))}
    for name, (job, entry) in latest.items():
        if entry.reason_code == codes.TIMED_OUT:
            why = f"the etcd node {name} has timed out in the job {reference(job)}, and may still stop its member"
            yield name, Wait(WaitCode.ETCD, why, remedy="if that host is idle, retry or delete that job")


def _for_busy_hosts(counted: Container[str], context: PlanContext) -> _Waits:
    """Wait for each host that has said that it is busy, until it is free or its job's timeout has passed.

    An agent reports by itself that it is free, so two busy hosts can wait for each other.
    """
    for job in context.jobs:
        for entry in entries_of(job.status) if job.status.pending else ():
            name = entry.node_name
            if entry.reason_code not in _AT_WORK or name not in counted or name in context.updates.free:
                continue
            if (until := deadline(entry, job.spec)) > context.now:
                yield (
                    name,
                    Wait(
                        WaitCode.ETCD,
                        f"the etcd node {name} is busy with another attempt, which may stop its member",
                        until,
                    ),
                )
