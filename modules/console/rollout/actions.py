"""The patches that `beehive rollout` commands make, and the summaries shown before confirmation.

Only suspend and resume edit the spec. The other requests are annotations, so that a GitOps tool can own the spec.
"""

from collections import defaultdict
from collections.abc import Mapping

from beehive.api import noderollout as api
from beehive.api.noderollout import NodeRollout
from beehive.api.validate import printable
from beehive.errors import RejectedError
from beehive.text import some
from modules.console.job.rollback import DATA_WARNING
from modules.console.resource import Patch
from modules.taskmanager.codes import clean_version, nodes


def suspend(rollout: NodeRollout) -> Patch:
    """Return the patch that suspends the rollout."""
    return {} if rollout.spec.suspend else {"spec": {"suspend": True}}


def resume(rollout: NodeRollout) -> Patch:
    """Return the patch that resumes the rollout."""
    return {"spec": {"suspend": False}} if rollout.spec.suspend else {}


def approve(rollout: NodeRollout, stage: str, revision: int | None = None) -> Patch:
    """Return the patch that approves a stage of the current revision, which must be `revision` if that is given."""
    _must_be_current(rollout, revision)
    name, status = rollout.metadata.name, rollout.status
    manual = [one.name for one in rollout.spec.all_stages() if one.approval == api.MANUAL]
    if stage not in manual:
        choice = f"These do: {', '.join(manual)}." if manual else "None of its stages has approval: Manual."
        raise RejectedError(f"Rollout {name} has no stage {printable(stage)} that needs an approval. {choice}")
    if status.failure is not None:
        raise RejectedError(f"Rollout {name} has stopped: {status.failure.message}. {advice(rollout)}")
    return _annotated(api.APPROVAL_PREFIX + stage, status.revision_hash)


def retry(rollout: NodeRollout, revision: int | None = None) -> Patch:
    """Return the patch that starts a new attempt. Raise RejectedError if there is nothing to retry."""
    _must_be_current(rollout, revision)
    name, status = rollout.metadata.name, rollout.status
    if status.phase == api.ROLLING_BACK:
        raise RejectedError(f"Rollout {name} is rolling back. Wait for that with: beehive rollout watch {name}")
    if status.failure is None and not status.failed and not status.skipped:
        raise RejectedError(f"Rollout {name} has nothing to retry: it has not failed, and neither has any node.")
    return _annotated(api.RETRY, api.request_value(status))


def undo(rollout: NodeRollout, revision: int | None = None) -> Patch:
    """Return the patch that stops the revision and rolls its nodes back."""
    _must_be_current(rollout, revision)
    name, status = rollout.metadata.name, rollout.status
    if status.failure is not None and status.failure.roll_back:
        raise RejectedError(
            f"Rollout {name} is {status.phase} already. To inspect it, run: beehive rollout describe {name}"
        )
    return _annotated(api.UNDO, api.request_value(status))


def would_retry(rollout: NodeRollout) -> list[str]:
    """Describe the effect of a retry. Raise RejectedError as `retry` does."""
    retry(rollout)
    status, start = rollout.status, f"Rollout {rollout.metadata.name} to {rollout.spec.template.version}"
    if status.failure is None:
        return [f"{start} will retry {nodes(status.failed)} that failed, and any whose administrator refused."]
    resumed = rollout.spec.all_stages()[0].name if status.failure.roll_back else status.failure.stage
    return [
        f"{start} stopped: {status.failure.message}.",
        f"It will continue with {resumed}, and retry the failed nodes.",
    ]


def would_undo(rollout: NodeRollout, previous: Mapping[str, str]) -> list[str]:
    """Describe the effect of an undo, given each upgraded node's previous version. Raise as `undo` does."""
    undo(rollout)
    groups = defaultdict(list)
    for node, version in previous.items():
        groups[clean_version(version)].append(node)
    return [
        f"Revision {rollout.status.revision} of rollout {rollout.metadata.name} will stop. Once the nodes in progress "
        f"have finished, it restores the backups of {nodes(len(previous) + rollout.status.in_progress)}, last first.",
        *(f"  To {version or 'an unknown version, so left out'}: {some(names)}" for version, names in groups.items()),
        DATA_WARNING,
    ]


def advice(rollout: NodeRollout) -> str:
    """Say what the operator can do about a rollout that has stopped, or return an empty string."""
    name, phase = rollout.metadata.name, rollout.status.phase
    again = f"Edit its template to start a new revision, or try this one again with: beehive rollout retry {name}"
    return again if phase in (api.FAILED, api.ROLLED_BACK) else ""


def _must_be_current(rollout: NodeRollout, revision: int | None) -> None:
    name = rollout.metadata.name
    if rollout.status.phase == api.INVALID:
        raise RejectedError(f"Rollout {name} is invalid: {rollout.status.waiting}")
    if api.is_revised(rollout):
        raise RejectedError(
            f"Beehive has not started the current template of rollout {name} yet. Try again in a moment, "
            "and check that its cloud side is running."
        )
    if revision not in (None, rollout.status.revision):
        raise RejectedError(
            f"Rollout {name} is at revision {rollout.status.revision}, not {revision}. Nothing was changed."
        )


def _annotated(key: str, value: str) -> Patch:
    return {"metadata": {"annotations": {key: value}}}
