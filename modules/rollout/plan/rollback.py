"""Return nodes to their local backups, last first, and name those that cannot return.

After a failure, the nodes of the current revision return to what they ran before it. An undo goes further, because a
person has asked for it: it also takes off the releases that were abandoned before, and restores older data for that.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping
from itertools import islice, takewhile

from msgspec.structs import replace

from beehive.api import installation
from beehive.api import nodeupgradejob as job_api
from beehive.api.inventory import is_connected
from beehive.api.kubeadm import NO_WAY_BACK
from beehive.api.node import hold_of, is_ready
from beehive.api.noderollout import ROLLBACK_STAGE, Failure, NodeRollout
from beehive.api.nodeupgradejob import NodeUpgradeJobSpec, Rollback, RollbackKeepingData
from beehive.api.reasons import ReasonCode
from beehive.api.rollout_records import reason_of
from beehive.api.version import is_version_for, same
from beehive.api.warnings import listed
from modules.rollout.plan import model
from modules.rollout.plan.classify import UPDATED, Snapshot
from modules.rollout.plan.jobs import JOB_SIZE, job_name
from modules.rollout.plan.model import Step
from modules.rollout.plan.next_job import continue_jobs

_OFFLINE = "offline, and will be rolled back when they return"


def advance(snapshot: Snapshot, failure: Failure) -> Step:
    """Return the next step. A node whose rollback has failed is tried again only after another undo.

    `failure` may be new, and so not yet in the snapshot's status.
    """
    versions = find_returning(snapshot, is_undo=failure.undone)
    queued = []
    due = {}
    obstacles = defaultdict(list)
    for name, version in versions.items():
        if snapshot.nodes[name].is_in_progress:
            continue
        if obstacle := find_lasting_obstacle(snapshot, name, version) or _find_failed_try(snapshot, name):
            obstacles[obstacle].append(name)
        elif _is_queued(snapshot, name):
            queued.append(name)
        elif name in snapshot.observed.online:
            due[name] = version
        else:
            obstacles[_OFFLINE].append(name)
    if due or snapshot.find_open_jobs(ROLLBACK_STAGE):
        return continue_jobs(
            snapshot, ROLLBACK_STAGE, queued, None, (lambda: _build_spec(snapshot, due, failure)) if due else None
        )
    if reconnecting := [name for name in obstacles.get(_OFFLINE, ()) if is_connected(snapshot.nodes[name].node)]:
        return Step(reason=model.UPGRADING, waiting=f"waiting for these to connect: {listed(reconnecting)}")
    if silent := [name for name in snapshot.nodes if name not in versions and _is_silent(snapshot, name)]:
        obstacles["offline, and it is not known which version their upgrade left"] = sorted(silent)
    if obstacles:
        waiting = "; ".join(f"{listed(names)}: {why}" for why, names in obstacles.items())
        return Step(reason=model.ROLLBACK_INCOMPLETE, waiting=waiting)
    return Step(reason=model.ROLLED_BACK, waiting=_explain_others(snapshot, failure))


def find_returning(snapshot: Snapshot, *, is_undo: bool) -> dict[str, str]:
    """Return the version that each node must return to, the last upgraded node first."""
    returning = []
    for name, seen in snapshot.nodes.items():
        if seen.record and (version := snapshot.find_way_back(name) if is_undo else _find_former(snapshot, name)):
            returning.append((seen.record.ended, seen.record.order, name, version))
    return {name: version for _, _, name, version in sorted(returning, reverse=True)}


def _find_former(snapshot: Snapshot, name: str) -> str:
    """Return the version that the node ran before this revision, or an empty string if there is nothing to undo."""
    seen = snapshot.nodes[name]
    record = seen.record
    if record is None or not snapshot.is_of_revision(record) or not same(seen.version, record.version):
        return ""
    is_repeated = same(record.from_version, record.version)
    former = record.to_version if record.rollback else "" if is_repeated else record.from_version
    return snapshot.find_way_back(name) and (former or record.way_back)


def find_lasting_obstacle(snapshot: Snapshot, name: str, version: str) -> str:
    """Return why no rollback to the version can be tried on the node, or an empty string."""
    seen = snapshot.nodes[name]
    if hold_of(seen.node) is not None:
        return "held"
    if seen.is_control_plane:
        return NO_WAY_BACK
    if not is_version_for(version, snapshot.rollout.spec.template.target):
        return "the previous version is not known"
    if seen.backups is not None and not any(same(version, backup) for backup in seen.backups):
        return f"no backup of {version} is left on the host; set that version in the template instead"
    return ""


def _find_failed_try(snapshot: Snapshot, name: str) -> str:
    """Return why this attempt's rollback of the node has failed or was skipped, or an empty string."""
    record = snapshot.nodes[name].record
    unstarted = snapshot.find_unstarted(name)
    if unstarted and unstarted.owned.stage == ROLLBACK_STAGE and unstarted.entry.phase != job_api.PENDING:
        is_passing = unstarted.entry.reason_code in (ReasonCode.NOT_CONNECTED, ReasonCode.NODE_HELD) or (
            unstarted.entry.reason_code == ReasonCode.ABORTED and unstarted.owned.stopped
        )
        return "" if is_passing else reason_of(unstarted.entry)
    seen = snapshot.nodes[name]
    if record and record.rollback and seen.was_out_of_touch:
        return "went away during the rollback, which continues when they return" if seen.may_still_report else ""
    if record and record.rollback and record.result not in ("", installation.SUCCEEDED):
        return record.reason if snapshot.is_of_attempt(record) else ""
    return ""


