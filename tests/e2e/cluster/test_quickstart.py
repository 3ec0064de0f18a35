"""The quick start, typed word for word in a whole cluster with real kubelets, and faulty releases in that cluster.

The tests share one installation. Up to those of the drain, each leaves the nodes at their first versions. The last
one uninstalls Beehive.
"""

import contextlib
import json

import pytest
import yaml

from tests import VERSION
from tests.support.cluster.agent_release import relabel, unable_to_connect
from tests.support.cluster.delivery import agent_counters, deliver, reaching_only_the_hub
from tests.support.cluster.network import GATEWAY
from tests.support.cluster.node import PAUSE
from tests.support.cluster.quickstart import (
    AGENT_IMAGE,
    EDGES,
    FAULTY,
    IMAGE,
    NEW,
    OLD,
    PAGE,
    PATCHED,
    pods_of,
    versions,
    wait_for_session,
)
from tests.support.manual.docs import blocks
from tests.support.servers.build import build, kubernetes
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(1800)  # on a fresh machine, the first test also builds the tarball and the hosts' disk


def assert_back_at_old_version(cluster, containers):
    edge = cluster.nodes["edge-7"]
    assert OLD in edge.type("kubelet --version")
    cluster.wait_for_node("edge-7", OLD)
    wait_until(lambda: not cluster.api.get("node", "edge-7")["spec"].get("unschedulable"), "it is uncordoned", 60)
    assert edge.containers() == containers


def test_quickstart_upgrades_a_real_kubelet(cluster, workstation, containers, record_property):
    """The lab's Pod has no controller, so this takes the page's advice for that."""
    upgrade = "".join(blocks(PAGE, "4. Upgrade")).replace("edge-7 --yes", "edge-7 --skip-drain --yes")
    record_property("transcript", workstation.type(upgrade))
    entry = cluster.entries("first")["edge-7"]
    assert (entry["phase"], entry["historicVersion"], entry["currentVersion"]) == ("Successful", f"v{OLD}", f"v{NEW}")
    assert cluster.api.get("node", "edge-7")["status"]["nodeInfo"]["kubeletVersion"] == f"v{NEW}"
    assert cluster.nodes["edge-7"].containers() == containers

    wait_until(lambda: versions(cluster).get("kubelet") == f"v{NEW}", "the inventory follows", 120, pause=1)

    (by_job,) = blocks(PAGE, "5. Roll back")
    record_property("transcript", workstation.type(by_job))
    assert_back_at_old_version(cluster, containers)


def recorded_by_the_cloud(cluster):
    """Return what only the cloud writes to edge-7. Its times would change if it had to be written again."""
    node = cluster.api.get("node", "edge-7")
    (condition,) = (one for one in node["status"]["conditions"] if one["type"] == "BeehiveAgentConnected")
    return condition, node["metadata"]["annotations"]["beehive/inventory"]


def test_real_kubelet_leaves_the_inventory_in_place(cluster, containers):
    def heartbeat():
        conditions = cluster.api.get("node", "edge-7")["status"]["conditions"]
        return next(one["lastHeartbeatTime"] for one in conditions if one["type"] == "Ready")

    edge = cluster.nodes["edge-7"]
    wait_until(lambda: versions(cluster).get("kubelet") == f"v{OLD}", "the inventory is current", 120, pause=1)
    edge.type("systemctl stop beehive-edge")  # Without a session, the cloud would not repair anything.
    before, last = recorded_by_the_cloud(cluster), heartbeat()
    edge.type("systemctl restart kubelet")
    wait_until(lambda: heartbeat() != last, "the restarted kubelet writes its status", 400, pause=0.5)
    condition, inventory = recorded_by_the_cloud(cluster)
    edge.type("systemctl start beehive-edge")
    assert inventory == before[1]
    assert condition == before[0] or condition["reason"] == "NotConnected", "only the cloud changes the condition"


def restart_agent(edge):
    """Restart the agent, and wait for its session, because until then a job would begin with another node."""
    edge.type("systemctl restart beehive-edge")
    wait_for_session(edge)


