"""ConfigUpdateJobs and ConfigRollouts on real kubelets. The tests leave the hosts as they found them."""

import contextlib
import time

import pytest
import yaml

from tests.support.cluster.node import PAUSE
from tests.support.cluster.quickstart import EDGES, versions, wait_for_session
from tests.support.cluster.shop import Shop
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.timeout(1800), pytest.mark.usefixtures("containers")]
NODE, MAIN, DIRECTORY = "edge-8", "/var/lib/kubelet/config.yaml", "/etc/kubernetes/kubelet.conf.d"
UNIT, OWN = "/etc/systemd/system/kubelet.service", "/etc/beehive/edge.yaml"
ALLOWED = {"kubelet": {"configFields": ["maxPods", "imageGC*", "podPidsLimit"], "soak": "3s"}}


@contextlib.contextmanager
def allowing_fields(cluster, name, has_directory=True):
    """Allow some fields on the host, and yield the file that a job edits there."""
    edge = cluster.nodes[name]
    before = {path: edge.machine.path(path).read_text() for path in (UNIT, OWN, MAIN)}

    def write(files):
        for path, text in files.items():
            edge.write(path, text)
        edge.type("systemctl daemon-reload; systemctl restart kubelet beehive-edge")
        wait_for_session(edge)
        wait_until(lambda: versions(cluster, name), "the agent is connected", 120, pause=1)

    edge.type(f"mkdir -p {DIRECTORY}")
    flags = f" --config-dir={DIRECTORY} --config=" if has_directory else " --config="
    settings = yaml.safe_load(before[OWN])
    settings.setdefault("upgrader", {})["targets"] = ALLOWED  # A release's installer has written that section.
    try:
        write({UNIT: before[UNIT].replace(" --config=", flags), OWN: yaml.safe_dump(settings)})
        yield edge.machine.path(f"{DIRECTORY}/99-beehive.conf" if has_directory else MAIN)
        cluster.api.kubectl("delete", "configrollouts,configupdatejobs", "--all")
    finally:
        edge.type(f"rm -rf {DIRECTORY}")
        write(before)


@pytest.fixture(params=["drop-in", pytest.param("file", marks=pytest.mark.exhaustive)])
def edited(request, cluster):
    with allowing_fields(cluster, NODE, has_directory=request.param == "drop-in") as path:
        yield path


@pytest.fixture
def hosts_with(cluster):
    """Allow some fields on all hosts, and yield a function that names those whose drop-in file has a text."""
    with contextlib.ExitStack() as stack:
        files = {name: stack.enter_context(allowing_fields(cluster, name)) for name in EDGES}
        stack.callback(cluster.api.kubectl, "label", "nodes", "--all", "aisle-")
        yield lambda text: [name for name, path in files.items() if path.exists() and text in path.read_text()]


def wait_for_rollout(cluster, name, seconds=400, **expected):
    """Return the rollout's status once it has these values."""

    def matching():
        status = cluster.api.get("configrollout", name).get("status", {})
        return status if expected.items() <= status.items() else None

    return wait_until(matching, f"the status {expected}", seconds, pause=1)


@pytest.mark.exhaustive
def test_setting_takes_effect_and_a_bad_one_is_rolled_back(cluster, workstation, edited, record_property):
    def run(name, setting):
        create = f"beehive job create {name} --target kubelet --set {setting} --nodes {NODE} --on-offline Wait --yes"
        record_property("transcript", workstation.type(f"{create}; beehive job watch {name} || true"))
        (entry,) = cluster.api.get("configupdatejob", name)["status"]["nodeStatus"]
        return entry

    def pods():
        return cluster.api.get("node", NODE)["status"]["capacity"]["pods"]

    entry = run("pods", "maxPods=57")
    changes = [line for line in entry["changes"] if "kubeadm upgrade overwrites" not in line]
    assert (entry["phase"], changes) == ("Successful", [f"maxPods: 110 -> 57 [default -> {edited.name}]"]), entry
    wait_until(lambda: pods() == "57", "the Node has the new capacity", 60, pause=1)
    good = edited.read_bytes()

    entry = run("bad", "imageGCHighThresholdPercent=150")
    assert (entry["phase"], entry["reasonCode"], edited.read_bytes()) == ("Failure", "RolledBack", good), entry
    assert "with the new configuration" in entry["reason"]

    entry = run("forbidden", "staticPodPath=/tmp")
    assert "add it to upgrader.targets.kubelet.configFields" in entry["reason"], entry

    workstation.type("beehive job rollback pods --name back --yes; beehive job watch back")
    wait_until(lambda: pods() == "110", "the Node has its earlier capacity", 180, pause=1)
    assert not edited.exists() or b"maxPods" not in edited.read_bytes()


