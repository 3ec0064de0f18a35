"""Find the Pods and the PodDisruptionBudgets that would make a drain fail, for the plans of jobs and rollouts."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from msgspec.structs import replace

from beehive.api.nodes.node import Node
from beehive.api.objects.kinds import disrupts
from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.errors import RejectedError, UnavailableError
from beehive.text import some
from beehive_cli.cluster.resource import Kind, list_items
from beehive_cli.job.errors import error_for
from modules.clients.kube.client import Client
from modules.clients.kube.pods import BUDGETS, Budget, Pod, summary
from modules.rules.kubeadm import drain_of, drains_kubelets
from modules.taskmanager.cloud.features.drain.rules import leaves, objection

_BUDGETS = Kind("PodDisruptionBudget", BUDGETS, "", error_for)
_PODS = Kind("Pod", "/api/v1/pods?fieldSelector=status.phase%3DRunning", "", error_for)


async def drain_warnings(
    client: Client, spec: NodeUpgradeJobSpec, names: Sequence[str], nodes: Mapping[str, Node]
) -> list[str]:
    """Name what would stop the drain of those of the named nodes that the job drains."""
    with_kubelets = drains_kubelets(replace(spec, node_names=tuple(names)), nodes)
    disrupted = (name for name in names if disrupts(spec, nodes[name]))
    drains = {name: drain for name in disrupted if (drain := drain_of(spec, nodes[name], with_kubelets=with_kubelets))}
    if not drains:
        return []
    try:
        budgets = await list_items(client, _BUDGETS, Budget)
        pods = await list_items(client, _PODS, Pod)
    except (RejectedError, UnavailableError) as error:
        return [f"The Pods and their PodDisruptionBudgets were not checked. {error.reason}"]
    on_nodes = (pod for pod in pods if pod.spec.node_name in drains and not pod.metadata.deletion_timestamp)
    evicted = [pod for pod in on_nodes if leaves(summary(pod))]
    by_objection = defaultdict(list)
    for pod in map(summary, evicted):
        if why := objection(pod, drains[pod.node]):
            by_objection[why].append(f"{pod.namespace}/{pod.name} on {pod.node}")
    of_pods = (
        f"Warning: a drain would fail, because a Pod {why}: {some(names)}." for why, names in by_objection.items()
    )
    return [*of_pods, *_of_budgets(budgets, evicted)]


def _of_budgets(budgets: Sequence[Budget], evicted: Sequence[Pod]) -> Iterator[str]:
    """Name each budget that allows no eviction even when all its Pods are healthy, by Kubernetes' own counts."""
    for budget in budgets:
        meta = budget.metadata
        status = budget.status
        covered = filter(budget.covers, evicted) if budget.is_strict and status.expected_pods else ()
        if nodes := sorted({pod.spec.node_name for pod in covered}):
            yield (
                f"Warning: the PodDisruptionBudget {meta.namespace}/{meta.name} needs {status.desired_healthy} of "
                f"{status.expected_pods} Pods, so the drain of {some(nodes)} would fail. Add a replica, or relax it."
            )
