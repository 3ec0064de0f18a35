"""Judge all hosts, and add to their problems what only the rest of the fleet shows."""

from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.nodes.inventory import history_key, target_of
from beehive.api.nodes.rollout_records import installation_key, installation_on
from beehive.api.objects import noderollout
from beehive.api.objects.noderollout import NodeRollout
from beehive.environment import parse_time, rfc3339
from modules.rules.attention import agents, certificates, harm, hosts, inconclusive, results, undo
from modules.rules.attention.model import Objects, Problem, Topic
from modules.rules.selection import selected
from modules.rules.soak import failure_history


class _Canary(NamedTuple):
    """An upgraded host that may be why all hosts fail."""

    rollout: NodeRollout
    name: str
    upgraded_at: float


def judge(objects: Objects, of_work: Sequence[Problem], now: float) -> list[Problem]:
    """Return the problems of the hosts. `of_work` has all others."""
    suspects = {name: node for name, node in objects.nodes.items() if hosts.may_have_problem(node)}
    nodes = results.with_results(suspects, objects.nodes, objects.jobs)
    canaries = [canary for rollout in objects.rollouts if (canary := _find_canary(rollout, objects))]
    blamed = {
        f"rollout {problem.name}"
        for problem in of_work
        if problem.kind == noderollout.KIND and problem.topic in (Topic.HOSTS_UNSTEADY, Topic.FAILED)
    }
    problems = []
    for problem in filter(None, (hosts.judge(node, now) for node in nodes)):
        if problem.topic == Topic.UNSTEADY and (problem.suspect in blamed or _is_shared(problem, objects)):
            continue  # The rollout's problem says so for all its hosts, or the release is not the cause.
        of_outage = (_blame_canary(problem, canary, objects, now) for canary in canaries)
        problems.append(next(filter(None, of_outage), None) or undo.with_advice(problem, objects))
    problems = agents.with_common_cause(problems, objects)
    problems += agents.judge_fleet(objects, [*of_work, *problems], now)
    return [*problems, *certificates.judge(objects.nodes.values(), now)]


def _find_canary(rollout: NodeRollout, objects: Objects) -> _Canary | None:
    """Return the first upgraded host among those whose failure has hit the hosts without the release too."""
    canaries = []
    for row in rollout.status.comparisons or ():
        node = objects.nodes.get(row.name)
        if node and row.other_cause == failure_history.SHARED and any(row.shared.values()) and not row.recovered:
            record = installation_on(node, installation_key(node, rollout.spec.template.target))
            if record and record.ended:
                canaries.append(_Canary(rollout, row.name, parse_time(record.ended)))
    return min(canaries, key=lambda canary: canary.upgraded_at, default=None)


def _blame_canary(problem: Problem, canary: _Canary, objects: Objects, now: float) -> Problem | None:
    """Return the problem of a broken host with the canary as its suspect, if it has begun after that upgrade."""
    rollout = canary.rollout
    node = objects.nodes[problem.name]
    is_same_target = history_key(node, problem.target) == history_key(node, rollout.spec.template.target)
    if problem.topic != Topic.BROKEN or problem.since < canary.upgraded_at or not is_same_target:
        return None
    state = hosts.describe_outage(node, problem.target, now)
    if state is None or not selected(rollout.spec.job_spec(), {problem.name: node}):
        return None
    suspect = f"rollout {rollout.metadata.name}"
    cause = (
        f"{state}, but {failure_history.OTHER_CAUSES[failure_history.SHARED]}; it began at {rfc3339(problem.since)}, "
        f"after {suspect} upgraded {canary.name} at {rfc3339(canary.upgraded_at)}"
    )
    can_promote = rollout.status.stage and not rollout.status.failure
    remedy = " with ".join(inconclusive.advise(rollout)) if can_promote else undo.advise(rollout)
    return replace(problem, cause=cause, remedy=remedy, suspect=suspect)


def _is_shared(problem: Problem, objects: Objects) -> bool:
    """Return whether a rollout has found an unsteady host's failures on the hosts without its release too."""
    rollout = next((each for each in objects.rollouts if problem.suspect == f"rollout {each.metadata.name}"), None)
    target = target_of(objects.nodes[problem.name], problem.target)
    if rollout is None or target is None or target.health is None:
        return False
    return not harm.without_shared(harm.with_boot_loop(target.health), rollout, problem.name).harm_repeats
