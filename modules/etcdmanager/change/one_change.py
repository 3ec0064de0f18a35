"""Apply at most one membership change per cycle: probe, evaluate, probe again, apply, and probe once more.

The change is applied only if the second probe, with a member list confirmed by a majority, leads to the same decision.
The third probe shows the result in the same cycle, even if the change got no response.
"""

import logging
from collections.abc import Callable, Mapping

import anyio
import msgspec
from msgspec import Struct

from beehive.environment import Environment
from modules.etcdmanager.change.etcd_writes import DONE, Changes, Outcome
from modules.etcdmanager.change.learner_records import merged, read_k3s, read_own
from modules.etcdmanager.config import Config
from modules.etcdmanager.decide.learners import LearnerLimits
from modules.etcdmanager.decide.members import Evaluation, Memory, evaluate
from modules.etcdmanager.decide.next_change import Action, Evict, MoveLeader, Promote, Remove
from modules.etcdmanager.decide.voter_checks import DATA
from modules.etcdmanager.probe.client import EtcdClient, ProbeResult
from modules.etcdmanager.probe.snapshot import ClusterSnapshot, probe_problem
from modules.etcdmanager.publish.sharing import requested_removals, stored_findings, with_shared_links

_MAX_PROBES_AFTER_PROMOTION = 10

_log = logging.getLogger("beehive.etcdmanager")


class Result(Struct, frozen=True):
    """The snapshot, evaluation and action of one cycle."""

    observed: ClusterSnapshot
    evaluation: Evaluation
    action: Action | None = None
    outcome: Outcome | None = None
    problems: tuple[str, ...] = ()

    def applied_learner_change(self) -> Promote | Evict | None:
        """Return the promotion or the removal of a learner that this cycle has made.

        If etcd did not respond to the request, the member list that was read afterwards decides.
        """
        if not isinstance(self.action, Promote | Evict) or self.outcome is None:
            return None
        member = next((member for member in self.observed.members if member.id == self.action.id), None)
        is_voter = member is not None and not member.is_learner
        is_visible = is_voter if isinstance(self.action, Promote) else member is None
        is_applied = self.outcome.kind == DONE or (self.outcome.kind == "unknown" and is_visible)
        return self.action if is_applied else None


