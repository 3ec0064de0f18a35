"""The list of rollouts and reboot policies, and one rollout as a pipeline of stages."""

from collections import Counter
from collections.abc import Mapping, Sequence

from beehive.api.nodes.inventory import inventory_of
from beehive.api.objects import noderollout as api
from beehive.api.objects import rollout_revisions
from beehive.api.objects.config_rollouts import encode_rollout_spec, fields_of
from beehive.api.objects.meta import condition
from beehive.api.objects.noderollout import Check, NodeRollout, Stage, StageStatus
from beehive.api.objects.nodeupgradejob import IN_PROGRESS, PENDING, SKIPPED, NodeUpgradeJob
from beehive.api.objects.rollout_reasons import RolloutReason
from beehive.api.objects.rollout_stages import stages_of
from beehive.api.objects.waits import waits_of
from beehive.environment import rfc3339
from beehive.text import one_line, some
from beehive_cli.display.formatting import serialized
from beehive_cli.display.waits import describe_waits
from beehive_cli.job.plan.rules import WindowPreview, window_preview
from beehive_cli.rollout import render
from beehive_cli.rollout.actions import advice
from beehive_cli.rollout.releases import describe_releases
from beehive_cli.ui.cluster import Snapshot
from beehive_cli.ui.views import Parts, natural_key
from beehive_cli.ui.views.attention import show_groups, show_own, view_of
from beehive_cli.ui.views.jobs import job_row
from beehive_cli.ui.views.policies import policy_row
from modules.rollout.plan.jobs import OwnedJob, owned_jobs
from modules.rules.selection import selected


def _row(rollout: NodeRollout, now: float) -> dict[str, object]:
    status = rollout.status
    return {
        "name": rollout.metadata.name,
        "version": rollout_revisions.wanted_version(rollout),
        "target": rollout.spec.template.target,
        "fields": some(list(fields_of(rollout.spec.template))),
        "phase": status.phase or "New",
        "follows": _follows(rollout),
        "stage": status.stage,
        "revision": status.revision,
        "created": rollout.metadata.creation_timestamp,
        "waits": describe_waits(waits_of(status), now),
        "counts": {
            "Successful": status.updated,
            "Failure": status.failed,
            "InProgress": status.in_progress,
            "RolledBack": status.rolled_back,
            "Skipped": status.skipped,
            _unstarted(rollout): status.pending - status.rolled_back,
        },
    }


def _follows(rollout: NodeRollout) -> dict[str, object] | None:
    follow = rollout.spec.follow
    if follow is None:
        return None
    source = condition(rollout.status.conditions or (), api.SOURCE_AVAILABLE)
    releases = rollout.status.releases
    return {
        "source": f"channel {follow.channel}" if follow.channel else f"tags {follow.tags}",
        "problem": one_line(source.message) if source and source.status != "True" else None,
        "next": one_line(releases.next) if releases else None,
    }


def _unstarted(rollout: NodeRollout) -> str:
    return "NotStarted" if rollout.status.failure else "Pending"


def rollout_list(snapshot: Snapshot, _parameters: Mapping[str, str], now: float) -> Parts:
    """Return a row for each rollout, and one for each reboot policy."""
    problems = snapshot.judge.find_all(snapshot.objects(), now)
    own = ([problem] for problem in problems if view_of(problem.kind) in ("rollouts", "policies"))
    return {
        **{f"rollout:{name}": _row(rollout, now) for name, rollout in snapshot.rollouts.items()},
        "attention": show_groups(own, snapshot, now),
        "policies": [policy_row(snapshot.policies[name], now) for name in sorted(snapshot.policies, key=natural_key)],
    }


