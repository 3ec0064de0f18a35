"""docs/install/upgrading-beehive.md, typed word for word, from the previous release to this source and back.

The release is installed from its own quick start, in a cluster of its own. A rollout is in progress throughout.
"""

import json
import re
import shutil
import subprocess

import pytest

from tests import TOP, VERSION
from tests.compat.released import PREVIOUS
from tests.support.cluster.fixtures import running_cluster, workstation_of
from tests.support.cluster.quickstart import PAGE, build_and_publish, pods_of
from tests.support.cluster.workstation import COMMIT
from tests.support.manual.docs import blocks
from tests.support.servers.build import build, kubernetes
from tests.support.servers.shipped import released_edge_file, released_tarball
from tests.support.tools.waiting import wait_until

cluster = pytest.fixture(running_cluster, name="cluster")
workstation = pytest.fixture(workstation_of, name="workstation")

OLD, NEW = "1.33.4", "1.34.3"
UPGRADING = "upgrading-beehive.md"
ROLLOUT = f"""beehive rollout create north --target kubelet --version v{NEW} --image registry.example/kubelet --yes \\
  --selector node-role.kubernetes.io/edge --skip-drain \\
  --stage 'canary selector=kubernetes.io/hostname=edge-8 soak=0s approval=Manual' --stage rest"""

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(3600)]


@pytest.fixture
def reported(cluster, workstation):
    """Follow the release's quick start up to the first job, and return the version that the release reports."""
    clone, packed = workstation.clone.with_name("released"), released_tarball(PREVIOUS)
    (clone / "dist").mkdir(parents=True)
    (clone / ".venv").mkdir()
    (clone / ".venv/.made").touch()  # Otherwise make builds the artifacts again, which needs a package registry.
    archive = subprocess.check_output(["git", "archive", PREVIOUS.commit], cwd=TOP)
    subprocess.run(["tar", "-x", "-C", clone], input=archive, check=True)
    its_base_images = re.findall(r"(?m)^ARG \w+=(docker\.io/\S+)", (clone / "Dockerfile").read_text())
    workstation.buildah("tag", "localhost/base", *its_base_images)
    shutil.copy(packed, clone / "dist")
    shutil.copy(released_edge_file(PREVIOUS), clone / "dist")
    (workstation.clone / "release").mkdir()
    shutil.copy(build(kubernetes("kubelet", NEW)), workstation.clone / "release")
    (workstation.clone / ".git/info/exclude").write_text("/release\n/join.token\n")  # A release needs a clean clone.

    def step(heading):
        return blocks(PAGE, heading, clone)

    kubelets = {"cloud-1": NEW, "edge-7": OLD, "edge-8": OLD}
    for name, version in kubelets.items():
        cluster.add_node(name, version)
    workstation.type(f"cp -a .venv build {clone}; cd {clone}; touch dist/*; git init -q; git add .; {COMMIT}")
    publish = blocks("releases.md", "Publish a release", clone)
    own_code = f"export PYTHONPATH={clone}:{clone}/cmd\n"  # The tests' Python would import this checkout's.
    workstation.type("".join((f"cd {clone}\n", own_code, *publish, *step("1. Download a release"))))
    for name, version in kubelets.items():
        cluster.wait_for_node(name, version)
    cluster.api.kubectl("label", "node", "edge-8", "node-role.kubernetes.io/edge=")
    workstation.type(f"cd {clone}\n{''.join(step('2. Install'))}")
    workstation.type(*step("3. Publish the new kubelet"))
    return packed.name.split("-")[1]


def rollout(cluster):
    return cluster.api.get("noderollout", "north").get("status", {})


def wait_for_rollout(cluster, phase):
    wait_until(lambda: rollout(cluster).get("phase") in (phase, "Failed"), f"the rollout is {phase}", 600, pause=1)
    assert rollout(cluster)["phase"] == phase, rollout(cluster)


def wait_for_cloud(cluster, version):
    """Wait until both Pods, and no others, have this version, and one of them leads."""

    def has_version():
        pods = pods_of(cluster, "cloud")
        leads = any(pod["metadata"]["labels"].get("beehive/role") == "leader" for pod in pods)
        images = [pod["spec"]["containers"][0]["image"].removeprefix("registry.example/") for pod in pods]
        return leads and [one.partition("@")[0] for one in images] == [f"beehive:{version}"] * 2

    wait_until(has_version, f"the cloud runs {version}", 600, pause=1)
    assert cluster.api.kubectl("-n", "kubeedge", "exec", "deploy/beehive", "--", "beehive", "--version").split() == [
        version
    ]


def agents(cluster):
    return [
        json.loads(cluster.nodes[name].type("beehive edge status -o json"))["agent"] for name in ("edge-7", "edge-8")
    ]


def test_release_is_upgraded_and_rolled_back_during_a_rollout(cluster, workstation, reported, record_property):
    (upgrade_cloud, roll_back), (look,) = blocks(UPGRADING, "The cloud side"), blocks(UPGRADING, "See what runs where")
    wait_for_cloud(cluster, reported)
    released_path = workstation.type("echo $PATH").strip()
    build_and_publish(workstation)
    workstation.type(f"PATH={released_path} {ROLLOUT}")
    wait_until(lambda: rollout(cluster).get("inProgress"), "the canary has started", 300, pause=1)
    revision = rollout(cluster)["revisionHash"]

    record_property("transcript", workstation.type(upgrade_cloud))
    wait_for_cloud(cluster, VERSION)
    wait_for_rollout(cluster, "AwaitingApproval")
    cluster.wait_for_node("edge-8", NEW)
    cluster.wait_for_node("edge-7", OLD)
    assert (f"beehive:{VERSION}" in workstation.type(look), agents(cluster)) == (True, [reported] * 2)

    (upgrade_agents,) = blocks(UPGRADING, "Edge hosts")
    workstation.type("kubectl -n kubeedge rollout status daemonset/beehive-agent --timeout=500s")
    record_property("transcript", workstation.type(upgrade_agents))
    entry = cluster.entries("agents")["edge-7"]
    assert (entry["phase"], entry["historicVersion"]) == ("Successful", f"v{reported}"), entry
    assert agents(cluster) == [VERSION, reported]

    workstation.type(roll_back)
    wait_for_cloud(cluster, reported)
    workstation.type("beehive rollout approve north canary")
    wait_for_rollout(cluster, "Completed")
    cluster.wait_for_node("edge-7", NEW)
    assert (rollout(cluster)["revisionHash"], rollout(cluster)["updated"]) == (revision, 2)
    jobs = cluster.api.get("nodeupgradejobs", "-l", "beehive.kubeedge.io/rollout=north")["items"]
    upgrades = sorted((one["nodeName"], one["phase"]) for job in jobs for one in job["status"]["nodeStatus"])
    assert upgrades == [("edge-7", "Successful"), ("edge-8", "Successful")]
    assert not any(node["spec"].get("unschedulable") for node in cluster.api.get("nodes")["items"])
