"""Give each upgraded host one verdict: it is bad, it has proved the release, or the question is open."""

import math
import zlib
from collections.abc import Sequence
from enum import Enum
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.nodes.inventory import DEGRADED, HEALTHY, UNHEALTHY, Health
from beehive.api.objects.noderollout import Comparison, NodeSoak, StageStatus
from beehive.environment import parse_time, rfc3339
from modules.rollout.plan.nodes.classify import Snapshot
from modules.rollout.plan.nodes.observe import ObservedNode
from modules.rollout.plan.soaks import comparisons
from modules.rollout.plan.soaks.progress import find_progress, time_recovery
from modules.rules.health import NOT_CONNECTED
from modules.rules.soak import failure_history, readiness, running_time
from modules.rules.soak.presence import Presence

UNANSWERED = "its agent has not answered"
_HAVE_PASSED = (HEALTHY, UNHEALTHY)
"""The states of a target whose probes have passed, even if an outage makes them fail now."""
_MAX_REMEMBERED = 500
"""About how many hosts of a stage the status remembers. In a larger stage they are a sample."""


class Finding(Enum):
    """A verdict. All but the first and the last are open, and say why."""

    BAD = "bad"
    ABSENT = "unusually absent"
    DOWN = "down without having failed, or not known to have recovered"
    INCONCLUSIVE = "failed as it did before or as other hosts do, and short of a clean soak"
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


def judge_present_state(snapshot: Snapshot, name: str, row: StageStatus) -> Verdict | None:
    """Return the verdict of a host that is bad, down, unusually absent or keeps being interrupted, or else None."""
    seen = snapshot.nodes[name]
    health = seen.health
    if health and (comparison := _find_unblamed(snapshot, name)):
        return _judge_doubt(snapshot, comparison, health, row) or _judge_availability(seen, row)
    if health and health.failure:
        if seen.record and snapshot.is_of_attempt(seen.record):
            return Verdict(Finding.BAD, health.failure)
        # A retry must not fail again for the same crash. The agent dates it by the cloud's clock once it was asked.
        if health.failed_at >= parse_time(row.start_time):
            if health.asked_at:
                return Verdict(Finding.BAD, health.failure)
            return Verdict(Finding.DOWN, health.failure, due=0.0 if seen.can_answer else math.inf)
    return _judge_availability(seen, row)


def _find_unblamed(snapshot: Snapshot, name: str) -> Comparison | None:
    """Return the comparison of a host whose failure is inconclusive, or has yet to be compared."""
    health = snapshot.nodes[name].health
    comparison = snapshot.comparisons.get(name)
    if comparison is None or health is None or health.failure_kind not in failure_history.FAULTS:
        return None
    has_new_failure = comparison.recovered and (comparison.asked_at or (health.owes_counts and health.is_broken))
    return comparison if has_new_failure or not comparison.is_blamed else None


def _judge_doubt(snapshot: Snapshot, comparison: Comparison, health: Health, row: StageStatus) -> Verdict | None:
    """Count such a host as down until it has had its clean soak, or a promotion has accepted that."""
    seen = snapshot.nodes[comparison.name]
    other_cause = failure_history.OTHER_CAUSES.get(comparison.other_cause or "")
    reason = f"{health.failure}, but {other_cause}" if other_cause else health.failure
    if comparison.asked_at or not comparison.counted or (health.owes_counts and seen.can_answer):
        return Verdict(Finding.INCONCLUSIVE, reason, 0.0 if seen.can_answer else math.inf)
    is_accepted = comparison.is_accepted or comparison.name in (row.promoted_despite or ())
    if comparison.recovered or other_cause is None or is_accepted:
        return None
    if comparison.needs_person or not (health.counts and health.is_working and seen.is_soaking):
        return Verdict(Finding.INCONCLUSIVE, reason)
    missing = comparisons.find_missing_seconds(snapshot, comparison, health.counts)
    return Verdict(Finding.INCONCLUSIVE, reason, health.asked_at + missing)


def _judge_availability(seen: ObservedNode, row: StageStatus) -> Verdict | None:
    health = seen.health
    if seen.is_unusually_absent:
        return Verdict(Finding.ABSENT)
    if health and health.is_broken:
        return Verdict(Finding.DOWN, health.reason)
    if health is None or not health.repeating:
        return None
    is_accepted = seen.node.metadata.name in (row.promoted_despite or ())
    return None if is_accepted else Verdict(Finding.REPEATING, running_time.describe_repeating(health))


def judge_readiness(snapshot: Snapshot, name: str) -> Verdict | None:
    """Outside its soak, a Node that is not Ready fails nothing, but counts as down unless the template allows that."""
    is_down = snapshot.nodes[name].is_there_but_not_ready and not snapshot.template.starts_not_ready()
    return Verdict(Finding.DOWN, "runs, but its Node is not Ready") if is_down else None


