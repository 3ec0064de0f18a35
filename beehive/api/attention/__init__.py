"""Decide what needs a person. The notifier, the alerts, the Events, the page, the doctor and `describe` all ask here.

Work needs a person if it has not advanced for longer than its spec and its hosts' habits explain. The files of this
package therefore list explanations and no causes, and a wait that nobody has thought of is reported.
"""

from collections.abc import Iterator, Sequence

from beehive.api.attention import etcd, hosts, jobs, policies, rollouts
from beehive.api.attention.model import NEEDS_ATTENTION, Objects, Problem, Severity, Topic, find_reported

__all__ = ["NEEDS_ATTENTION", "Objects", "Problem", "Severity", "Topic", "find_problems", "list_reported"]


def find_problems(objects: Objects, now: float, known: Sequence[Problem] = ()) -> list[Problem]:
    """Return everything that needs a person, the most urgent first. `known` has earlier problems of hosts."""
    return sorted(_judge_all(objects, now, known), key=lambda problem: problem.order)


def list_reported(objects: Objects) -> list[Problem]:
    """Return the cloud's last answer from the conditions, for a user who may not read the Nodes."""
    return list(filter(None, (find_reported(work, topic) for topic in Topic for work in objects.works)))


def _judge_all(objects: Objects, now: float, known: Sequence[Problem]) -> Iterator[Problem]:
    if objects.etcd:
        yield from etcd.judge(objects.etcd, objects.nodes, now)
    failures = hosts.find_failures(objects.jobs, objects.nodes)
    yield from hosts.judge(objects, known, now)
    yield from jobs.find_unconfirmed(objects, now)
    unrepaired = {failure.job.metadata.uid for failure in failures}
    for job in objects.jobs:
        yield from jobs.judge(job, objects, now, has_failed_nodes=job.metadata.uid in unrepaired)
    for rollout in objects.rollouts:
        if not rollout.metadata.deletion_timestamp:
            yield from rollouts.judge(rollout, objects, now)
    for policy, names in policies.share_nodes(objects.policies, objects.nodes):
        yield from policies.judge(policy, names, objects, now)