class Executor:
    """The executor for one cluster. It keeps the state that carries over between cycles."""

    def __init__(self, config: Config, environment: Environment, etcd: EtcdClient) -> None:
        self._config = config
        self._environment = environment
        self._etcd = etcd
        self._changes = Changes(config, etcd.channels)
        self.limits = LearnerLimits(
            float(config.learner_stall_timeout), config.promotion_lag, config.promote_learners is not False
        )
        self.memory = Memory()
        self.nodes_in_jobs: frozenset[str] = frozenset()
        self.shared: Mapping[str, str] | None = None
        """The data of the report's ConfigMap, or None until it has been read."""

    def adopt(self, data: Mapping[str, str]) -> None:
        """Take over what the observers have stored in the report's ConfigMap."""
        # Keep one finding for each member and check. This process's own come last, so they replace the stored ones.
        standing = {(finding.id, finding.check): finding for finding in (*stored_findings(data), *self.memory.findings)}
        self.shared = data
        self.memory = msgspec.structs.replace(self.memory, findings=tuple(standing.values()))

    async def probe_cluster(
        self, nodes: Mapping[str, str], removals: frozenset[str]
    ) -> tuple[ProbeResult, Evaluation, tuple[str, ...]]:
        """Probe and evaluate the cluster. Raise UnavailableError if no endpoint lists the members.

        Also return the errors of damaged progress records. Of the evaluation's memory only the findings and IDs are
        kept here, because a cycle may probe several times but must count as one.
        """
        self._etcd.suspects_data = any(finding.check == DATA for finding in self.memory.findings)
        began = self._environment.now()
        probed = await self._etcd.probe_cluster(nodes, removals, self.memory.leaving)
        now = self._environment.now()
        listing = probed.listing
        requested = requested_removals(self.shared or {})
        observed = msgspec.structs.replace(probed.observed, nodes_in_jobs=self.nodes_in_jobs, removal_ids=requested)
        probed = ProbeResult(observed, listing)
        # With one process on each server, add what the others have stored about their own members' links.
        if self._config.local_endpoint:
            probed = ProbeResult(with_shared_links(probed.observed, self.shared or {}, began), listing)

        # The learners' progress is also stored in etcd, so that their stall time survives a change of the observer.
        k3s_clocks, k3s_error = read_k3s(listing.k3s, now) if listing.k3s is not None else ({}, "")
        own_clocks, own_error = read_own(listing.own, now)
        memory_with_stored_clocks = msgspec.structs.replace(
            self.memory, clocks=merged(self.memory.clocks, k3s_clocks, own_clocks)
        )
        evaluation = evaluate(probed.observed, memory_with_stored_clocks, now, self.limits)
        self.memory = msgspec.structs.replace(
            self.memory, findings=evaluation.memory.findings, ids=evaluation.memory.ids
        )
        return probed, evaluation, tuple(problem for problem in (k3s_error, own_error) if problem)

    async def observe(self, probed: ProbeResult, evaluation: Evaluation, problems: tuple[str, ...]) -> Result:
        """Store the evaluation's state without changing the cluster."""
        self.memory = evaluation.memory
        return Result(probed.observed, evaluation, problems=problems)

    async def act(
        self, probed: ProbeResult, evaluation: Evaluation, problems: tuple[str, ...], may_act: Callable[[], bool]
    ) -> Result:
        """Write the progress records and apply at most one change. `may_act` is checked just before the change."""
        if write_error := await self._save_progress(probed, evaluation):
            problems = (*problems, f"progress record not written: {write_error}")
        if evaluation.action is None:
            return await self.observe(probed, evaluation, problems)

        # Probe again, and go ahead only if a confirmed member list leads to the same decision.
        reprobed, reevaluation, _ = await self.probe_cluster(probed.observed.nodes, probed.observed.removals)
        leader = next((member for member in reprobed.observed.members if member.id == reevaluation.facts.leader), None)
        is_confirmed = reevaluation.action == evaluation.action and reprobed.observed.fenced
        # The removal of a silent member has not taken the turn, so it must not hit one that has just returned.
        has_returned = evaluation.action.id in reevaluation.facts.alive - evaluation.facts.alive
        if not is_confirmed or has_returned or leader is None or not may_act():
            return await self.observe(reprobed, reevaluation, problems)

        outcome = await self._changes.apply_change(evaluation.action, leader)
        self._log_outcome(evaluation.action, outcome)
        # A `Status` call can crash a member that has just been removed, so remember not to probe it.
        if isinstance(evaluation.action, Evict | Remove) and outcome.kind in (DONE, "unknown"):
            self.memory = msgspec.structs.replace(self.memory, leaving=self.memory.leaving | {evaluation.action.id})
        return await self._probe_after_change(probed, evaluation.action, outcome, problems)

    async def _probe_after_change(
        self, probed: ProbeResult, action: Action, outcome: Outcome, problems: tuple[str, ...]
    ) -> Result:
        """Probe again to show the change's result. After a promotion, wait briefly until the member reports it too."""
        last, evaluation, _ = await self.probe_cluster(probed.observed.nodes, probed.observed.removals)
        promoted = outcome.kind == DONE and isinstance(action, Promote)
        for _ in range(_MAX_PROBES_AFTER_PROMOTION):
            if not promoted or _votes(action.id, last.observed):
                break
            await anyio.sleep(0.1)
            last, evaluation, _ = await self.probe_cluster(probed.observed.nodes, probed.observed.removals)
        self.memory = evaluation.memory
        if outcome.kind not in (DONE, "wait"):
            problems = (*problems, f"{describe_action(action)}: {outcome.kind}: {outcome.text}")
        return Result(last.observed, evaluation, action, outcome, problems)

    async def _save_progress(self, probed: ProbeResult, evaluation: Evaluation) -> str | None:
        """Store the learners' progress in etcd, and return the error, if any.

        Nothing is written if Beehive does not manage learners, or if etcd could not commit a write now.
        """
        leader = next((member for member in probed.observed.members if member.id == evaluation.facts.leader), None)
        if not self.limits.managed:
            return None
        if leader is None or not leader.client_urls or not probed.listing.fenced or not evaluation.facts.has_quorum:
            return None
        return await self._changes.write_progress(evaluation.memory.clocks, probed.listing, leader)

    @staticmethod
    def _log_outcome(action: Action, outcome: Outcome) -> None:
        level = logging.INFO if outcome.kind in (DONE, "wait") else logging.WARNING
        _log.log(level, describe_action(action), extra={"outcome": outcome.kind, "reason": outcome.text})


def _votes(member_id: int, observed: ClusterSnapshot) -> bool:
    """Return whether both the list and the member's own status show it as a voter, or the member is gone."""
    member = next((listed for listed in observed.members if listed.id == member_id), None)
    if member is None:
        return True
    if member.is_learner or probe_problem(member, observed):
        return False
    return not observed.probes[member_id].is_learner


def describe_action(action: Action) -> str:
    """Describe the action for logs and reports."""
    match action:
        case Promote(name=name):
            return f"promote learner {name} to voter"
        case Evict(name=name):
            return f"remove learner {name}, which made no progress"
        case Remove(name=name):
            return f"remove member {name}, as requested"
        case MoveLeader(name=name):
            return f"transfer leadership to {name}, so that the current leader can be removed"
