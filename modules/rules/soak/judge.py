"""Give a host that a rollout or a reboot policy has changed one verdict: it is bad, it is proved, or that is open."""

import math
from collections.abc import Sequence
from enum import Enum
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.nodes.inventory import DEGRADED, HEALTHY, UNHEALTHY, Health
from beehive.api.objects.noderollout import Comparison, NodeSoak
from beehive.environment import parse_time, rfc3339
from modules.rules.health import NOT_CONNECTED
from modules.rules.soak import failure_history, readiness, running_time
from modules.rules.soak.presence import ObservedHost, Presence

UNANSWERED = "its agent has not answered"
NOT_READY = "its Node is not Ready"
_HAVE_PASSED = (HEALTHY, UNHEALTHY)
"""The states of a target whose probes have passed, even if an outage makes them fail now."""


class Finding(Enum):
    """A verdict. All but the first and the last are open, and say why."""

    BAD = "bad"
    ABSENT = "unusually absent"
    DOWN = "down without having failed, or not known to have recovered"
    INCONCLUSIVE = "failed as it did before or as other hosts do, and not cleared"
    REPEATING = "interrupted again and again at present"
    UNKNOWN = "of unknown health"
    INTERRUPTED = "interrupted more often than its past predicts"
    AWAY = "away as usual, or just back"
    ASKED = "yet to answer"
    RUNNING = "short of running time"
    PROVED = "proved"


class Verdict(NamedTuple):
    """What one host shows about the release."""

    finding: Finding
    reason: str = ""
    """What was seen. For a bad host it is empty if the Node, and not the target, is at fault."""
    due: float = math.inf
    """When the host will have its proof or have recovered, if nothing happens. It is asked from then on."""
    memory: NodeSoak | None = None
    """What the status must keep about the host."""
    weight: int = 1
    """For how many hosts it stands. That differs from 1 only if the verdict rests on a sample."""
    is_of_pods: bool = False
    """Whether the reason is about the host's Pods, and not about the target."""
    is_suspected: bool = False
    """Whether its agent is asked at once, because the Node was not Ready or the host has booted."""
    laid_to: str = ""
    """The rollout that answers for the host's failure, because it has changed the target later."""


class Case(NamedTuple):
    """One changed target, and what is remembered about it."""

    host: ObservedHost
    changed_at: str
    failures_from: float | None
    """From when a failure counts, if the host may still report one from before this change."""
    comparison: Comparison | None
    doubt_soak: int
    """The soak by which it makes up for an inconclusive failure."""
    memory: NodeSoak | None = None
    is_online: bool = True
    is_accepted: bool = False
    """Whether a person has accepted its inconclusive failures and its interruptions."""


class Soak(NamedTuple):
    """The time in which hosts are to prove a change."""

    length: int
    start: str
    end: float
    """When it ends for a host that was there from its start, and is not interrupted."""
    now: float
    marks: readiness.Marks | None
    """None if a Node that is not Ready says nothing against the change."""
    witnesses: Sequence[Health] = ()


def judge_present_state(case: Case) -> Verdict | None:
    """Return the verdict of a host that is bad, down, unusually absent or keeps being interrupted, or else None."""
    health = case.host.health
    if health and (comparison := _find_unblamed(case)):
        return _judge_doubt(case, comparison, health) or _judge_availability(case)
    if health and health.failure:
        if case.failures_from is None:
            return Verdict(Finding.BAD, health.failure)
        # A retry must not fail again for the same crash. The agent dates it by the cloud's clock once it was asked.
        if health.failed_at >= case.failures_from:
            if health.asked_at:
                return Verdict(Finding.BAD, health.failure)
            return Verdict(Finding.DOWN, health.failure, due=0.0 if case.host.can_answer else math.inf)
    return _judge_availability(case)


def _find_unblamed(case: Case) -> Comparison | None:
    """Return the comparison of a host whose failure is inconclusive, or has yet to be compared."""
    health = case.host.health
    comparison = case.comparison
    if comparison is None or health is None or health.failure_kind not in failure_history.FAULTS:
        return None
    has_new_failure = comparison.recovered and (comparison.asked_at or (health.owes_counts and health.is_broken))
    return comparison if has_new_failure or not comparison.is_blamed else None