def judge_after_stage(snapshot: Snapshot, name: str, row: StageStatus, stored: NodeSoak | None) -> Verdict | None:
    """Like `judge_present_state` for a host whose stage has passed. It recovers by the rollout's longest soak."""
    verdict = judge_present_state(snapshot, name, row)
    seen = snapshot.nodes[name]
    health = seen.health
    if verdict is None or verdict.finding is not Finding.BAD or health is None:
        return verdict or judge_readiness(snapshot, name)
    # Only an answer tells a host that has recovered long ago from one that has just failed again.
    if health.owes_counts and seen.can_answer and not health.is_broken:
        return Verdict(Finding.DOWN, verdict.reason, 0.0, stored)
    now = snapshot.observed.now
    memory, due = time_recovery(stored or NodeSoak(name=name, failed_at=int(now)), health, snapshot.longest_soak, now)
    is_recovering = seen.can_answer and seen.is_soaking and health.is_working
    if memory.recovered or (is_recovering and health.asked_at >= due):
        memory = NodeSoak(name=name, failed_at=memory.failed_at, recovered=True)
        return (_judge_availability(seen, row) or judge_readiness(snapshot, name) or Verdict(Finding.PROVED))._replace(
            memory=memory
        )
    return verdict._replace(memory=memory, due=due if is_recovering else math.inf)


