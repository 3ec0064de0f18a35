"""Reduce the memory use of finished jobs, which no longer change but stay cached until they are deleted.

The decoder allocates a new string for every occurrence, so a job of 5,000 nodes would hold `Successful` 5,000 times and
each node name twice.
"""

from msgspec.structs import force_setattr

from beehive.api.nodeupgradejob import COMPLETED, FAILURE, NodeUpgradeJob

_TEXTS = ("node_name", "phase", "since", "historic_version", "current_version", "reason_code", "reason")


def shared(job: NodeUpgradeJob) -> NodeUpgradeJob:
    """Deduplicate the strings in a finished job's node entries. The job is mutated, so it must be newly decoded."""
    if job.status.phase in (COMPLETED, FAILURE):
        texts = {name: name for name in job.spec.node_names or ()}
        for entry in job.status.node_status or ():
            for field in _TEXTS:
                if value := getattr(entry, field):
                    force_setattr(entry, field, texts.setdefault(value, value))
    return job
