"""Derive the messages that the present state of rollouts, jobs, policies and etcd calls for."""

from collections.abc import Collection, Iterator, Sequence
from itertools import chain
from typing import NamedTuple

from beehive.api.nodes.installed_release import FAILED
from beehive.api.nodes.node import Node
from beehive.api.nodes.rollout_records import record_on
from beehive.api.objects.kind_specs import Reboot, summary_of, work_of
from beehive.api.objects.kinds import reference
from beehive.api.objects.noderollout import ROLLING_BACK, NodeRollout, RolloutStatus
from beehive.api.objects.nodeupgradejob import COMPLETED, NodeUpgradeJob
from beehive.api.objects.remarks.codes import RemarkCode
from beehive.environment import parse_time
from beehive.text import as_sentence, listed, one_line
from modules.rules.attention import Objects, Problem, Severity, Topic, groups, inconclusive, undo
from modules.rules.attention.absence import is_away
from modules.rules.attention.jobs import describe_end, has_ended, owner_uid
from modules.rules.attention.model import OF_HOSTS, OUT_OF_SERVICE
from modules.rules.attention.results import is_served
from modules.rules.attention.rollouts import describe_warnings, has_version, passed_at
from modules.rules.selection import selected
from modules.rules.unhealthy_hosts import list_unhealthy

HOSTS_SUBJECT = "hosts"
NEWS_SECONDS = 86400.0
"""For how long a beginning or an end is worth a message."""
# Apprise's types of messages.
INFO = "info"
SUCCESS = "success"
WARNING = "warning"
FAILURE = "failure"
_TYPES = {Severity.CRITICAL: FAILURE, Severity.WARNING: WARNING}
_MAX_CAUSE_LENGTH = 1024
_MARKUP = "@<>&*_~`|[]#\\"
_FULLWIDTH_OFFSET = 0xFEE0
_AS_TEXT = {ord(character): ord(character) + _FULLWIDTH_OFFSET for character in _MARKUP}


class Notice(NamedTuple):
    """One message."""

    subject: str
    """What it is about: usually the UID of an object, a slash and a topic."""
    occurrence: str
    """Identifies what has happened. The subject gets another message if this changes."""
    title: str
    cause: str
    command: str
    type: str = INFO
    happened_at: float | None = None
    """When the news happened. A state that stands has no such time, and is news to whoever has not heard of it."""
    is_problem: bool = False
    revision: str = ""
    hosts: tuple[str, ...] = ()
    """A host that is new among these calls for another message too."""
    remedy: str = ""
    state: str = ""
    """How that occurrence stands. Another state makes the last message untrue, and so calls for a new one."""
    resolved: tuple[str, ...] = ()
    """The hosts that it declares free of the problem."""
    is_partial: bool = False
    """Whether it says only that, while the problem goes on. It must therefore not close an alert."""
    only_closes_alert: bool = False
    """Whether a chat is spared it, because it says nothing, or only what a person has just done."""

    def body(self) -> str:
        """Return why it has happened, what to do, and the command for that."""
        lines = (as_text(self.cause), as_text(as_sentence(self.remedy)), f"Next: {self.command}")
        return "\n".join(filter(None, lines))


def as_text(text: str) -> str:
    """Reduce text that may quote a host to one line that mentions nobody and formats nothing in any chat.

    Each service has its own escapes, so the characters of mentions and markup become their full-width forms.
    """
    return one_line(text, _MAX_CAUSE_LENGTH).translate(_AS_TEXT)


def with_cluster(cluster: str, title: str) -> str:
    return f"{one_line(cluster)}: {title}" if cluster else title


# ---- what needs a person --------------------------------------------------------------------------------------------


def subject_of(problem: Problem) -> str:
    """The hosts that have one problem share a message, because a bad release may break hundreds."""
    if problem.kind not in OF_HOSTS:
        return f"{problem.uid}/{problem.topic}"
    return HOSTS_SUBJECT if problem.topic in OUT_OF_SERVICE else f"{HOSTS_SUBJECT}/{problem.topic}"


def about_problems(problems: Sequence[Problem]) -> Iterator[Notice]:
    """Yield the messages for these problems, the worst first."""
    for alike in groups.group(problems):
        yield _about_hosts(alike) if alike[0].kind in OF_HOSTS else _about_problem(alike[0])