@contextlib.contextmanager
def with_settings(edge, upgrader):
    """Run the agent with these lines merged into its `upgrader` section."""
    settings = edge.machine.path("/etc/beehive/edge.yaml")
    before = settings.read_text()
    changed = {"upgrader": {}} | yaml.safe_load(before)
    for group, values in yaml.safe_load("\n".join(upgrader)).items():
        changed["upgrader"][group] = {**changed["upgrader"].get(group, {}), **values}
    settings.write_text(yaml.safe_dump(changed))
    restart_agent(edge)
    yield
    settings.write_text(before)
    restart_agent(edge)


def publish_agent(workstation, version):
    workstation.type(f"""
        mkdir -p agent && tar xf dist/beehive-{version}-linux-amd64.tar.gz -C agent --strip-components=1
        printf 'FROM scratch\\nCOPY beehive /usr/local/lib/beehive/package/beehive\\n' > agent/Dockerfile
        buildah build --tag {AGENT_IMAGE}:v{version} agent
        buildah push {AGENT_IMAGE}:v{version}
    """)


def test_next_job_upgrades_the_agent_and_a_bad_release_rolls_back(cluster, workstation, containers, record_property):
    def node():
        return cluster.api.get("node", "edge-7")

    edge, (upgrade,) = cluster.nodes["edge-7"], blocks("upgrading-beehive.md", "Edge hosts")
    wait_until(lambda: "beehive/cordon" not in node()["metadata"]["annotations"], "no job holds it", 60, pause=1)
    kubelet = edge.main_pid("kubelet")
    cluster.api.kubectl("label", "node", "edge-7", "node-role.kubernetes.io/edge-")
    relabel(workstation.tarball, "9.0.0")
    publish_agent(workstation, "9.0.0")
    create, watch = upgrade.replace(VERSION, "9.0.0").splitlines()
    workstation.type(create)
    wait_until(lambda: "beehive/cordon" in node()["metadata"]["annotations"], "the job holds the node", 120)
    assert not node()["spec"].get("unschedulable"), "a cordon is written together with that annotation"
    record_property("transcript", workstation.type(watch))
    entry = cluster.entries("agents")["edge-7"]
    assert (entry["phase"], entry["historicVersion"], entry["currentVersion"]) == (
        "Successful",
        f"v{VERSION}",
        "v9.0.0",
    )
    assert "ignored probes" not in entry.get("reason", "")
    assert json.loads(edge.type("beehive edge status -o json"))["agent"] == "9.0.0"
    wait_until(lambda: versions(cluster).get("beehive") == "v9.0.0", "the inventory follows", 120, pause=1)
    cluster.api.kubectl("label", "node", "edge-7", "node-role.kubernetes.io/edge=")
    wait_until(lambda: len(pods_of(cluster, "agent")) == 3, "the installer's Pod is back", 120, pause=1)
    workstation.type("kubectl -n kubeedge rollout status daemonset/beehive-agent --timeout=300s")
    assert versions(cluster)["beehive"] == "v9.0.0", "only a job changes the version of this agent"

    relabel(workstation.tarball, "9.1.0", unable_to_connect)
    publish_agent(workstation, "9.1.0")
    with with_settings(edge, ["probing: {timeout: 20s}", "targets: {beehive: {soak: 3s}}"]):
        cluster.create_job("bad", target="beehive", version="v9.1.0", image=AGENT_IMAGE, nodeNames=["edge-7"])
        cluster.wait_for_job("bad", "Failure")
    entry = cluster.entries("bad")["edge-7"]
    assert (entry["reasonCode"], entry["currentVersion"]) == ("RolledBack", "v9.0.0"), entry
    assert "did not pass probe cloud" in entry["reason"]
    assert json.loads(edge.type("beehive edge status -o json"))["agent"] == "9.0.0"
    assert (edge.main_pid("kubelet"), edge.containers()) == (kubelet, containers)


@pytest.mark.exhaustive
def test_administrator_rolls_back_on_the_host(cluster, containers, record_property):
    cluster.create_job("second", target="kubelet", version=f"v{NEW}", image=IMAGE, nodeNames=["edge-7"])
    cluster.wait_for_job("second", "Completed")
    record_property("transcript", cluster.nodes["edge-7"].type("beehive keadm rollback edge --target kubelet"))
    assert_back_at_old_version(cluster, containers)


