"""Format the output of `beehive rollout list`, `describe` and `watch`. No I/O is performed."""

from collections.abc import Sequence

from beehive.api.objects import noderollout as api
from beehive.api.objects import rollout_revisions
from beehive.api.objects.config_rollouts import fields_of, is_config
from beehive.api.objects.meta import condition
from beehive.api.objects.noderollout import NodeRollout, Stage, StageStatus
from beehive.api.objects.nodeupgradejob import SUCCESSFUL, NodeEntry, NodeUpgradeJob
from beehive.api.objects.rollout_reasons import RolloutReason
from beehive.api.objects.rollout_stages import stages_of
from beehive.api.objects.waits import WaitCode, waits_of
from beehive.text import some
from beehive_cli.display.formatting import format_duration, parse_time, relative, since, table, wrapped
from beehive_cli.display.waits import describe_waits
from beehive_cli.job import listing as job_listing
from beehive_cli.job.render import host_notes
from beehive_cli.rollout.actions import advice
from beehive_cli.rollout.releases import describe_releases
from modules.rollout.plan.jobs import owned_jobs
from modules.rules.attention import inconclusive
from modules.taskmanager.codes import one_line

EMPTY = "No rollouts. Create one: beehive rollout create north --version v1.23.0 --selector region=north"
_BAR_WIDTH = 20
_MIN_BAR_WIDTH = 6
_SHOWN_JOBS = 10
_SHOWN_COMPARISONS = 5
_MAX_LINE_LENGTH = 1200


def listing(rollouts: Sequence[NodeRollout], now: float, *, wide: bool = False, screen: int | None = None) -> list[str]:
    """Format one row per rollout."""
    return table(list_rows(rollouts, now, wide=wide), screen=screen, gap=2 if screen else 3)


def list_rows(rollouts: Sequence[NodeRollout], now: float, *, wide: bool) -> list[list[str]]:
    """Return the cells of the list of rollouts, beginning with its header."""
    rows = [
        ["NAME", "VERSION", "PHASE", "STAGE", "UPDATED", "FAILED", "AGE", *(["REVISION", "WAITING"] if wide else [])]
    ]
    for rollout in rollouts:
        status = rollout.status
        row = [
            rollout.metadata.name,
            rollout_revisions.wanted_version(rollout),
            status.phase or "new",
            status.stage or "-",
            status.done or "-",
            str(status.failed),
            since(rollout.metadata.creation_timestamp, now),
        ]
        rows.append(row + ([str(status.revision), waiting(rollout, now) or "-"] if wide else []))
    return rows


def headline(rollout: NodeRollout) -> str:
    """Return one sentence with the phase and the counts."""
    status = rollout.status
    start = f"Rollout {rollout.metadata.name} to {rollout_revisions.wanted_version(rollout)}"
    if rollout_revisions.is_revised(rollout) and status.phase != api.INVALID:
        return f"{start} has not started this template. If that lasts, check that Beehive's cloud side is running."
    counts = (
        (status.in_progress, "in progress"),
        (status.rolled_back, "rolled back"),
        (status.pending - status.rolled_back, "not started" if status.failure else "pending"),
        (status.failed, "failed"),
        (status.changed_by_hand, "changed by hand"),
        (status.held_nodes, "held"),
        (status.skipped - status.changed_by_hand - status.held_nodes, "skipped"),
    )
    more = "".join(f", {count:,} {state}" for count, state in counts if count)
    attempt = f", attempt {status.attempt}" if status.attempt > 1 else ""
    updated = f"{status.updated:,} of {status.total:,} updated"
    return f"{start} (revision {status.revision}{attempt}) is {status.phase}: {updated}{more}."


