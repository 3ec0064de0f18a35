"""Keeps ended jobs small: nobody writes in them any more, but they stay until somebody deletes them. Pure.

A decoder makes a string anew wherever it finds one, so a job of 5,000 nodes has `Successful` 5,000 times, and each name
twice.
"""

from msgspec.structs import force_setattr

from beehive.api.nodeupgradejob import COMPLETED, FAILURE, NodeUpgradeJob

_TEXTS = ("node_name", "phase", "since", "historic_version", "current_version", "reason_code", "reason")


def shared(job: NodeUpgradeJob) -> NodeUpgradeJob:
    """The same job, which must be newly read. Once it has ended, equal strings of its entries are one string."""
    if job.status.phase in (COMPLETED, FAILURE):
        texts = {name: name for name in job.spec.node_names or ()}
        for entry in job.status.node_status or ():
            for field in _TEXTS:
                if value := getattr(entry, field):
                    force_setattr(entry, field, texts.setdefault(value, value))
    return job
