"""Find the agents that are too old for ordinary jobs, and build the command that upgrades agents."""

import contextlib
import shlex
from collections.abc import Container, Iterable, Sequence
from importlib.metadata import version
from itertools import count

import msgspec
from msgspec import Struct

from beehive.api.nodes.inventory import AGENT_TARGET, inventory_of, is_connected
from beehive.api.nodes.node import EDGE_LABEL, Node, is_edge
from beehive.text import some
from modules.clients.kube.client import Client
from modules.clients.kube.responses import succeeded
from modules.rules.agent_versions import has_old_agent
from modules.rules.attention import Objects

_UNKNOWN_REPOSITORY = "REPOSITORY"
_MAX_LISTED = 10
"""The most nodes that the command names. For more, it has a selector, and the job skips the current agents."""


class OldAgents(Struct, frozen=True):
    """The hosts whose agents are older than the previous release."""

    nodes: list[str] = []
    """Those that a job can upgrade."""
    command: str = ""
    without_inventory: list[str] = []
    """Those whose agent is of the first release, which only the installer can replace."""


def find_old_agents(objects: Objects, repository: str | None) -> OldAgents:
    """Return the old agents. `repository` is the one that the chart has told the hosts to allow, if that is known."""
    old = []
    without_inventory = []
    for name, node in sorted(objects.nodes.items()):
        inventory = inventory_of(node)
        if inventory is None and is_connected(node):
            without_inventory.append(name)
        elif inventory and has_old_agent(inventory) and not inventory.is_uninstalled:
            old.append(node)
    taken = {job.metadata.name for job in objects.jobs}
    command = upgrade_command(old, version("beehive"), repository or _last_repository(objects), taken) if old else ""
    return OldAgents([node.metadata.name for node in old], command, without_inventory)


def _last_repository(objects: Objects) -> str | None:
    """Return the image of the newest job that has upgraded an agent."""
    upgrades = [
        job for job in objects.jobs if job.spec.target == AGENT_TARGET and job.spec.image and job.status.successful
    ]
    newest = max(upgrades, key=lambda job: job.metadata.creation_timestamp or "", default=None)
    return newest.spec.image if newest else None


def upgrade_command(nodes: Sequence[Node], release: str, repository: str | None, taken: Container[str] = ()) -> str:
    """Return the command that upgrades the agents of these nodes. `taken` are the names of the existing jobs."""
    candidates = (f"agents-{number}" if number > 1 else "agents" for number in count(1))
    name = next(candidate for candidate in candidates if candidate not in taken)
    if len(nodes) <= _MAX_LISTED:
        selection = f"--nodes {','.join(node.metadata.name for node in nodes)}"
    else:
        selection = f"--selector {EDGE_LABEL if all(map(is_edge, nodes)) else 'kubernetes.io/os=linux'}"
    image = shlex.quote(repository or _UNKNOWN_REPOSITORY)
    return f"beehive job create {name} --target {AGENT_TARGET} --version v{release} --image {image} {selection}"


async def read_repository(client: Client, namespace: str) -> str | None:
    """Return the repository that the chart's DaemonSet allows for the agent, or None if there is none to read."""
    reply = await client.get(f"/apis/apps/v1/namespaces/{namespace}/daemonsets/beehive-agent")
    if succeeded(reply):
        with contextlib.suppress(LookupError, TypeError, msgspec.DecodeError):
            annotations = msgspec.json.decode(reply.body)["spec"]["template"]["metadata"]["annotations"]
            settings = msgspec.json.decode(annotations["beehive/request"])["config"]
            return str(settings["upgrader"]["targets"][AGENT_TARGET]["allow"][0])
    return None


def describe_old_agents(agents: OldAgents) -> Iterable[str]:
    """Yield the sentences for `beehive status`. The command follows them on a line of its own."""
    if agents.without_inventory:
        names = some(agents.without_inventory)
        yield f"  No job can upgrade the old agent on {names}. Run this release's installer there."
    if agents.nodes:
        lacks_image = f"--image {_UNKNOWN_REPOSITORY} " in agents.command
        advice = f", with the repository of the agent's image for {_UNKNOWN_REPOSITORY}" if lacks_image else ""
        yield f"  The agent is too old for any job but its own upgrade: {some(agents.nodes)}. Next{advice}:"