def stage_phase(rollout: NodeRollout, row: StageStatus) -> str:
    """Return the stage's present state. The stored phase says only how far it once came.

    A suspension, a rehearsal or a closed window stops a stage's upgrades, but not its soak. After the rollout has
    stopped, a stage is RolledBack if none of its nodes has the version any more. If a rollback should return nodes that
    still have it, the stage is RollingBack, or NotRolledBack once that rollback has ended. Otherwise it is Passed or
    Stopped.
    """
    status = rollout.status
    failure = status.failure
    if failure is None and row.phase == api.UPGRADING:
        if status.reason in (RolloutReason.REHEARSING, RolloutReason.OBSTACLES_FOUND):
            return "Waiting"
        if status.phase == api.SUSPENDED:
            return api.SUSPENDED
        awaits_window = any(wait.code == WaitCode.WINDOW_CLOSED for wait in waits_of(status))
        return "Waiting" if awaits_window and not status.in_progress else row.phase
    if failure is None or row.phase == api.FAILED:
        return row.phase
    if row.rolled_back and not row.upgraded:
        return api.ROLLED_BACK
    if failure.returns_nodes and row.upgraded:
        return api.ROLLING_BACK if rollout.status.phase == api.ROLLING_BACK else "NotRolledBack"
    return row.phase if row.phase == api.PASSED else "Stopped"


def approvals_count(rollout: NodeRollout) -> bool:
    """Return whether the approvals that were given still count, also after a retry."""
    return not (rollout.status.failure and rollout.status.failure.ends_approvals)


def waiting(rollout: NodeRollout, now: float) -> str:
    """Return what the rollout is waiting for, safe for a terminal."""
    return relative(one_line(rollout.status.waiting, _MAX_LINE_LENGTH), now)


def gaps(rollout: NodeRollout) -> list[str]:
    """Return a sentence for each stage whose soak could not observe everything."""
    rows = (row for row in rollout.status.stages or () if row.not_observed)
    return [one_line(f"Not observed in stage {row.name}: {row.not_observed}.", _MAX_LINE_LENGTH) for row in rows]


def host_warnings(rollout: NodeRollout) -> list[str]:
    """Return a sentence for each kind of warning that the hosts have given, and where its details are."""
    lines = []
    for warning in rollout.status.warnings or ():
        details = (
            f"Details: beehive job describe {min(warning.jobs)}" if warning.jobs else "keadm's log has the details."
        )
        lines.append(one_line(f"{warning.describe()} {details}", _MAX_LINE_LENGTH))
    return lines


def compared_failures(rollout: NodeRollout) -> list[str]:
    """Return a line for the first hosts that have failed, with what was counted and what it was compared with."""
    settled = (entry for entry in rollout.status.comparisons or () if entry.counted or not entry.asked_at)
    entries = sorted(settled, key=lambda entry: not entry.needs_person)
    lines = []
    for entry in entries[:_SHOWN_COMPARISONS]:
        is_forgiven = entry.counted and not entry.other_cause
        verdict = "Bad" if entry.is_blamed else "Before the retry" if is_forgiven else "Inconclusive"
        lines.append(one_line(f"{verdict}: {inconclusive.describe(entry)}", _MAX_LINE_LENGTH))
    if len(entries) > len(lines):
        lines.append(f"status.comparisons has {len(entries) - len(lines):,} more.")
    return lines


def overview(rollout: NodeRollout, now: float, screen: int | None) -> list[str]:
    """Format the headline, what the rollout waits for, and a row per stage. On a terminal, the rows have bars."""
    conflict = condition(rollout.status.conditions or (), api.CONFLICT)
    waits = waits_of(rollout.status)
    lost = conflict.message if conflict and all(wait.code != WaitCode.CONFLICT for wait in waits) else ""
    following = describe_releases(rollout, now)
    fields = list(fields_of(rollout.spec.template))
    notes = (
        one_line(f"It sets {some(fields)}.", _MAX_LINE_LENGTH) if fields else "",
        *describe_waits(waits, now),
        one_line(lost, _MAX_LINE_LENGTH),
        *gaps(rollout),
        *compared_failures(rollout),
        *host_warnings(rollout),
        *following,
        advice(rollout),
    )
    head = wrapped([headline(rollout), *(f"  {note}" for note in notes if note)], screen)
    return [*head, "", *_stage_table(rollout, now, screen)]


def described(
    rollout: NodeRollout, jobs: Sequence[NodeUpgradeJob], now: float, *, everything: bool, screen: int | None
) -> list[str]:
    """Format the overview and the rollout's jobs, which are given oldest first. Only the last few are listed."""
    shown = jobs if everything else jobs[-_SHOWN_JOBS:]
    lines = overview(rollout, now, screen)
    if shown:
        lines += ["", *job_listing.listing(shown, now, screen=screen)]
    if len(shown) < len(jobs):
        lines.append(f"… and {len(jobs) - len(shown):,} more: beehive rollout describe {rollout.metadata.name} --all")
    return [*lines, *wrapped(host_notes(_last_changes(rollout, jobs)), screen)]