@contextlib.contextmanager
def faulty_rollout(cluster, workstation, containers, record_property, name, **spec):
    """Start a job with the faulty release and no tolerance, and afterwards check that it stopped at the first node."""
    others = {node: cluster.nodes[node].main_pid("kubelet") for node in EDGES[1:]}
    nodes = EDGES[:2]  # For edge-9 it is a patch release, so it could start while the others wait for the skew check.
    cluster.create_job(
        name, target="kubelet", version=FAULTY, image=IMAGE, nodeNames=nodes, failureTolerate="0", **spec
    )
    yield
    cluster.wait_for_job(name, "Failure")
    record_property("transcript", workstation.type(f"beehive job describe {name}"))
    outcomes = [(entry["phase"], entry["reasonCode"]) for entry in cluster.entries(name).values()]
    assert outcomes == [("Failure", "RolledBack"), ("Skipped", "BudgetExceeded")]
    assert_back_at_old_version(cluster, containers)
    assert {node: cluster.nodes[node].main_pid("kubelet") for node in EDGES[1:]} == others


@pytest.mark.exhaustive
def test_host_rolls_back_a_kubelet_that_never_serves(cluster, workstation, containers, record_property):
    with (
        with_settings(cluster.nodes["edge-7"], ["probing: {timeout: 30s}", "targets: {kubelet: {soak: 3s}}"]),
        faulty_rollout(cluster, workstation, containers, record_property, "idle"),
    ):
        pass
    assert "did not pass probe healthz" in cluster.entries("idle")["edge-7"]["reason"]


def test_cloud_rolls_it_back_if_the_host_has_no_probes(cluster, workstation, containers, record_property):
    verify = {"timeoutSeconds": 15}
    with (
        with_settings(cluster.nodes["edge-7"], ["targets: {kubelet: {soak: 3s, probes: []}}"]),
        faulty_rollout(cluster, workstation, containers, record_property, "unprobed", verify=verify),
    ):
        pass
    reason = cluster.entries("unprobed")["edge-7"]["reason"]
    assert "Node" in reason
    assert "healthz" not in reason


@pytest.mark.exhaustive
def test_host_rolls_it_back_while_the_cloud_is_down(cluster, workstation, containers, record_property):
    edge, scale = cluster.nodes["edge-7"], ("-n", "kubeedge", "scale", "deploy/beehive")
    with faulty_rollout(cluster, workstation, containers, record_property, "alone"):
        wait_until(lambda: FAULTY in edge.type("kubelet --version"), "the faulty kubelet is installed", 120)
        cluster.api.kubectl(*scale, "--replicas=0")
        wait_until(lambda: not pods_of(cluster, "cloud"), "the cloud is down", 120, pause=1)
        assert cluster.entries("alone")["edge-7"]["phase"] == "InProgress"
        wait_until(lambda: OLD in edge.type("kubelet --version"), "the host rolls back", 300, pause=1)
        cluster.wait_for_node("edge-7", OLD)
        cluster.api.kubectl(*scale, "--replicas=2")


@pytest.mark.exhaustive
def test_host_that_reaches_only_the_hub_upgrades_from_a_signed_delta(cluster, workstation, containers, record_property):
    edge = cluster.nodes["edge-9"]
    key, whole = deliver(cluster, workstation, PATCHED, NEW, unsigned=FAULTY)
    edge.write("/etc/beehive/cosign.pub", key.read_text())
    settings = [f"images: {{signatures: {{{IMAGE}: [/etc/beehive/cosign.pub]}}}}", "targets: {kubelet: {soak: 3s}}"]
    job = {"target": "kubelet", "image": IMAGE, "nodeNames": [edge.name], "onOffline": "Wait"}
    pinned = {"registryAPI": {"host": "registry.example", "token": ""}}
    with reaching_only_the_hub(edge), with_settings(edge, settings):
        cluster.create_job("closed", version=f"v{NEW}", imageDigestGatter=pinned, prefetch={}, suspend=True, **job)
        wait_until(lambda: cluster.entries("closed").get(edge.name, {}).get("prefetch"), "the prefetch", 300, pause=1)
        entry, counted = cluster.entries("closed")[edge.name], agent_counters(edge)
        assert (entry["phase"], entry["prefetch"]) == ("Pending", "Done"), entry.get("reason")
        assert (set(counted), counted["applied"]) == ({"hub", "applied"}, 1)
        assert counted["hub"] < whole / 2
        record_property("bytes", f"{counted['hub']:.0f} of {whole}")

        workstation.type("beehive job resume closed")
        cluster.wait_for_job("closed", "Completed")
        entry = cluster.entries("closed")[edge.name]
        assert (entry["phase"], entry["historicVersion"]) == ("Successful", f"v{PATCHED}"), entry
        cluster.wait_for_node(edge.name, NEW)
        assert agent_counters(edge) == counted, "the upgrade itself downloads nothing"

        cluster.create_job("unsigned", version=FAULTY, **job)
        cluster.wait_for_job("unsigned", "Failure")
        assert "cannot supply a signed" in cluster.entries("unsigned")[edge.name]["reason"]
        assert NEW in edge.type("kubelet --version")
    edge.type("beehive keadm rollback edge --target kubelet")
    cluster.wait_for_node(edge.name, PATCHED)


