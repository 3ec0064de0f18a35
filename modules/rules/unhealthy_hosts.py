"""Read from a job's status whether the hosts that it has changed keep it from going on."""

from beehive.api.objects.nodeupgradejob import SUCCESSFUL, JobStatus
from beehive.api.objects.reasons import ReasonCode
from beehive.api.objects.waits import WaitCode


def awaits_recovery(status: JobStatus) -> bool:
    """Return whether the job starts no node, because too many of those hosts are unhealthy."""
    return any(wait.code == WaitCode.NODE_UNHEALTHY for wait in status.waits or ())


def list_unhealthy(status: JobStatus) -> list[str]:
    """Return the nodes that have been changed, and have not recovered from a fault since."""
    entries = status.node_status or ()
    return [
        entry.node_name for entry in entries if entry.reason_code == ReasonCode.UNHEALTHY and entry.phase == SUCCESSFUL
    ]