def _judge_doubt(case: Case, comparison: Comparison, health: Health) -> Verdict | None:
    """Count such a host as down until it has recovered, or a person has accepted it."""
    host = case.host
    other_cause = failure_history.OTHER_CAUSES.get(comparison.other_cause or "")
    reason = f"{health.failure}, but {other_cause}" if other_cause else health.failure
    if comparison.asked_at or not comparison.counted or (health.owes_counts and host.can_answer):
        return Verdict(Finding.INCONCLUSIVE, reason, 0.0 if host.can_answer else math.inf)
    if comparison.recovered or other_cause is None or comparison.is_accepted or case.is_accepted:
        return None
    if comparison.needs_person or not (health.counts and health.is_working and host.is_soaking):
        return Verdict(Finding.INCONCLUSIVE, reason)
    missing = failure_history.missing_seconds(comparison, health.counts, case.doubt_soak)
    return Verdict(Finding.INCONCLUSIVE, reason, health.asked_at + missing)


def _judge_availability(case: Case) -> Verdict | None:
    health = case.host.health
    if case.host.is_unusually_absent:
        return Verdict(Finding.ABSENT)
    if health and health.is_broken:
        return Verdict(Finding.DOWN, health.reason)
    if health is None or not health.repeating or case.is_accepted:
        return None
    return Verdict(Finding.REPEATING, running_time.describe_repeating(health))


def judge_after_soak(case: Case, length: int, now: float) -> Verdict | None:
    """Like `judge_present_state` for a host whose soak is over. A bad one is proved again by a soak of this length."""
    verdict = judge_present_state(case)
    host = case.host
    health = host.health
    if verdict is None or verdict.finding is not Finding.BAD or health is None:
        return verdict
    # Only an answer tells a host that has recovered long ago from one that has just failed again.
    if health.owes_counts and host.can_answer and not health.is_broken:
        return Verdict(Finding.DOWN, verdict.reason, 0.0, case.memory)
    name = host.node.metadata.name
    memory, due = _time_recovery(case.memory or NodeSoak(name=name, failed_at=int(now)), health, length, now)
    is_recovering = host.can_answer and host.is_soaking and health.is_working
    if memory.recovered or (is_recovering and health.asked_at >= due):
        memory = NodeSoak(name=name, failed_at=memory.failed_at, recovered=True)
        return (_judge_availability(case) or Verdict(Finding.PROVED))._replace(memory=memory)
    return verdict._replace(memory=memory, due=due if is_recovering else math.inf)


def _time_recovery(memory: NodeSoak, health: Health, length: int, now: float) -> tuple[NodeSoak, float]:
    """Return what to remember of a failed host, and when it will have recovered if it keeps running."""
    if health.counts:
        missing = length - health.counts.clean_seconds
        return replace(memory, recovered=memory.recovered and missing <= 0), health.asked_at + missing
    has_failed_again = memory.failed_at < health.failed_at and (health.asked_at or health.failed_at <= now)
    if has_failed_again:
        memory = NodeSoak(name=memory.name, failed_at=max(int(now), health.failed_at))
    return memory, math.inf


def judge_in_soak(case: Case, soak: Soak) -> Verdict:
    """Return the verdict of a host whose soak is under way."""
    state = judge_present_state(case)
    if state and state.finding is Finding.BAD:
        return state
    health = case.host.health
    lapse = None
    if health and health.is_broken and not health.is_stopped:  # It may be the kubelet, so its Node is not judged.
        if not _is_in_doubt(case, health):
            return Verdict(Finding.BAD, health.reason)
    elif soak.marks:
        lapse = readiness.find_lapse(case.host, case.changed_at, _find_start(case, soak), soak.now, soak.marks)
    if lapse is readiness.Lapse.CERTAIN:
        return Verdict(Finding.BAD)
    verdict = judge_proof(case, soak, has_lapse=lapse is not None)
    if state and (state.finding, verdict.finding) != (Finding.REPEATING, Finding.INTERRUPTED):
        verdict = state._replace(memory=verdict.memory)
    # A host that is booting may go down again before it has recovered.
    is_back_without_counts = health is not None and health.is_booting and health.counts is None
    return verdict._replace(is_suspected=lapse is not None or is_back_without_counts)