def _is_queued(snapshot: Snapshot, name: str) -> bool:
    unstarted = snapshot.find_unstarted(name)
    is_pending = unstarted is not None and unstarted.entry.phase == job_api.PENDING and unstarted.owned.may_start
    return is_pending and unstarted is not None and unstarted.owned.stage == ROLLBACK_STAGE


def _is_silent(snapshot: Snapshot, name: str) -> bool:
    """Return whether the node has not been heard from since it was told to upgrade, so it may run the version."""
    record = snapshot.nodes[name].record
    if record is None or record.rollback or name in snapshot.observed.online:
        return False
    return snapshot.is_of_revision(record) and (not record.result or record.reason_code == ReasonCode.TIMED_OUT)


def undo_command(rollout: NodeRollout, failure: Failure | None) -> str:
    """Return the command that continues a rollback. It must not restore data that the rollback has kept so far."""
    flag = " --keep-data" if failure and failure.roll_back_keeping_data else ""
    return f"beehive rollout undo {rollout.metadata.name}{flag}"


def _explain_others(snapshot: Snapshot, failure: Failure) -> str:
    """Name the nodes that a finished rollback has left on a version which did not complete."""
    version = snapshot.status.version
    undo = undo_command(snapshot.rollout, failure)
    notes = (
        (f"these run {version}, but did not get it from this revision", snapshot.find(UPDATED)),
        (f"these run an abandoned release, which `{undo}` takes off", list(find_returning(snapshot, is_undo=True))),
    )
    return "; ".join(f"{heading}: {listed(names)}" for heading, names in notes if names)


def _build_spec(snapshot: Snapshot, due: Mapping[str, str], failure: Failure) -> NodeUpgradeJobSpec:
    """Return the spec of the next job. It keeps the template's windows and budget.

    With a drain, Nodes that are not Ready get jobs of their own without it, because no kubelet would end their Pods.
    """
    template = snapshot.template
    nodes = snapshot.observed.nodes
    names = list(islice(due, JOB_SIZE))
    ready = is_ready(nodes[names[0]])
    record = snapshot.nodes[names[0]].record
    if template.drain is not None:
        names = list(takewhile(lambda name: is_ready(nodes[name]) == ready, names))
    version = Counter(due[name] for name in names).most_common(1)[0][0]
    others = {name: due[name] for name in names if due[name] != version}
    is_known = record is not None and record.uid == snapshot.rollout.metadata.uid and not record.rollback
    undone = job_name(snapshot.rollout, record.revision, record.stage, record.sequence) if record and is_known else ""
    keeps_data = failure.roll_back_keeping_data
    if keeps_data:
        # Releases up to 0.5.0 take this job for a downgrade, which has only one version.
        template = replace(template, allow_downgrade=True, allow_not_ready=True)
        version = due[names[0]]
        names = [name for name in names if due[name] == version]
    return replace(
        template,
        version=version,
        node_names=tuple(names),
        image_digest_gatter=None,
        check_items=None,
        prefetch=None,
        on_offline="Skip",
        drain=template.drain if ready else None,
        rollback=None if keeps_data else Rollback(job=undone, node_versions=others or None),
        rollback_keeping_data=RollbackKeepingData(job=undone) if keeps_data else None,
    )
