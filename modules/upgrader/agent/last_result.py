"""Finds the result of keadm's latest attempt, for an agent whose journal no longer knows that attempt."""

import anyio
import anyio.to_thread

from beehive.errors import RejectedError
from beehive.messages.host import LastResultFound
from beehive.messages.tasks import TaskSpec
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.attempt.inspection import result_of
from modules.upgrader.attempt.record import Record, host_records
from modules.upgrader.attempt.remarks import for_cloud

_POLL = 1.0


async def await_last_result(hosts: Hosts) -> LastResultFound | None:
    """Wait for the latest attempt to end. Return None unless it is one whose result keadm posts to the cloud itself."""
    while True:
        records = await anyio.to_thread.run_sync(host_records, hosts.layout)
        record = next(reversed(records.values()), None)
        if record is None or not record.plan.is_posted:
            return None
        if record.result:
            return await anyio.to_thread.run_sync(_describe, hosts, record)
        await anyio.sleep(_POLL)


def _describe(hosts: Hosts, record: Record) -> LastResultFound | None:
    plan = record.plan
    if plan.is_rollback and not plan.operation.is_rollback_job:  # It undoes the job, so its versions are not the job's.
        return None
    try:
        host = hosts.of_attempt(record.target or hosts.targets.own, plan.uid, plan.attempt)
    except RejectedError:
        return None
    result = result_of(host, plan.uid, plan.attempt)
    if result is None:  # The cloud has asked to undo a success, and repeats that request.
        return None
    spec = TaskSpec(version=plan.to_version, image=plan.image, target=record.target)
    return LastResultFound(
        job=plan.job, uid=plan.uid, attempt=plan.attempt, spec=spec, result=for_cloud(host.layout, record, result)
    )
