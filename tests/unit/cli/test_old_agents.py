"""`beehive status` names the agents that are too old, and prints the command that upgrades them."""

import json
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from beehive.api.nodes.inventory import INVENTORY, Inventory, encoded
from beehive_cli.job.plan.preview import preview
from beehive_cli.status.cluster_state import CloudRecords
from beehive_cli.status.old_agents import read_repository
from beehive_cli.status.render import format_status, summarize
from modules.clients.kube.responses import Reply
from modules.rules.agent_versions import PREVIOUS_RELEASE
from tests.support.fakes.jobs import AGENT, OLD_AGENT, START, a_job, with_status
from tests.support.samples.attention import host, objects_of

REPOSITORY = "registry.example/beehive-agent"
CREATE = f"    beehive job create agents --target beehive --version {AGENT} --image"


def with_agent(name, agent, **fields):
    node = host(name)
    annotations = {} if agent is None else {INVENTORY: encoded(Inventory(agent_version=agent, **fields))}
    return replace(node, metadata=replace(node.metadata, annotations=annotations))


def status_lines(hosts, *jobs, repository=REPOSITORY):
    return format_status(summarize(objects_of(*jobs, hosts=hosts), CloudRecords(), START, repository), START, 80)


def test_command_names_only_the_old_agents_and_is_not_wrapped():
    agents = {"a": OLD_AGENT, "b": PREVIOUS_RELEASE, "c": "v0.1.0", "d": AGENT}
    hosts = [with_agent(name, agent) for name, agent in agents.items()]

    lines = status_lines([*hosts, with_agent("removed", OLD_AGENT, is_uninstalled=True)])

    assert "  The agent is too old for any job but its own upgrade: a, c. Next:" in lines
    assert f"{CREATE} {REPOSITORY} --nodes a,c" in lines


def test_fleet_of_the_previous_release_gets_no_advice():
    assert "old" not in "".join(status_lines([with_agent("a", PREVIOUS_RELEASE)]))


def test_many_old_agents_are_selected_by_their_label():
    lines = status_lines([with_agent(f"edge-{number}", OLD_AGENT) for number in range(11)])

    assert f"{CREATE} {REPOSITORY} --selector node-role.kubernetes.io/edge" in lines


def test_earlier_job_gives_the_image_and_keeps_its_name():
    earlier = a_job("b", name="agents", target="beehive", image="own.example/agent")
    earlier = with_status(earlier, replace(earlier.status, phase="Completed", successful=1))

    lines = status_lines([with_agent("a", OLD_AGENT)], earlier, repository=None)

    assert f"{CREATE.replace('agents', 'agents-2')} own.example/agent --nodes a" in lines


def test_unknown_image_is_asked_for():
    lines = status_lines([with_agent("a", OLD_AGENT)], repository=None)

    assert f"{CREATE} REPOSITORY --nodes a" in lines
    assert "the repository of the agent's image" in " ".join(map(str.strip, lines))


def test_agent_of_the_first_release_needs_the_installer():
    text = "\n".join(status_lines([with_agent("a", None)]))

    assert "No job can upgrade the old agent on a." in text
    assert "beehive job create" not in text


def daemon_set(request):
    return {"spec": {"template": {"metadata": {"annotations": {"beehive/request": json.dumps(request)}}}}}


@pytest.mark.parametrize(
    ("code", "body", "expected"),
    [
        (200, daemon_set({"config": {"upgrader": {"targets": {"beehive": {"allow": [REPOSITORY]}}}}}), REPOSITORY),
        (200, daemon_set({"uninstall": True}), None),
        (403, {}, None),
    ],
)
async def test_repository_comes_from_the_daemon_set_if_that_can_be_read(code, body, expected):
    async def get(_path):
        return Reply(code, json.dumps(body).encode())

    assert await read_repository(SimpleNamespace(get=get), "kubeedge") == expected


def test_plan_of_a_job_shows_the_skip():
    nodes = {"a": with_agent("a", OLD_AGENT), "b": with_agent("b", PREVIOUS_RELEASE)}

    groups = preview(a_job("a", "b"), (), nodes, START).groups

    assert {group.nodes: group.phase for group in groups} == {("a",): "Skipped", ("b",): "InProgress"}