@pytest.mark.exhaustive
def test_rollout_brings_a_setting_and_its_undo_takes_it_back_without_harm_to_a_pod(cluster, workstation, edited):
    def wait(phase, pods):
        workstation.type(f"kubectl wait --for=jsonpath={{.status.phase}}={phase} cro/pods --timeout=5m")
        node = lambda: cluster.api.get("node", NODE)  # noqa: E731
        wait_until(lambda: node()["status"]["capacity"]["pods"] == pods, "the Node's capacity", 180, pause=1)
        shop.require_working()

    shop = Shop(cluster, cluster.nodes[NODE])
    shop.recreate()
    selector = f"--selector kubernetes.io/hostname={NODE}"
    workstation.type(f"beehive rollout create pods --target kubelet --set maxPods=57 {selector} --stage all --yes")
    wait("Completed", "57")
    workstation.type("beehive rollout undo pods --yes")
    wait("RolledBack", "110")
    cluster.api.kubectl("delete", "configrollout/pods", "pod/shop")


@pytest.mark.exhaustive
def test_good_setting_passes_its_canary_and_reaches_a_host_that_was_off_and_a_new_one(cluster, workstation, hosts_with):
    canary, off, new = EDGES
    shop = Shop(cluster, cluster.nodes[canary])
    shop.recreate()
    cluster.api.kubectl("label", "node", canary, off, "aisle=a")
    cluster.nodes[off].type("systemctl stop beehive-edge kubelet")

    workstation.type("beehive rollout create dense --target kubelet --set maxPods=58 --selector aisle=a --yes")
    wait_for_rollout(cluster, "dense", reason="Soaking")
    workstation.type("beehive rollout promote dense --yes")
    wait_for_rollout(cluster, "dense", phase="Completed", done="1/2")
    assert hosts_with("58") == [canary]

    cluster.nodes[off].type("systemctl start kubelet beehive-edge")
    cluster.api.kubectl("label", "node", new, "aisle=a")
    wait_for_rollout(cluster, "dense", 600, phase="Completed", done="3/3")

    def capacities():
        return {cluster.api.get("node", name)["status"]["capacity"]["pods"] for name in EDGES}

    wait_until(lambda: capacities() == {"58"}, "the Nodes' capacity", 180, pause=1)
    shop.require_working()
    cluster.api.kubectl("delete", "pod/shop")


@pytest.mark.exhaustive
def test_setting_that_stops_only_new_pods_waits_at_its_canary_until_it_is_undone(cluster, workstation, hosts_with):
    cluster.api.kubectl("label", "node", *EDGES, "aisle=a")
    stages = "--selector aisle=a --stage 'canary size=1 soak=6m' --stage rest"
    workstation.type(f"beehive rollout create pids --target kubelet --set podPidsLimit=1 {stages} --yes")
    wait_for_rollout(cluster, "pids", reason="Soaking")
    (canary,) = hosts_with("podPidsLimit")
    spec = {"nodeName": canary, "containers": [{"name": "c", "image": PAUSE}]}
    cluster.api.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "next"}, "spec": spec})

    wait_for_rollout(cluster, "pids", 600, reason="HealthUnknown")
    described = " ".join(workstation.type("beehive rollout describe pids").split())
    assert "New Pod default/next did not start" in described, described
    assert "beehive rollout undo pids" in described

    cluster.api.kubectl("delete", "pod/next")
    time.sleep(180)  # The soak would have ended.
    assert cluster.api.get("configrollout", "pids")["status"]["reason"] == "HealthUnknown"
    assert hosts_with("podPidsLimit") == [canary]

    workstation.type("beehive rollout undo pids --yes")
    wait_for_rollout(cluster, "pids", phase="RolledBack")
    cluster.run_pod("next", canary)
    cluster.api.kubectl("delete", "pod/next")