def _is_in_doubt(case: Case, health: Health) -> bool:
    """Return whether a broken target's failure is inconclusive. One that a retry has only forgiven is not."""
    doubt = _find_unblamed(case)
    return doubt is not None and not (doubt.counted and not doubt.other_cause and health.counts and not doubt.asked_at)


def _find_start(case: Case, soak: Soak) -> str:
    return min(case.changed_at, rfc3339(soak.now)) if case.changed_at > soak.start else soak.start


def judge_proof(case: Case, soak: Soak, *, has_lapse: bool = False) -> Verdict:
    """Judge the running time of a host that is neither bad, down nor unusually absent."""
    start = _find_start(case, soak)
    due, memory = _find_progress(
        case, soak.length, soak.end if start == soak.start else parse_time(start) + soak.length
    )
    verdict = _conclude(case, soak, memory, due, has_lapse=has_lapse)
    if verdict.finding is Finding.PROVED and case.host.health:
        memory = replace(memory or NodeSoak(name=case.host.node.metadata.name), proved=True)
    # A host that has joined the soak late does not prolong it, unless something speaks against it.
    has_begun_late = start > soak.start and verdict.finding is Finding.RUNNING
    return verdict._replace(memory=memory, weight=0 if has_begun_late else 1)


def _find_progress(case: Case, length: int, due: float) -> tuple[float, NodeSoak | None]:
    """Return when the host has its proof if it keeps running, and what to remember. Undisturbed, that is at `due`."""
    health = case.host.health
    if health is None:
        return due, None
    memory = case.memory or NodeSoak(name=case.host.node.metadata.name)
    if health.counts:
        missing = running_time.missing_seconds(health.counts, length)
        excess = running_time.describe_excess(health.counts, length) if missing > 0 else None
        return health.asked_at + missing, replace(memory, proved=memory.proved and missing <= 0, excess=excess or "")
    if health.host and (case.memory or not case.host.is_soaking):  # It has counted what the cloud has yet to hear.
        return 0.0, memory
    return due, case.memory


def _conclude(case: Case, soak: Soak, memory: NodeSoak | None, due: float, *, has_lapse: bool) -> Verdict:
    """Return the first verdict that applies."""
    host = case.host
    health = host.health
    if health is None:  # It is KubeEdge's EdgeCore, so only its Node shows anything.
        return Verdict(Finding.PROVED if soak.now >= due else Finding.RUNNING, due=due)
    excess = memory.excess if memory else ""
    if host.presence is not Presence.PRESENT:
        if memory and memory.proved and not host.can_answer:
            return Verdict(Finding.PROVED, due=0.0)
        return Verdict(Finding.INTERRUPTED, excess) if excess else Verdict(Finding.AWAY)
    if health.pods and soak.length:  # The application may be at fault. A promotion accepts that.
        return Verdict(Finding.UNKNOWN, f"{health.pods} after the change", is_of_pods=True)
    if soak.now < due:
        return Verdict(Finding.INTERRUPTED if excess else Finding.RUNNING, excess, due)
    if unknown := _explain_unknown(case, health):
        return Verdict(Finding.UNKNOWN, unknown, soak.end if soak.now < soak.end else math.inf)
    if _fails_probe_alone(health, soak):
        return Verdict(Finding.UNKNOWN, f"{health.reason}, which has passed on the hosts without the release")
    if has_lapse or not _has_answered(host, health, due):
        return Verdict(Finding.INTERRUPTED, excess, due) if excess else Verdict(Finding.ASKED, UNANSWERED, due)
    return Verdict(Finding.PROVED, due=0.0)


def _fails_probe_alone(health: Health, soak: Soak) -> bool:
    """Return whether a probe has not passed since the upgrade, unlike on most others. A promotion accepts that."""
    if health.state != DEGRADED or not soak.length:
        return False
    return 2 * sum(other.state in _HAVE_PASSED for other in soak.witnesses) > len(soak.witnesses)


def _has_answered(host: ObservedHost, health: Health, due: float) -> bool:
    return host.can_answer and not health.owes_counts and health.asked_at >= due


def _explain_unknown(case: Case, health: Health) -> str | None:
    if not case.is_online:
        return NOT_CONNECTED
    if not health.is_working:
        return health.reason or "its agent gives no reason"
    return None if case.host.is_ready else NOT_READY
