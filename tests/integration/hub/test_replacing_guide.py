"""The guide "Replace or retire a host", typed against a real API server, a cloud and two agents."""

import json
import re
import shlex
import subprocess

import pytest

from beehive.api.nodes.identities import IDENTITY
from beehive_demo.children import COMMAND
from beehive_demo.hosts import Host, program
from tests.support.fleets.mixed_versions import MixedFleet
from tests.support.fleets.real_agents import NEW, OLD
from tests.support.manual.docs import text_of
from tests.support.servers.build import KUBECTL, build
from tests.support.servers.images import installation_package
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.timeout(600), pytest.mark.slow]
NODE = "edge-7"


@pytest.fixture
def fleet(own_apiserver, tmp_path):
    made = MixedFleet(own_apiserver, tmp_path, COMMAND)
    made.images.add(NEW, installation_package(program(NEW, 7)))
    made.start_cloud(COMMAND)
    yield made
    made.end()


def type_in(fleet, block, box):
    """Run the commands of a block. Those for a host act on `box`, and the others on the cluster."""
    beehive = shlex.join(COMMAND)
    functions = f"""
        kubectl() {{ {build(KUBECTL)} --kubeconfig {fleet.server.kubeconfig} "$@"; }}
        beehive() {{
            if [ "$2" = join ]; then config={box.directory}/edge.yaml; else config={fleet.cloud.config}; fi
            {beehive} "$@" --config $config
        }}
    """
    block = block.replace("hub.example:10002", f"127.0.0.1:{fleet.cloud.https_port}")
    block = block.replace(" /etc/", f" {box.directory}/etc/")
    desk = fleet.directory / "desk"
    desk.mkdir(exist_ok=True)
    done = subprocess.run(
        ["sh", "-ec", functions + block], cwd=desk, capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def recorded_identity(fleet):
    node = json.loads(fleet.server.kubectl("get", "node", NODE, "-o", "json"))
    return node["metadata"].get("annotations", {}).get(IDENTITY)


def test_box_is_replaced_used_again_and_retired(fleet):
    delete, join, check, use_again, retire = re.findall(r"```sh\n(.*?)```", text_of("replacing-hosts.md"), re.DOTALL)
    old = fleet.join(NODE, COMMAND, program(OLD, 7))
    old.start_program()
    fleet.start_agent(old, COMMAND)
    old.agent.end()
    spare = Host(NODE, fleet.directory / "spare", fleet.cloud, {})
    fleet.hosts.append(spare)
    spare.install(program(OLD, 7), 7)

    fleet.server.kubectl("label", "node", NODE, "region=north")
    assert "region=north" in type_in(fleet, delete, spare)
    metadata = {"name": NODE, "labels": {"node-role.kubernetes.io/edge": ""}}
    status = {"conditions": [{"type": "Ready", "status": "True"}]}
    fleet.server.apply({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": status})
    type_in(fleet, join, spare)
    fleet.start_agent(spare, COMMAND)
    wait_until(lambda: re.search(r"Connected: +yes", type_in(fleet, check, spare)), "The spare's connection", 60)
    assert recorded_identity(fleet)
    assert "region=north" in fleet.server.kubectl("get", "node", NODE, "--show-labels")
    assert "Revoked" not in type_in(fleet, check, spare)

    # The spare is off, another cloud process leads, and the old box is switched on at a repair desk.
    spare.agent.end()
    fleet.start_cloud(COMMAND)
    fleet.apply_job("upgrade", NEW, nodeNames=[NODE])
    old.start_agent()
    edge_status = (*COMMAND, "edge", "status", "--config", str(old.directory / "edge.yaml"))
    wait_until(
        lambda: "replaced" in subprocess.run(edge_status, capture_output=True, text=True, check=False).stdout,
        "The old box's refusal",
        60,
    )
    assert old.starts() == [OLD]

    type_in(fleet, delete.strip().splitlines()[-1], old)
    type_in(fleet, use_again, old)
    assert fleet.outcome("upgrade") == [("Successful", "")]
    assert old.starts() == [OLD, NEW]

    assert re.search(r"Revoked: +the certificates from before \S+ \(retired\)", type_in(fleet, retire, old))
    wait_until(lambda: not old.is_connected(), "The end of the session", 60)