@pytest.mark.exhaustive
def test_hub_in_its_pod_downloads_from_a_registry_with_a_private_ca(cluster, workstation, containers):
    """The registry needs no login, so this shows only that the hub can read the pull Secret."""
    edge, own, whole = cluster.nodes["edge-8"], ("-n", "kubeedge"), build(kubernetes("kubelet", NEW)).stat().st_size
    aliases = {"spec": {"template": {"spec": {"hostAliases": [{"ip": GATEWAY, "hostnames": ["registry.example"]}]}}}}
    cluster.api.kubectl("patch", *own, "deploy", "beehive", "-p", json.dumps(aliases))  # The cluster has no DNS.
    cluster.api.kubectl("create", *own, "secret", "generic", "ca", f"--from-file=ca.crt={cluster.registry.ca_file}")
    login = ("--docker-server=registry.example", "--docker-username=bee", "--docker-password=hive")
    cluster.api.kubectl("create", *own, "secret", "docker-registry", "login", *login)
    values = (
        "mirror.layoutVolume=null,mirror.pullSecret=login,secretMounts.ca=/ca,config.cloudhub.mirror.caFile=/ca/ca.crt"
    )
    workstation.type(f"{blocks('delivery.md', 'The hub as a mirror')[0].rstrip()} --set {values}")
    wait_until(lambda: len(pods_of(cluster, "cloud")) == 2, "the old replicas have ended", 240, pause=1)
    edge.type(f"rm -rf /etc/kubeedge/targets/kubelet/upgrade/v{NEW}")  # An earlier job may have downloaded it.
    with reaching_only_the_hub(edge):
        job = f"--target kubelet --image {IMAGE} --version v{NEW} --nodes {edge.name} --on-offline Wait --skip-drain"
        workstation.type(f"beehive job create ahead {job} --prefetch 1 --suspend --yes")
        wait_until(lambda: cluster.entries("ahead").get(edge.name, {}).get("prefetch"), "the prefetch", 300, pause=1)
        entry = cluster.entries("ahead")[edge.name]
        assert entry["prefetch"] == "Done", entry["reason"]
        assert agent_counters(edge)["hub"] > whole / 5
    cluster.api.kubectl("delete", "nuj", "ahead")


def pods_on(cluster, node, *selection):
    pods = cluster.api.get("pods", "--field-selector", f"spec.nodeName={node}", *selection)["items"]
    return {pod["metadata"]["name"] for pod in pods}


def allow_drains(cluster, workstation, node, *values):
    """Allow drains, and return a function that creates a job which drains the node."""
    chart = "beehive configs/helm/beehive --namespace kubeedge --reset-then-reuse-values --wait"
    workstation.type(f"helm upgrade {chart} --set {','.join(('allowDrain=true', *values))}")
    account = ("--as", "system:serviceaccount:kubeedge:beehive")
    may_evict = ("auth", "can-i", "create", "pods", "--subresource=eviction", "-A", *account)
    wait_until(lambda: cluster.api.succeeds(*may_evict), "the permission applies", 60, pause=1)
    is_minor = not cluster.api.get("node", node)["status"]["nodeInfo"]["kubeletVersion"].startswith("v1.34.")
    drain = {"skipDrain": False} if is_minor else {"drain": {}}  # A new minor version drains by default.
    spec = {"target": "kubelet", "image": IMAGE, "nodeNames": [node], **drain}
    return lambda name, version: cluster.create_job(name, version=version, **spec)


