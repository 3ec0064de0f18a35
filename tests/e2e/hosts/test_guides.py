"""The guides for your own service and for K3s, typed with the single file on booted hosts.

The programs are stand-ins, and a local registry mirrors the guides' registries. `--rewrite` updates the guides' output.
"""

import contextlib
import json
import shutil
import subprocess

import pytest

from beehive_demo.children import COMMAND
from tests.support.hosts.cloud import ADDRESS, await_target, cloud_at, register
from tests.support.hosts.database import make_database
from tests.support.hosts.shipped import AGENT, Bare
from tests.support.manual.guides import fenced, type_guide
from tests.support.servers.registry import Registry
from tests.support.servers.shipped import edge_file
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(900)]
OLD, NEW, DATA = "v1.30.3+k3s1", "v1.30.4+k3s1", "/var/lib/rancher/k3s"


@pytest.fixture
def cluster(tmp_path_factory):
    with cloud_at(tmp_path_factory.mktemp("cluster"), ADDRESS, ADDRESS) as made:
        yield made


@pytest.fixture
def registry(tmp_path_factory):
    server = Registry.started(tmp_path_factory.mktemp("registry"))
    yield server
    server.remove()


@pytest.fixture
def add_host(forge, cluster, registry):
    """Return a function that boots a host with one service, installs the agent and registers the Node."""

    def add(name, unit, command, files, **settings):
        host = Bare(forge.machine(), None, edge_file())
        hosts.callback(host.machine.remove)
        service = f"[Service]\nType=notify\nExecStart={command}\n[Install]\nWantedBy=multi-user.target\n"
        own = {f"/etc/systemd/system/{unit}.service": service, "/root/join.token": cluster.cloud.join_token()}
        for path, content in (files | own).items():
            put(host.machine.path(path), content)
        host.enable(f"{unit}.service")
        for port in (10000, 10002):
            host.network.forward(f"{ADDRESS}:{port}")
        host.machine.boot()
        register(cluster, name, OLD)
        join = f"--cloud https://{ADDRESS}:10002 --token-file join.token --node {name}"
        host.type(f"./beehive-edge-* edge install {join}")
        images = {"mirrors": [{"host": registry.address}], "insecureHosts": [registry.address], "registry": False}
        host.owner_allows({"images": images, **settings})
        return host

    with contextlib.ExitStack() as hosts:
        yield add


def put(path, content):
    path.parent.mkdir(parents=True, exist_ok=True)
    if isinstance(content, str):
        path.write_text(content)
    else:
        shutil.copy(content, path)


def running_version(host, unit):
    return host.type(f"/proc/$(systemctl show --value -p MainPID {unit})/exe --version").split()[-1]


def test_own_service(add_host, cluster, registry, tmp_path, pytestconfig):
    files = {
        "/usr/local/bin/broker": standin("v1.0.0", Variant.LISTENING),
        "/etc/broker.conf": "",
        "/var/lib/broker/listen": "127.0.0.1:1883",
    }
    host = add_host("edge-7", "broker", "/usr/local/bin/broker --state=/var/lib/broker", files)
    put(tmp_path / "release/broker", standin("v1.1.0", Variant.LISTENING))
    put(tmp_path / "broken/broker", standin("v1.2.0", Variant.CRASHING))
    command, _, shown = fenced("own-service.md", "shell-session").removeprefix("# ").partition("\n")
    assert host.type(f"yes | {command} 2>&1") == shown
    await_target(cluster, "edge-7", "broker")
    kubeconfig, rewrite = cluster.directory / "kubeconfig", pytestconfig.getoption("--rewrite")
    type_guide("own-service.md", tmp_path, kubeconfig, rewrite=rewrite, push_to=registry.address)
    assert running_version(host, "broker") == "v1.1.0"
    assert "panic: runtime error" in " ".join(cluster.job("bad").status.logs[0].lines)


def test_own_service_that_fails_in_a_soak(add_host, cluster, registry):
    """The probe needs more than the agent's sandbox allows, and systemd restarts the service before the agent looks."""
    files = {
        "/opt/broker": standin("v1.0.0"),
        "/root/probe": "touch /etc/probed && test ! -e /root/broken",
        "/etc/systemd/system/broker.service.d/again.conf": "[Service]\nRestart=always\n",
    }
    host = add_host("edge-7", "broker", "/opt/broker --state=/var/lib/broker", files, soak="1s")
    registry.push("broker", "v1.1.0", [{"/opt/broker": standin("v1.1.0")}])
    broker = {"executable": "/opt/broker", "allow": ["registry.example/broker"], "probes": [{"command": ["/root/ok"]}]}
    put(host.machine.path("/etc/beehive/edge.yaml.d/a.yml"), json.dumps({"upgrader": {"targets": {"broker": broker}}}))
    host.type(f"systemctl restart {AGENT}")
    await_target(cluster, "edge-7", "broker")

    def beehive(words, *more):
        command = (*COMMAND, *words.split(), *more, "--kubeconfig", cluster.directory / "kubeconfig")
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout

    def shows(text, words="rollout describe north"):
        wait_until(
            lambda: text in beehive(words), text, 180, seen=lambda: beehive(words) + host.machine.journal("-u", AGENT)
        )

    release = "--target broker --version v1.1.0 --image registry.example/broker"
    beehive(f"rollout create north {release} --selector !other --yes --stage", "all soak=1h")
    shows("CheckFailed: probe ok cannot be run")
    host.type("(echo '#!/bin/sh'; cat /root/probe) > /root/ok; chmod +x /root/ok")
    for fault, named in (
        ("touch /root/broken", "broker fails probe ok: exited with code 1"),
        ("systemctl kill --signal=SIGKILL broker", "broker was killed by SIGKILL"),
    ):
        beehive("rollout retry north --yes")
        shows("Soaking until")
        host.type(fault)
        shows(named)
        host.type("rm -f /root/broken")
        shows("broker=v1.1.0(Recovered)", "node list")


def test_k3s(add_host, cluster, registry, tmp_path, pytestconfig):
    registry.push("rancher/k3s-upgrade", NEW.replace("+", "-"), [{"/opt/k3s": standin(NEW, Variant.UNPACKING)}])
    files, hosts = {"/usr/local/bin/k3s": standin(OLD, Variant.UNPACKING)}, {}
    for role, unit in (("server", "k3s"), ("agent", "k3s-agent")):
        command = f"/usr/local/bin/k3s {role} --state={DATA}"
        hosts[unit] = add_host(f"{role}-1", unit, command, files, targets={unit: {"probes": []}})
        hosts[unit].type(f"systemctl restart {AGENT}")
        wait_until(hosts[unit].is_connected, "the agent has its session", 60, seen=hosts[unit].explain)
        await_target(cluster, f"{role}-1", unit)
    cluster.label("server-1", {"node-role.kubernetes.io/control-plane": "true"})
    make_database(hosts["k3s"].machine.path(f"{DATA}/server/db/state.db"))
    type_guide("k3s.md", tmp_path, cluster.directory / "kubeconfig", rewrite=pytestconfig.getoption("--rewrite"))
    assert [running_version(host, unit) for unit, host in hosts.items()] == [NEW, NEW]
    assert hosts["k3s"].machine.path(f"{DATA}/server/db/snapshots/pre-upgrade-state.db").exists()
    assert "pre-upgrade-state.db" in cluster.job("servers").status.node_status[0].action_flow[-1].reason