def _last_changes(rollout: NodeRollout, jobs: Sequence[NodeUpgradeJob]) -> list[NodeEntry]:
    """Return the entry of the last change that the current revision has made on each node."""
    entries = {
        entry.node_name: entry
        for owned in owned_jobs(rollout, jobs)
        if owned.revision == rollout.status.revision and not owned.job.spec.rehearse
        for entry in owned.job.status.node_status or ()
        if entry.phase == SUCCESSFUL
    }
    return list(entries.values())


def _stage_table(rollout: NodeRollout, now: float, screen: int | None) -> list[str]:
    stored = {row.name: row for row in rollout.status.stages or ()}
    pairs = [(stage, stored.get(stage.name) or StageStatus(name=stage.name)) for stage in stages_of(rollout)]
    rows = [["STAGE", "PHASE", "DONE", "FAILED", "SKIPPED", "THEN"]]
    rows += [
        [
            row.name,
            stage_phase(rollout, row),
            f"{_done(row):,}/{row.total:,}",
            f"{row.failed:,}",
            f"{row.skipped:,}",
            _then(rollout, stage, row, now),
        ]
        for stage, row in pairs
    ]
    table_width = max(map(len, table(rows, gap=2)))
    width = min(_BAR_WIDTH, screen - table_width - 2) if screen else 0
    if width >= _MIN_BAR_WIDTH:  # There is room for a column of bars, which has no heading.
        bar_column = rows[0].index("DONE")
        bars = ["", *(_bar(row, width) for _, row in pairs)]
        for cells, bar in zip(rows, bars, strict=True):
            cells.insert(bar_column, bar)
    return table(rows, screen=screen, gap=2 if screen else 3)


def _done(row: StageStatus) -> int:
    return row.upgraded + row.failed + row.skipped


def _bar(row: StageStatus, width: int) -> str:
    has_passed_without_nodes = row.phase == api.PASSED and not row.total
    full = width if has_passed_without_nodes else min(width, width * _done(row) // max(1, row.total))
    return "█" * full + "░" * (width - full)


def soak_end(rollout: NodeRollout, stage: Stage, row: StageStatus) -> float | None:
    """Return when the stage's soak ends, or None if it does not soak or waits for hosts to return."""
    began = parse_time(row.soak_start_time)
    if stage_phase(rollout, row) != api.SOAKING or began is None:
        return None
    # Either field shows that the cloud computes the end. It leaves the end out while too many hosts are away.
    if row.soak_end_time or row.soaks:
        return parse_time(row.soak_end_time)
    return began + stage.soak  # An older cloud stores no end.


def _then(rollout: NodeRollout, stage: Stage, row: StageStatus, now: float) -> str:
    """Return the cell of the column THEN: what follows the stage's jobs, and how far that has come."""
    left = (soak_end(rollout, stage, row) or now) - now
    promoter = f" by {one_line(row.promoted_by)}" if row.promoted_by else ""
    is_edited = is_config(rollout) and not rollout.status.failure
    parts = (
        gates(stage),
        f"({format_duration(left)} left)" if left >= 1 else "",
        f"({row.unhealthy:,} unhealthy)" if row.unhealthy else "",
        f"({row.rolled_back:,} {'changed since' if is_edited else 'rolled back'})" if row.rolled_back else "",
        f"(approved by {one_line(row.approved_by)})" if row.approved_by and approvals_count(rollout) else "",
        f"(promoted{promoter})" if row.promoted_time else "",
        f"({row.prefetched:,} prefetched)" if row.prefetched is not None else "",
    )
    return " ".join(filter(None, parts))


def gates(stage: Stage) -> str:
    """Say what follows a stage's jobs, as in `soak 1h, 2 checks, approval`."""
    checks = len(stage.checks or ())
    parts = (
        f"soak {format_duration(stage.soak)}" if stage.soak else "",
        f"{checks} check{'s' * (checks > 1)}" if checks else "",
        "approval" if stage.approval == api.MANUAL else "",
    )
    return ", ".join(filter(None, parts)) or "-"
