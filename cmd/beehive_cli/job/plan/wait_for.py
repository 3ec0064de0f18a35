"""`beehive job plan`: try each entry of a job's `waitFor` with this user's permissions."""

from collections.abc import Collection, Mapping, Sequence

from beehive.api.nodes.node import Node
from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.errors import UnavailableError
from beehive.messages.kubernetes import Unreachable
from beehive.messages.workloads import QueryResult
from beehive.text import some
from modules.clients.expressions.evaluation import NodeVariable
from modules.clients.kube.any_objects import list_objects
from modules.clients.kube.client import Client
from modules.rollout import prometheus
from modules.rollout.config import Prometheus
from modules.taskmanager.cloud.features.wait_for.check import Sources, check, refers_to_node

_MAX_NODES = 20


async def try_wait_for(
    client: Client,
    config: Prometheus,
    spec: NodeUpgradeJobSpec,
    names: Sequence[str],
    nodes: Mapping[str, Node],
    readable: Collection[str] | None,
) -> list[str]:
    """Return a sentence for each entry. `names` are the nodes that would start, of which the first few are tried.

    `readable` has the resources that the cloud side may read, or is None if that is unknown.
    """

    async def run_query(query: str) -> QueryResult | Unreachable:
        if not config.url:
            return Unreachable(
                "this command does not know the cloud's Prometheus; give --config FILE with rollout.prometheus"
            )
        try:
            return QueryResult(await prometheus.query(config, query) or None)
        except UnavailableError as error:
            return Unreachable(error.reason)

    sources = Sources(
        lambda selection: list_objects(client, selection, readable, as_user=True), run_query, shows_errors=True
    )
    tried = [NodeVariable(name, dict(nodes[name].metadata.labels or {})) for name in names[:_MAX_NODES]]
    sentences = []
    for condition in spec.wait_for or ():
        obstacles = await check(condition, tried, sources)
        obstacle = next(filter(None, obstacles), None)
        if obstacle is None and refers_to_node(condition) and len(obstacles) < len(names):
            sentences.append(
                f"waitFor {condition.name} passes now for {some(names[: len(obstacles)])}; no more were tried."
            )
        elif obstacle is None:
            sentences.append(f"waitFor {condition.name} passes now.")
        elif refers_to_node(condition):
            waiting = [node.name for node, reason in zip(tried, obstacles, strict=False) if reason]
            sentences.append(f"{some(waiting)} would wait now, because {obstacle}.")
        else:
            sentences.append(f"The nodes would wait now, because {obstacle}.")
    if readable is None and any(condition.objects for condition in spec.wait_for or ()):
        sentences.append("That was tried with your permissions; the cloud reads only what waitForResources lists.")
    return sentences