def rollout_view(snapshot: Snapshot, parameters: Mapping[str, str], now: float) -> Parts:
    """Return one rollout's summary, stages and jobs."""
    rollout = snapshot.rollouts.get(parameters.get("name", ""))
    if rollout is None:
        return {}
    rows = {row.name: row for row in rollout.status.stages or ()}
    conflict = condition(rollout.status.conditions or (), api.CONFLICT)
    stages = ((stage, rows.get(stage.name) or StageStatus(name=stage.name)) for stage in stages_of(rollout))
    jobs = owned_jobs(rollout, snapshot.all_jobs().values())
    in_progress = _count_in_progress(jobs) if rollout.status.in_progress else Counter[str]()
    following = describe_releases(rollout, now)
    notes = (conflict.message if conflict else "", *render.gaps(rollout), *following, advice(rollout))
    return {
        "rollout": _row(rollout, now),
        "attention": show_own(rollout, snapshot, now),
        "warnings": render.host_warnings(rollout),
        "notes": list(filter(None, notes)),
        "spec": serialized(encode_rollout_spec(rollout.spec), "yaml"),
        "window": _window(rollout, snapshot, now),
        "stages": [_stage(rollout, stage, row, in_progress[stage.name]) for stage, row in stages],
        **{f"job:{owned.job.metadata.name}": job_row(owned.job) for owned in jobs},
    }


def new_rollout_view(snapshot: Snapshot, _parameters: Mapping[str, str], _now: float) -> Parts:
    """Return the targets that the form offers."""
    inventories = filter(None, map(inventory_of, snapshot.nodes.values()))
    return {"targets": sorted({target.name for inventory in inventories for target in inventory.targets})}


def _window(rollout: NodeRollout, snapshot: Snapshot, now: float) -> WindowPreview | None:
    """Return the state of the template's windows, unless it has none or the controller has not accepted them."""
    spec = rollout.spec.job_spec()
    if not spec.windows or rollout_revisions.is_revised(rollout) or rollout.status.phase == api.INVALID:
        return None
    nodes = [snapshot.nodes[name] for name in selected(spec, snapshot.nodes)]
    return window_preview(NodeUpgradeJob(metadata=rollout.metadata, spec=spec), nodes, now)


def _count_in_progress(jobs: Sequence[OwnedJob]) -> Counter[str]:
    """Count the nodes in progress by stage. One that is being rolled back belongs to the stage that had started it."""
    stages: dict[str, str] = {}
    counts = Counter[str]()
    for owned in jobs:
        for entry in owned.job.status.node_status or ():
            if owned.stage != api.ROLLBACK_STAGE and entry.phase not in (PENDING, SKIPPED):
                stages[entry.node_name] = owned.stage
            if entry.phase == IN_PROGRESS and entry.node_name in stages:
                counts[stages[entry.node_name]] += 1
    return counts


def _stage(rollout: NodeRollout, stage: Stage, row: StageStatus, in_progress: int) -> dict[str, object]:
    soak_end = render.soak_end(rollout, stage, row)
    rest = max(0, row.total - row.upgraded - row.failed - row.skipped - row.rolled_back)
    in_progress = min(in_progress, rest)  # A job's status may be newer than the rollout's.
    return {
        "name": stage.name,
        "phase": render.stage_phase(rollout, row),
        "counts": {
            "Successful": row.upgraded,
            "Failure": row.failed,
            "InProgress": in_progress,
            "RolledBack": row.rolled_back,
            "Skipped": row.skipped,
            _unstarted(rollout): rest - in_progress,
        },
        "unhealthy": row.unhealthy,
        "prefetched": row.prefetched,
        "soakSeconds": stage.soak,
        "soakEnds": rfc3339(soak_end) if soak_end else None,
        "checks": [
            {"name": check.name, "query": check.query, "state": _check_state(rollout, row, check)}
            for check in stage.checks or ()
        ],
        "needsApproval": stage.approval == api.MANUAL,
        "isApproved": render.approvals_count(rollout)
        and rollout_revisions.is_approved(rollout, rollout.status, stage.name),
        "approvedBy": row.approved_by,
    }


def _check_state(rollout: NodeRollout, row: StageStatus, check: Check) -> str:
    """Derive a check's state from the stage's, because the status names only a check that has failed."""
    failure = rollout.status.failure
    if failure and failure.stage == row.name:
        return "Failed" if (failure.reason, failure.check) == (api.CHECK_FAILED, check.name) else "Stopped"
    if row.phase in (api.SOAKING, api.AWAITING_APPROVAL):
        return "Unavailable" if rollout.status.reason == RolloutReason.CHECK_UNAVAILABLE else "Running"
    return "Passed" if row.phase == api.PASSED else "Pending"
