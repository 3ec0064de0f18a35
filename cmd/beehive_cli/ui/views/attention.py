"""What needs a person, as the page shows it, and etcd's non-voters."""

from collections.abc import Iterator

from beehive.api import noderebootpolicy, noderollout
from beehive.api.attention import Objects, Problem, find_problems, list_reported
from beehive.api.attention.model import NODE
from beehive.api.kinds import reference
from beehive.environment import rfc3339
from beehive_cli.console import etcd
from beehive_cli.console.output import relative
from beehive_cli.ui.cluster import Snapshot
from modules.etcdmanager import conditions

_VIEWS = {NODE: "nodes", noderollout.KIND: "rollouts", noderebootpolicy.KIND: "policies"}
_ETCD_ADVICE = {
    "NotAMember": "It is an etcd Node, but no member of the etcd cluster. Join it again, or remove its etcd label.",
    "Unhealthy": "Its etcd member is unhealthy. To see why, run `beehive etcd status`.",
}


def list_items(snapshot: Snapshot, now: float) -> list[dict[str, str | None]]:
    """Return everything that needs a person, the most urgent first."""
    objects = Objects(
        nodes=snapshot.nodes,
        jobs=list(snapshot.all_jobs().values()),
        rollouts=list(snapshot.rollouts.values()),
        policies=list(snapshot.policies.values()),
    )
    knows_nodes = "Nodes" not in snapshot.loading and "Nodes" not in snapshot.unreadable
    problems = find_problems(objects, now) if knows_nodes else list_reported(objects)
    references = {(job.kind, job.metadata.name): reference(job) for job in objects.jobs}
    return [_item(problem, references.get((problem.kind, problem.name), problem.name), now) for problem in problems]


def items_of(items: list[dict[str, str | None]], view: str, name: str) -> list[dict[str, str | None]]:
    return [item for item in items if (item["view"], item["name"]) == (view, name)]


def _item(problem: Problem, name: str, now: float) -> dict[str, str | None]:
    return {
        "view": _VIEWS.get(problem.kind, "jobs"),
        "name": name,
        "state": problem.topic.value,
        "severity": problem.severity.value,
        "since": rfc3339(problem.since) if problem.since else None,
        "text": f"It {problem.summary}: {relative(problem.cause, now)}",
        "command": problem.command,
    }


def etcd_nodes_without_a_vote(snapshot: Snapshot, now: float) -> Iterator[dict[str, str]]:
    """Yield the etcd Nodes that have no member or an unhealthy one.

    Learners are left out, because they are promoted without an operator. The observers' report is used while it is
    current. Otherwise each Node's etcd condition is used, which K3s writes by itself.
    """
    report = snapshot.etcd
    if isinstance(report, str) or etcd.stale(report, now):
        states = conditions.states({name: conditions.condition_of(node) for name, node in snapshot.nodes.items()})
        reasons = {name: state.reason for name, state in states.items()}
    else:
        reasons = {line.node: line.reason for line in report.members if line.node in snapshot.nodes}
    for name, reason in sorted(reasons.items()):
        if reason in _ETCD_ADVICE:
            yield {"view": "nodes", "name": name, "state": reason, "text": _ETCD_ADVICE[reason]}
