"""A cluster whose only node also runs Beehive, with the real scheduler. A second node joins at the end."""

import shutil
import subprocess
from pathlib import Path

import pytest

from beehive.api.objects.kinds import REBOOTS
from tests.support.cluster.fixtures import cluster, workstation
from tests.support.cluster.quickstart import NEW, PAGE, build_and_publish, pods_of, versions
from tests.support.cluster.workstation import BASE_IMAGES
from tests.support.hosts import python
from tests.support.manual.docs import blocks
from tests.support.manual.guides import titled
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(1800)]
__all__ = ["cluster", "workstation"]
NODE = "edge-7"


@pytest.fixture(scope="module")
def node(cluster, workstation):
    added = cluster.add_node(NODE, NEW)
    build_and_publish(workstation)
    cluster.wait_for_node(NODE, NEW)
    values = "agent.enabled=true,allowEdgeNodes=true,allowDrain=true,agent.config.upgrader.allowReboot=true"
    workstation.type(blocks(PAGE, "2. Install")[0].replace("agent.enabled=true", values))
    wait_until(lambda: versions(cluster), "the inventory", 300, pause=1)
    return added


def is_cordoned(cluster):
    return cluster.api.get("node", NODE)["spec"].get("unschedulable", False)


def shut_down(cluster, node, job, **spec):
    """Create a reboot job, and return when the host has gone down."""
    cluster.api.kubectl("-n", "kubeedge", "rollout", "status", "deploy/beehive", "--timeout=300s")
    manifest = {"apiVersion": REBOOTS.api_version, "kind": REBOOTS.name, "metadata": {"name": job}}
    cluster.api.apply(manifest | {"spec": {"nodeNames": [NODE], "onOffline": "Wait", **spec}})
    node.machine.until_it_reboots(300)


def boot(cluster, node, job):
    node.machine.boot()
    cluster.api.kubectl("wait", "--for=condition=Complete", f"nrj/{job}", "--timeout=280s")
    assert cluster.api.get("nrj", job)["status"]["successful"] == 1
    wait_until(lambda: not is_cordoned(cluster), "the end of the cordon", 60, pause=1)


@pytest.mark.parametrize("job", ["plain", "drained"])
def test_only_node_is_rebooted_and_beehive_returns_in_new_pods(cluster, node, job):
    shut_down(cluster, node, job, **({"drain": {}} if job == "drained" else {}))
    assert not is_cordoned(cluster)
    # These hosts have no graceful node shutdown, which also ends the Pods permanently.
    cluster.api.kubectl("-n", "kubeedge", "delete", "pods", "-l", "app.kubernetes.io/component=cloud", "--force")
    boot(cluster, node, job)


def test_drain_moves_beehive_once_another_node_is_free(cluster, node):
    cluster.add_node("cloud-1", NEW)
    cluster.wait_for_node("cloud-1", NEW)
    shut_down(cluster, node, "moved", drain={})
    assert is_cordoned(cluster)
    assert {pod["spec"]["nodeName"] for pod in pods_of(cluster, "cloud")} == {"cloud-1"}
    boot(cluster, node, "moved")


@pytest.mark.usefixtures("node")
def test_module_of_ones_own_runs_in_the_pod(cluster, workstation):
    """Only pip runs outside the cluster's network, which reaches no package registry."""
    buildah, clone = workstation.buildah, workstation.clone
    base = buildah("from", "localhost/base")
    buildah("add", "--quiet", base, python.installation(), "/usr/local")
    (packages,) = Path(buildah("mount", base)).glob("usr/local/lib/python3.??/site-packages")
    shutil.rmtree(packages)
    buildah("commit", "--quiet", "--rm", base, BASE_IMAGES[1])

    (clone / "ours").mkdir()
    for name in ("ourbeehive.py", "Containerfile"):
        (clone / "ours" / name).write_text(titled("bus-api.md", name))
    libraries, *others = blocks("bus-api.md", "Run your module in the cluster")
    subprocess.run(
        ["sh", "-ec", libraries.replace("python3.14", f"{python.installation()}/bin/python3")], cwd=clone, check=True
    )
    printed = workstation.type("".join(others))
    assert "the settings of reporter" in printed

    def has_reported():
        name = f"job-{len(cluster.api.get('nuj')['items'])}"  # The first ones may end before a new Pod leads.
        cluster.create_job(name, version="v1.2.3", nodeNames=["missing"])
        logs = ("-n", "kubeedge", "logs", "--tail=-1", "-l", "app.kubernetes.io/component=cloud")
        return cluster.api.succeeds(*logs) and "done job-" in cluster.api.kubectl(*logs)

    wait_until(has_reported, "the module's line", 120, pause=10)
    assert cluster.api.succeeds(
        "auth", "can-i", "get", "configmap/sites", "--as=system:serviceaccount:kubeedge:beehive"
    )