def _about_problem(problem: Problem) -> Notice:
    type_ = _TYPES[problem.severity]
    subject = subject_of(problem)
    notice = Notice(subject, problem.occurrence, problem.title, problem.cause, problem.command, type_, is_problem=True)
    return notice._replace(revision=problem.revision, hosts=problem.hosts, remedy=problem.remedy)


def _about_hosts(alike: Sequence[Problem]) -> Notice:
    topics = ",".join(sorted({problem.topic for problem in alike}))
    return _about_problem(groups.as_one(alike))._replace(hosts=tuple(problem.name for problem in alike), state=topics)


# ---- what has happened ----------------------------------------------------------------------------------------------


def about_news(objects: Objects, problems: Sequence[Problem], now: float) -> list[Notice]:
    """Return the messages about the beginnings and ends of the last day."""
    broken = [problem.name for problem in problems if problem.topic in OUT_OF_SERVICE]
    troubled = {problem.uid for problem in problems if problem.topic != Topic.HOSTS_BEHIND}
    oldest = now - NEWS_SECONDS
    # A person who deletes or aborts a job knows how it has ended.
    expired = (job for job in objects.deleted_jobs if job.spec.ttl_seconds_after_finished is not None)
    ended = (job for job in (*objects.jobs, *expired) if has_ended(job) and not job.spec.abort)
    jobs = (job for job in ended if parse_time(job.status.completion_time) > oldest)
    return [
        *chain.from_iterable(_about_rollout(rollout, objects, broken, oldest) for rollout in objects.rollouts),
        *(_about_job(job, broken) for job in jobs if _needs_own_message(job) and job.metadata.uid not in troubled),
    ]


def _needs_own_message(job: NodeUpgradeJob) -> bool:
    """An owner speaks for its jobs. But once a policy has renewed a kubeconfig, nothing else knows of old copies."""
    return not owner_uid(job) or RemarkCode.OLD_ADMIN_CONF in (job.status.warnings or ())


def _about_rollout(rollout: NodeRollout, objects: Objects, broken: Sequence[str], oldest: float) -> Iterator[Notice]:
    """Yield the messages about a revision's beginning and its completion. A catch-up gets none."""
    uid = rollout.metadata.uid
    status = rollout.status
    if not status.stages:
        return
    title = f"Rollout {rollout.metadata.name} to {status.version}"
    describe = f"beehive rollout describe {rollout.metadata.name}"
    revision = str(status.revision)
    begun_at = parse_time(status.stages[0].start_time or status.progress_time)
    if begun_at > oldest and not status.is_auto_suspended:
        cause = _describe_beginning(status)
        watch = f"beehive rollout watch {rollout.metadata.name}"
        yield Notice(f"{uid}/begun", revision, f"{title} has begun", cause, watch, INFO, begun_at)
    if undo.is_requested(rollout):
        yield from _about_undo(rollout, title, describe)
    ended_at = passed_at(rollout)
    if status.stage or status.failure or ended_at <= oldest:  # The status names no stage once all have passed.
        return
    names = selected(rollout.spec.job_spec(), objects.nodes)
    damage = _describe_broken(broken, set(names))
    cause = f"All stages have passed, and {status.done} nodes are at the version.{damage}"
    cause += _describe_lacking(rollout, [objects.nodes[name] for name in names])
    warnings = inconclusive.describe_all(status) + describe_warnings(status)
    cause += warnings
    type_ = WARNING if damage or warnings or status.failed else SUCCESS
    notice = Notice(f"{uid}/completed", revision, f"{title} has completed", cause, describe, type_, ended_at)
    yield notice._replace(state=str(ended_at))  # After an undo or a failure, a retry may complete it again.


