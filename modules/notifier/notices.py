"""Derive the messages that the present state of rollouts, jobs, policies and etcd calls for."""

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import NamedTuple

from beehive.api import noderebootpolicy, noderollout
from beehive.api.kinds import kind_of, reference
from beehive.api.meta import condition
from beehive.api.noderebootpolicy import NodeRebootPolicy
from beehive.api.noderollout import NodeRollout, RolloutStatus
from beehive.api.nodeupgradejob import COMPLETED, FAILURE, UNKNOWN, NodeUpgradeJob
from beehive.api.rollout_records import reason_of
from beehive.api.warnings import listed
from beehive.messages.etcd import QuorumEvaluated
from beehive.text import one_line

ETCD = "etcd"
_PATIENCE = 600.0
"""Seconds for which a rollout must be held up before that is worth a message."""
_SOURCE_PATIENCE = 3600.0
"""Seconds for which a rollout's channel or registry must be unavailable before that is worth a message."""
_MAX_CAUSE_LENGTH = 500
_MARKUP = "@<>&*_~`|[]#\\"
_FULLWIDTH_OFFSET = 0xFEE0
_AS_TEXT = {ord(character): ord(character) + _FULLWIDTH_OFFSET for character in _MARKUP}

NoticeKey = tuple[str, str]
"""The subject and the occurrence of a message."""


class Notice(NamedTuple):
    """One message."""

    subject: str
    """What it is about: the UID of an object or `ETCD`, a slash and a topic."""
    occurrence: str
    """Identifies what has happened. The subject gets another message only if this changes."""
    title: str
    cause: str
    command: str
    delay: float = 0.0
    """Seconds for which the state must last before the message is sent."""

    @property
    def key(self) -> NoticeKey:
        """What tells this message from all others."""
        return self.subject, self.occurrence

    def body(self) -> str:
        """Return the cause and the next command as text."""
        return "\n".join(filter(None, (as_text(self.cause), f"Next: {self.command}")))


def as_text(text: str) -> str:
    """Reduce text that may quote a host to one line that mentions nobody and formats nothing in any chat.

    Each service has its own escapes, so the characters of mentions and markup become their full-width forms.
    """
    return one_line(text, _MAX_CAUSE_LENGTH).translate(_AS_TEXT)


def about_everything(
    rollouts: Iterable[NodeRollout],
    policies: Iterable[NodeRebootPolicy],
    jobs: Iterable[NodeUpgradeJob],
    quorum: QuorumEvaluated | None,
) -> list[Notice]:
    """Return the messages for the present state, whether or not they have been sent."""
    return [
        *about_etcd(quorum),
        *chain.from_iterable(map(about_rollout, rollouts)),
        *chain.from_iterable(map(about_policy, policies)),
        *chain.from_iterable(map(about_job, jobs)),
    ]


def about_rollout(rollout: NodeRollout) -> Iterator[Notice]:
    """Yield the messages for a rollout's present state. A catch-up gets none."""
    name = rollout.metadata.name
    uid = rollout.metadata.uid
    status = rollout.status
    describe = f"beehive rollout describe {name}"
    if status.phase == noderollout.INVALID:
        generation = str(rollout.metadata.generation)
        yield Notice(f"{uid}/invalid", generation, f"Rollout {name} is invalid", status.waiting, describe)
        return
    if not status.revision:
        return
    title = f"Rollout {name} to {status.version}"
    revision = str(status.revision)
    attempt = f"{status.revision}/{status.attempt}"
    yield Notice(f"{uid}/begun", revision, f"{title} has begun", _describe_beginning(status), describe)
    if status.failure:
        what = "is being undone" if status.failure.reason == "Undone" else "has failed"
        yield Notice(f"{uid}/failed", attempt, f"{title} {what}", status.failure.message, describe)
    elif status.phase == noderollout.AWAITING_APPROVAL:
        approve = f"beehive rollout approve {name} {status.stage} --revision {revision}"
        cause = f"Stage {status.stage} has soaked."
        yield Notice(f"{uid}/approval", f"{attempt}/{status.stage}", f"{title} awaits approval", cause, approve)
    elif status.stages and not status.stage:  # The status names no current stage once all have passed.
        cause = f"All stages have passed, and {status.done} nodes are at the version."
        yield Notice(f"{uid}/completed", revision, f"{title} has completed", cause, describe)
    if status.reason in noderollout.HELD_UP_REASONS or status.reason == "RollbackIncomplete":
        occurrence = f"{attempt}/{status.reason}"
        yield Notice(f"{uid}/held", occurrence, f"{title} is held up", status.waiting, describe, _PATIENCE)
    source = condition(status.conditions or (), noderollout.SOURCE_AVAILABLE)
    if source and source.status == "False":
        title = f"Rollout {name} cannot follow its releases"
        outage_began = source.last_transition_time or ""
        yield Notice(f"{uid}/source", outage_began, title, source.message, describe, _SOURCE_PATIENCE)


