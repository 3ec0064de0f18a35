"""Find the PodDisruptionBudgets that would make a job's drain fail, for `beehive job plan`."""

from collections.abc import Collection
from urllib.parse import quote

from beehive.errors import RejectedError, UnavailableError
from beehive.text import some
from beehive_cli.cluster.resource import Kind, list_items
from beehive_cli.job.errors import error_for
from modules.clients.kube.client import Client
from modules.clients.kube.pods import BUDGETS, Budget, Pod, summary
from modules.taskmanager.cloud.features.drain.rules import leaves

_BUDGETS = Kind("PodDisruptionBudget", BUDGETS, "", error_for)


async def budget_warnings(client: Client, drained: Collection[str]) -> list[str]:
    """Name each budget that covers a Pod on these nodes and allows no eviction even when all its Pods are healthy.

    The counts are those of Kubernetes' disruption controller.
    """
    try:
        budgets = await list_items(client, _BUDGETS, Budget) if drained else ()
        strict = [budget for budget in budgets if budget.is_strict and budget.status.expected_pods]
        namespaces = {budget.metadata.namespace for budget in strict}
        pods = {namespace: await _evicted(client, namespace, drained) for namespace in namespaces}
    except (RejectedError, UnavailableError) as error:
        return [f"PodDisruptionBudgets were not checked. {error.reason}"]
    warnings = []
    for budget in strict:
        meta = budget.metadata
        status = budget.status
        covered = filter(budget.covers, pods[meta.namespace])
        if nodes := sorted({pod.spec.node_name for pod in covered}):
            warnings.append(
                f"Warning: the PodDisruptionBudget {meta.namespace}/{meta.name} needs {status.desired_healthy} of "
                f"{status.expected_pods} Pods, so the drain of {some(nodes)} would fail. Add a replica, or relax it."
            )
    return warnings


async def _evicted(client: Client, namespace: str, drained: Collection[str]) -> list[Pod]:
    """Return the Pods of the namespace whose eviction a budget can refuse."""
    path = f"/api/v1/namespaces/{quote(namespace, safe='')}/pods?fieldSelector=status.phase%3DRunning"
    pods = await list_items(client, Kind("Pod", path, "", error_for), Pod)
    on_nodes = (pod for pod in pods if pod.spec.node_name in drained and not pod.metadata.deletion_timestamp)
    return [pod for pod in on_nodes if leaves(summary(pod))]
