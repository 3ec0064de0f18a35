"""Format the list of jobs, which says in a few words what each does and where it stands. No I/O is performed."""

from collections.abc import Sequence

from beehive.api.objects import nodeupgradejob as api
from beehive.api.objects.kind_specs import ConfigUpdate, Pull, Reboot, work_of
from beehive.api.objects.kinds import reference
from beehive.api.objects.noderollout import UID_LABEL
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive_cli.display.formatting import relative, since, table
from beehive_cli.display.phases import job_phase
from modules.rules.unhealthy_hosts import awaits_recovery

EMPTY = "No jobs. Create one: beehive job create --version v1.23.0 --selector region=north, or kubectl apply -f FILE"
_NARROW = 80
"""On a narrower terminal, the list of jobs omits SUCCEEDED and SKIPPED."""


def listing(jobs: Sequence[NodeUpgradeJob], now: float, *, wide: bool = False, screen: int | None = None) -> list[str]:
    """Format one row per job, newest first. `screen` is the terminal's width, or None without a terminal."""
    return table(list_rows(jobs, now, wide=wide, screen=screen), screen=screen, gap=2 if screen else 3)


def list_rows(jobs: Sequence[NodeUpgradeJob], now: float, *, wide: bool, screen: int | None) -> list[list[str]]:
    """Return the cells of the list of jobs, beginning with its header."""
    header = ["NAME", "CHANGE", "PHASE", "DONE", "FAILED", "SUCCEEDED", "SKIPPED", "AGE"]
    rows = [header + (["REASON", "WAITING"] if wide else [])]
    for job in sorted(jobs, key=lambda job: (job.metadata.creation_timestamp or "", job.metadata.name), reverse=True):
        status = job.status
        line = [
            reference(job),
            change_of(job),
            phase_of(job),
            status.done or "-",
            str(status.failed + status.unknown),
            str(status.successful),
            str(status.skipped),
            since(job.metadata.creation_timestamp, now),
        ]
        rows.append(line + ([status.reason or "-", relative(status.waiting, now) or "-"] if wide else []))
    if screen and screen < _NARROW:
        omitted = (header.index("SUCCEEDED"), header.index("SKIPPED"))
        rows = [[cell for column, cell in enumerate(cells) if column not in omitted] for cells in rows]
    return rows


def change_of(job: NodeUpgradeJob, node: str | None = None) -> str:
    """Say in a few words what the job does, on this node or on all. For an upgrade, that is the version."""
    spec = job.spec
    match work := work_of(spec):
        case Reboot():
            return "reboot if required" if work.if_required else "reboot"
        case Pull():
            return f"pull {work.summary()}"
        case ConfigUpdate() if spec.rollback and UID_LABEL in (job.metadata.labels or {}):
            return f"take back {spec.rollback.job}"  # Its fields are the rollout's present ones.
        case ConfigUpdate():
            return f"{'restore' if spec.is_rollback else 'set'} {work.summary()}"
    if not spec.is_rollback:
        return spec.version
    if node is None and spec.rollback and spec.rollback.node_versions:
        return "back to previous versions"
    return f"back to {spec.version_for(node or '')}"


def phase_of(job: NodeUpgradeJob) -> str:
    phase = job_phase(job.status) or "new"
    if job.spec.rehearse:
        return f"{phase}, rehearsal"
    if job.status.phase in (api.COMPLETED, api.FAILURE):
        return phase
    if job.metadata.deletion_timestamp:
        return f"{phase}, deleting"
    if job.spec.abort:
        return f"{phase}, aborting"
    if awaits_recovery(job.status):
        return f"{phase}, hosts unhealthy"
    return f"{phase}, suspended" if job.spec.suspend else phase