def _describe_beginning(status: RolloutStatus) -> str:
    """Return the cause for the message about a new revision.

    It names the revision before if that did not complete. A release that has been waiting replaces a failed one at
    once, so that failure may get no message of its own.
    """
    text = f"It selects {status.total:,} nodes."
    for earlier in status.abandoned or ():
        if earlier.revision == status.revision - 1 and not earlier.completed:
            return f"{text} It replaces {earlier.version}, which did not complete."
    return text


def about_job(job: NodeUpgradeJob) -> Iterator[Notice]:
    """Yield the message for a job that has ended, unless a rollout or a policy owns the job."""
    status = job.status
    labels = job.metadata.labels or {}
    is_owned = noderollout.UID_LABEL in labels or noderebootpolicy.UID_LABEL in labels
    if is_owned or status.phase not in (COMPLETED, FAILURE):
        return
    cause = f"{status.successful:,} {kind_of(job).done}, {status.failed + status.unknown:,} failed"
    cause += f", {status.skipped:,} skipped."
    failed = [entry for entry in status.node_status or () if entry.phase in (FAILURE, UNKNOWN)]
    if failed:
        cause += f" {failed[0].node_name}: {reason_of(failed[0])}"
    title = f"Job {reference(job)} has {'completed' if status.phase == COMPLETED else 'failed'}"
    describe = f"beehive job describe {reference(job)}"
    yield Notice(f"{job.metadata.uid}/ended", str(status.observed_retry), title, cause, describe)


def about_policy(policy: NodeRebootPolicy) -> Iterator[Notice]:
    """Yield the message for a reboot policy that has stopped or is invalid."""
    status = policy.status
    if status.phase in (noderebootpolicy.STOPPED, noderebootpolicy.INVALID):
        stalled = condition(status.conditions or (), noderollout.STALLED)
        occurrence = f"{status.last_job}/{stalled.last_transition_time if stalled else ''}"
        title = f"Reboot policy {policy.metadata.name} has stopped"
        yield Notice(f"{policy.metadata.uid}/stopped", occurrence, title, status.waiting, "beehive reboot-policy list")


def about_etcd(quorum: QuorumEvaluated | None) -> Iterator[Notice]:
    """Yield the message that says whether etcd can spare a member, if that is known.

    A loss is reported only after a delay that is longer than the planned reboot of a member takes.
    """
    if quorum is None or not quorum.known or not quorum.voters:
        return
    subject = f"{ETCD}/spare"
    command = "beehive etcd status"
    if quorum.critical_nodes:
        cause = f"The quorum needs {listed(list(quorum.critical_nodes))}. {quorum.reason}"
        yield Notice(subject, "lost", "etcd has lost its spare member", cause, command, _PATIENCE)
    else:
        yield Notice(subject, "present", "etcd has regained its spare member", quorum.reason, command)