class SoakJudge:
    """Judges the hosts of a stage that soaks."""

    def __init__(self, snapshot: Snapshot, row: StageStatus, names: Sequence[str], length: int, end: float) -> None:
        """`length` is the soak that each host needs, and `end` the earliest time at which the stage may pass."""
        self._snapshot = snapshot
        self._row = row
        self._length = length
        self._end = end
        self._now = snapshot.observed.now
        self._start = row.soak_start_time or ""
        self._stored = {memory.name: memory for memory in row.soaks or ()}
        self._unhealthy = frozenset(row.unhealthy_nodes or ())
        self._stride = 2 ** max(0, math.ceil(math.log2(len(names) / _MAX_REMEMBERED)))
        self.suspected: list[str] = []
        """The nodes whose agents are asked at once, because the Node was not Ready or the host has booted."""
        self._running = Verdict(Finding.RUNNING, due=end)
        others = (snapshot.nodes[name] for name in comparisons.list_unchanged(snapshot))
        soaking = (snapshot.nodes[name].node for name in names)
        self.marks = readiness.mark_nodes(row.ready_marks, soaking, [seen.node for seen in others], self._now)

    def judge(self, name: str) -> Verdict:
        """Return the host's verdict. One that was bad once stays so for this soak."""
        seen = self._snapshot.nodes[name]
        return self._running if self._is_undisturbed(name, seen) else self._judge_in_full(name, seen)

    def _is_undisturbed(self, name: str, seen: ObservedNode) -> bool:
        """Return whether the soak goes on and nothing has happened to the host. Most are so, and this is cheap."""
        health = seen.health
        if self._now >= self._end or name in self._stored or name in self._unhealthy:
            return False
        if health is None or not health.owes_counts or health.is_booting or health.pods:
            return False
        if seen.presence is not Presence.PRESENT or seen.is_unusually_absent or seen.has_faulty_target:
            return False
        has_joined_late = seen.record is not None and seen.record.ended > self._start
        return seen.is_ready and not has_joined_late and not self.marks.changed_at(seen.node)

    def _judge_in_full(self, name: str, seen: ObservedNode) -> Verdict:
        start = self._start
        if seen.record and seen.record.ended > start:
            start = min(seen.record.ended, rfc3339(self._now))
        state = judge_present_state(self._snapshot, name, self._row)
        if state and state.finding is Finding.BAD:
            return state
        if outage := self._judge_outage(name, seen.health):
            return outage
        lapse = self._find_lapse(seen, start)
        if lapse is readiness.Lapse.CERTAIN or name in self._unhealthy:
            return Verdict(Finding.BAD)
        if lapse or _is_back_without_counts(seen):
            self.suspected.append(name)
        verdict = self._judge_proof(name, seen, start, is_suspected=lapse is not None)
        if state and (state.finding, verdict.finding) != (Finding.REPEATING, Finding.INTERRUPTED):
            return state._replace(memory=verdict.memory)
        # A host that has joined the stage late does not prolong its soak, unless something speaks against it.
        has_begun_late = start > self._start and verdict.finding is Finding.RUNNING
        return verdict._replace(weight=0) if has_begun_late else verdict

    def _judge_outage(self, name: str, health: Health | None) -> Verdict | None:
        """A target that is broken during the soak is bad, unless it was stopped or its failure is in doubt."""
        if health is None or not health.is_broken or health.is_stopped:
            return None
        doubt = _find_unblamed(self._snapshot, name)
        is_from_before_retry = (
            doubt and doubt.counted and not doubt.other_cause and health.counts and not doubt.asked_at
        )
        return None if doubt and not is_from_before_retry else Verdict(Finding.BAD, health.reason)

    def _find_lapse(self, seen: ObservedNode, start: str) -> readiness.Lapse | None:
        if seen.health and seen.health.is_broken and not seen.health.is_stopped:
            return None  # The target may be the kubelet, and its failure has been judged.
        changed_at = seen.record.ended if seen.record else None
        host = readiness.SoakingHost(
            seen.node, seen.health, seen.is_ready, seen.can_answer, seen.is_soaking, changed_at
        )
        return readiness.find_lapse(host, start, self._now, self.marks)

    def _judge_proof(self, name: str, seen: ObservedNode, start: str, *, is_suspected: bool) -> Verdict:
        end = self._end if start == self._start else parse_time(start) + self._length
        due, memory = find_progress(seen, self._stored.get(name), self._length, end)
        verdict = self._conclude(name, seen, memory, due, is_suspected=is_suspected)
        if verdict.finding is Finding.PROVED and seen.health:
            memory = replace(memory or NodeSoak(name=name), proved=True)
        return self._sample(name, seen, verdict, memory)

    def _sample(self, name: str, seen: ObservedNode, verdict: Verdict, memory: NodeSoak | None) -> Verdict:
        """Remember only a sample of a large stage. A verdict that rests on memory then stands for several hosts."""
        # The hash of the name selects the same sample in every pass.
        is_remembered = self._stride == 1 or zlib.crc32(name.encode()) % self._stride == 0
        if not seen.is_soaking:
            verdict = verdict._replace(weight=self._stride if is_remembered else 0)
        return verdict._replace(memory=memory) if is_remembered else verdict

    def _conclude(
        self, name: str, seen: ObservedNode, memory: NodeSoak | None, due: float, *, is_suspected: bool
    ) -> Verdict:
        """Return the first verdict that applies to a host which is neither bad, down nor unusually absent."""
        health = seen.health
        if health is None:  # It is KubeEdge's EdgeCore, so only its Node shows anything.
            return Verdict(Finding.PROVED if self._now >= due else Finding.RUNNING, due=due)
        excess = memory.excess if memory else ""
        if seen.presence is not Presence.PRESENT:
            if memory and memory.proved and not seen.can_answer:
                return Verdict(Finding.PROVED, due=0.0)
            return Verdict(Finding.INTERRUPTED, excess) if excess else Verdict(Finding.AWAY)
        if health.pods and self._length:  # The application may be at fault. A promotion accepts that.
            return Verdict(Finding.UNKNOWN, f"{health.pods} after the upgrade", is_of_pods=True)
        if self._now < due:
            return Verdict(Finding.INTERRUPTED if excess else Finding.RUNNING, excess, due)
        if unknown := _explain_unknown(seen, health, is_online=name in self._snapshot.observed.online):
            return Verdict(Finding.UNKNOWN, unknown, self._end if self._now < self._end else math.inf)
        if self._fails_probe_alone(health):
            return Verdict(Finding.UNKNOWN, f"{health.reason}, which has passed on the hosts without the release")
        if is_suspected or not _has_answered(seen, health, due):
            return Verdict(Finding.INTERRUPTED, excess, due) if excess else Verdict(Finding.ASKED, UNANSWERED, due)
        return Verdict(Finding.PROVED, due=0.0)

    def _fails_probe_alone(self, health: Health) -> bool:
        """Return whether a probe has not passed since the upgrade, unlike on most others. A promotion accepts that."""
        if health.state != DEGRADED or not self._length:
            return False
        healths = [self._snapshot.nodes[name].health for name in comparisons.list_witnesses(self._snapshot)]
        return 2 * sum(other is not None and other.state in _HAVE_PASSED for other in healths) > len(healths)


def _has_answered(seen: ObservedNode, health: Health, due: float) -> bool:
    return seen.can_answer and not health.owes_counts and health.asked_at >= due


def _is_back_without_counts(seen: ObservedNode) -> bool:
    """Return whether a host that is booting must be asked now, as it may go down again before it has recovered."""
    return seen.health is not None and seen.health.is_booting and seen.health.counts is None


def _explain_unknown(seen: ObservedNode, health: Health, *, is_online: bool) -> str | None:
    if not is_online:
        return NOT_CONNECTED
    if not health.is_working:
        return health.reason or "its agent gives no reason"
    return None if seen.is_ready else "its Node is not Ready"
