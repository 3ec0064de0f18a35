"""Continue the rollouts of earlier releases.

Release 0.2.0 stored no UID, no release and no records on the Nodes. Up to 0.9.0, no canary and no soak was a default.
"""

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from beehive.api.nodes.installed_release import SUCCEEDED, Installation
from beehive.api.objects import noderollout as api
from beehive.api.objects import rollout_revisions
from beehive.api.objects.noderollout import NodeRollout, RolloutStatus, Stage
from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.api.objects.restored import ORIGINAL_UID
from beehive.api.values.version import canonical, same

ONLY_STAGE = Stage(name="all")
"""The stage that a rollout without stages had."""


def list_earlier_stages(status: RolloutStatus) -> tuple[str, ...]:
    """Return the value for `status.earlierStages`, which only the status of an earlier release lacks."""
    if status.earlier_stages is not None:
        return status.earlier_stages
    rows = status.stages or ()
    has_results = any(row.upgraded or row.failed or row.soak_start_time or row.completion_time for row in rows)
    has_begun = has_results or status.last_job or status.in_progress or status.failure
    return tuple(row.name for row in rows) if has_begun else ()


def convert_status(rollout: NodeRollout, of_revision: Iterable[NodeUpgradeJobSpec]) -> RolloutStatus | None:
    """Return the status with its release and version, or None if it is not of 0.2.0 or nothing shows its release.

    `of_revision` has the specs of the jobs of the status's revision.
    """
    status = rollout.status
    if status.uid or not status.revision:
        return None
    template = rollout.spec.template
    former = (
        next((spec for spec in of_revision if not spec.is_rollback), None)
        if rollout_revisions.is_revised(rollout)
        else template
    )
    if former is None:
        return None
    release = rollout_revisions.release_id(template if _is_same_release(former, template) else former)
    version = canonical(former.version)
    return replace(status, release=release, version=version, unrecorded_version=version)


def _is_same_release(spec: NodeUpgradeJobSpec, template: NodeUpgradeJobSpec) -> bool:
    """Return whether a job has the template's release.

    If the template only names a registry, the job carries the digests that were looked up there. Those are ignored.
    """
    pins = template.image_digest_gatter
    comparable = replace(spec, image_digest_gatter=pins) if pins and not pins.by_architecture() else spec
    return rollout_revisions.release_id(comparable) == rollout_revisions.release_id(template)


def has_run_without_uid(rollout: NodeRollout) -> bool:
    """Return whether an undo, a retry or an approval shows that the rollout has run, though it has no noted UID."""
    annotations = rollout.metadata.annotations or {}
    has_requests = any(key in (api.UNDO, api.RETRY) or key.startswith(api.APPROVAL_PREFIX) for key in annotations)
    return has_requests and ORIGINAL_UID not in annotations


def infer_record(rollout: str, history: Sequence[tuple[str, str]], unrecorded: str) -> Installation | None:
    """Return the record that was not written, if the Node's last upgrade was to the status's `unrecordedVersion`."""
    if not unrecorded or not history:
        return None
    old, new = history[-1]
    if not same(new, unrecorded):
        return None
    return Installation(rollout=rollout, version=unrecorded, from_version=old, result=SUCCEEDED, runs=unrecorded)