def test_drain_evicts_real_pods_once_their_budget_allows_it(cluster, workstation, containers, record_property):
    create_job = allow_drains(cluster, workstation, "edge-8")
    labels, pinned = {"app": "web"}, {"kubernetes.io/hostname": "edge-8"}
    pod = {"nodeSelector": pinned, "automountServiceAccountToken": False, "containers": [{"name": "c", "image": PAUSE}]}
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    cluster.api.apply({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec})
    cluster.api.kubectl("rollout", "status", "deploy/web", "--timeout=240s")
    (web,) = pods_on(cluster, "edge-8")
    create_job("no-image", "v1.34.8")
    cluster.wait_for_job("no-image", "Failure")
    assert cluster.entries("no-image")["edge-8"]["reasonCode"] == "CheckFailed"
    assert pods_on(cluster, "edge-8") == {web}, "the node is checked before it is drained"
    cluster.api.kubectl("create", "pdb", "keep-web", "--selector=app=web", "--min-available=1")
    create_job("drain", f"v{NEW}")
    blocked = f"Pod default/{web} cannot be evicted: The disruption budget keep-web needs 1 healthy pods"
    wait_until(lambda: blocked in workstation.type("beehive job describe drain"), "the budget is named", 120, pause=1)
    record_property("transcript", workstation.type("beehive job describe drain"))
    planned = workstation.type("beehive job plan --target kubelet --version v1.34.8 --nodes edge-8 --drain || true")
    warning = f"allows no eviction; add a replica, or relax the budget. That concerns default/{web} on edge-8"
    assert f"{warning} (budget keep-web)" in " ".join(planned.split())
    cluster.api.kubectl("delete", "pdb", "keep-web")
    cluster.wait_for_job("drain", "Completed")
    assert cluster.entries("drain")["edge-8"]["phase"] == "Successful"
    assert web not in pods_on(cluster, "edge-8")
    cluster.api.kubectl("delete", "deploy", "web")


@pytest.mark.exhaustive
def test_drain_continues_after_the_leader_has_evicted_itself(cluster, workstation, containers):
    edge, own = cluster.nodes["edge-9"], ("-n", "kubeedge", "-l", "app.kubernetes.io/component=cloud")
    export, containerd = blocks("install.md", "Without a registry")[:2]
    workstation.type(export)
    edge.receive(workstation.clone / "beehive.tar")
    edge.type(containerd)
    cluster.api.kubectl("cordon", "cloud-1", "edge-7", "edge-8")
    create_job = allow_drains(cluster, workstation, "edge-9", "allowEdgeNodes=true")
    wait_until(lambda: not pods_on(cluster, "cloud-1", *own), "both replicas run on edge-9", 240, pause=1)
    cluster.api.kubectl("uncordon", "cloud-1")
    wait_until(lambda: pods_on(cluster, "edge-9", *own[:3], "beehive/role=leader"), "one leads", 120, pause=1)
    create_job("self", f"v{NEW}")
    cluster.wait_for_job("self", "Completed")
    entry = cluster.entries("self")["edge-9"]
    assert entry["phase"] == "Successful", entry
    assert (len(pods_on(cluster, "cloud-1", *own)), pods_on(cluster, "edge-9", *own)) == (2, set())
    cluster.api.kubectl("uncordon", "edge-7", "edge-8")


def test_quickstart_uninstalls(cluster, workstation, containers):
    edge = cluster.nodes["edge-7"]
    workstation.type(*blocks(PAGE, "6. Uninstall"))
    assert not cluster.api.succeeds("get", "crd", "nodeupgradejobs.operations.kubeedge.io")
    for name in EDGES:
        machine = cluster.nodes[name].machine
        assert not list(machine.path("/usr/local/lib").glob("beehive*"))
        assert machine.show("beehive-edge", "LoadState") == {"LoadState": "not-found"}
    assert edge.machine.show("kubelet", "ActiveState") == {"ActiveState": "active"}
    (status,) = cluster.api.get("pod", "workload")["status"]["containerStatuses"]
    assert (status["restartCount"], edge.containers()) == (0, containers)