def _describe_lacking(rollout: NodeRollout, nodes: Sequence[Node]) -> str:
    """Count the hosts that have failed, and name the others that lack the version."""
    status = rollout.status
    if status.updated >= status.total:
        return ""
    lacking = {node.metadata.name: node for node in nodes if not has_version(node, rollout)}
    failed = [name for name, node in lacking.items() if status.failed and _has_failed(node, rollout)]
    text = ""
    if status.failed:
        # Only the rollout knows which records are final, so they name the hosts only if they agree with its count.
        text = f" {status.failed:,} failed{f': {listed(failed)}' if len(failed) == status.failed else ''}."
        text += " A failed host gets the version only with a retry."
    if others := sorted(lacking.keys() - (failed if len(failed) == status.failed else ())):
        text += f" These lack it: {listed(others)}."
    if any(is_away(lacking[name]) for name in lacking.keys() - failed):
        text += " An offline host is upgraded when it returns."
    return text


def _has_failed(node: Node, rollout: NodeRollout) -> bool:
    record = record_on(node, rollout)
    return record is not None and (record.result, record.release) == (FAILED, rollout.status.release)


def _about_undo(rollout: NodeRollout, title: str, describe: str) -> Iterator[Notice]:
    """Yield an undo's beginning and its end. They stay due, because a host may go back days later."""
    uid = rollout.metadata.uid
    status = rollout.status
    revision = str(status.revision)
    at = parse_time(status.progress_time)
    watch = f"beehive rollout watch {rollout.metadata.name}"
    cause = "Its hosts return to what they had before."
    yield Notice(f"{uid}/undoing", revision, f"{title} is being undone", cause, watch, INFO, at)
    if status.phase != ROLLING_BACK:
        missed = undo.list_missed(rollout)
        left = "; ".join(wait.cause for wait in (*undo.list_kept(rollout), *missed))
        whole = "All hosts have gone back." if status.rolled_back else "No host had to go back."
        cause = f"All hosts have gone back, except for {left}." if left else whole
        cause += describe_warnings(status)
        type_ = WARNING if status.warnings else INFO if left else SUCCESS
        outcome = (
            "was undone in part" if missed else "was undone, except on the control plane" if left else "was undone"
        )
        notice = Notice(f"{uid}/undone", revision, f"{title} {outcome}", cause, describe, type_, at)
        yield notice._replace(state="incomplete" if missed else "complete")


def _describe_broken(broken: Sequence[str], own: Collection[str]) -> str:
    names = [name for name in broken if name in own]
    return f" These are broken: {listed(names)}." if names else ""


def _describe_beginning(status: RolloutStatus) -> str:
    """Return the cause for the message about a new revision.

    It names the revision before if that did not complete. A release that has been waiting replaces a failed one at
    once, so that failure may get no message of its own.
    """
    text = f"It selects {status.total:,} {'node' if status.total == 1 else 'nodes'}."
    for earlier in status.abandoned or ():
        if earlier.revision == status.revision - 1 and not (earlier.completed or earlier.passed):
            return f"{text} It replaces {earlier.version}, which did not complete."
    return text


def _describe_goal(job: NodeUpgradeJob) -> str:
    """Name the program and its version, or the images or fields. A rollback may have a version for each node."""
    goal = "" if job.spec.is_rollback or isinstance(work_of(job.spec), Reboot) else summary_of(job.spec)
    subject = " ".join(filter(None, (job.spec.target, goal)))
    return f"{subject}: " if subject else ""


def _about_job(job: NodeUpgradeJob, broken: Sequence[str]) -> Notice:
    """Return the message for a job that has ended, and that does not need a person itself."""
    status = job.status
    damage = _describe_broken(broken, {entry.node_name for entry in status.node_status or ()}) if broken else ""
    has_completed = status.phase == COMPLETED
    has_served = any(map(is_served, status.node_status or ()))
    is_clean = not (damage or status.failed or status.unknown or status.warnings or list_unhealthy(status))
    # A failure has the subject of the problem that it may have been, so that its repair does not announce it again.
    return Notice(
        subject=f"{job.metadata.uid}/{'ended' if has_completed else Topic.FAILED}",
        occurrence=str(status.observed_retry),
        title=f"Job {reference(job)} has {'completed' if has_completed else 'failed'}",
        cause=f"{damage} {_describe_goal(job)}{describe_end(job)}".lstrip(),
        command=f"beehive job describe {reference(job)}",
        type=SUCCESS if has_completed and has_served and is_clean else WARNING,
        happened_at=parse_time(status.completion_time),
    )
