"""Runs docs/install/install.md verbatim, on a fresh host and against a cloud on the documented ports."""

import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from beehive_demo.cluster import Cluster
from tests.support.hosts.cloud import ADDRESS, cloud_at
from tests.support.hosts.edge import NEW, OLD
from tests.support.hosts.forge import HostFactory
from tests.support.hosts.shipped import AGENT, Bare, running_keadms
from tests.support.manual.docs import blocks
from tests.support.servers.build import KUBECTL, build
from tests.support.servers.images import installation_package
from tests.support.servers.registry import Registry
from tests.support.servers.shipped import edge_file, tarball
from tests.support.servers.standins import edgecore
from tests.support.tools.waiting import wait_until

# After a source change, the first test runs the build.
pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(900)]
IN_THE_POD = "kubectl -n kubeedge exec deploy/beehive -- beehive "


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    (tmp_path / "cluster").mkdir()
    with cloud_at(tmp_path / "cluster", ADDRESS, "hub.example") as cluster:
        yield cluster


@pytest.fixture
def registry(tmp_path: Path) -> Iterator[Registry]:
    (tmp_path / "registry").mkdir()
    server = Registry.started(tmp_path / "registry")
    yield server
    server.remove()


@pytest.fixture
def host(forge: HostFactory) -> Iterator[Bare]:
    made = Bare(forge.machine(), edgecore(OLD), edge_file())
    with (made.machine.root / "etc/hosts").open("a") as hosts:
        hosts.write(f"{ADDRESS} hub.example\n")
    for port in (10000, 10002):
        made.network.forward(f"{ADDRESS}:{port}")
    made.machine.boot()
    yield made
    made.machine.remove()


def typed(host: Bare, block: str) -> str:
    """Run a block in one shell, asserting that every command succeeds, and return its output."""
    code, output = host.try_script(f"set -e; export HOME=/root; {block}")
    assert code == 0, f"{block}\n{output}\n{host.explain()}"
    return output


def test_documented_installation_works(host: Bare, cluster: Cluster, registry: Registry) -> None:
    make_token, join, leave = blocks("install.md", "Edge hosts")
    assert make_token.startswith(IN_THE_POD)
    here = make_token.replace(IN_THE_POD, f"{sys.executable} -m beehive_cli ")
    here = here.replace("/etc/beehive/cloud.yaml", str(cluster.cloud.config))
    subprocess.run(["/bin/sh", "-euc", here], check=True, cwd=host.machine.path("/root"))
    assert "edge-7 has joined" in typed(host, join)
    assert not host.machine.path("/root/join.token").exists()
    wait_until(host.is_connected, "the agent has its session", 60, seen=host.explain)

    registry.push("kubeedge/installation-package", NEW, installation_package(edgecore(NEW)))
    mirrors = [{"host": registry.address}]
    host.owner_allows({"images": {"mirrors": mirrors, "insecureHosts": [registry.address]}})
    host.machine.run("systemctl", "restart", AGENT)
    wait_until(host.is_connected, "the agent has its session", 60, seen=host.explain)
    cluster.add_node("edge-7", OLD)
    sit_down(host, cluster)
    (first,) = blocks("install.md", "The first job")
    typed(host, "mkdir whole; tar xf beehive-*.tar.gz -C whole --strip-components=2; ln -s beehive whole/kubectl-nuj")
    output = typed(host, f"PATH=/root/whole:$PATH; {first}")
    assert f"Would upgrade 1 of 1 node selected to {NEW}" in output
    assert re.search(r"^Job first is Completed after (\d+[ms])+: 1 upgraded\.$", output, re.MULTILINE)
    assert host.running() == NEW

    wait_until(lambda: not running_keadms(host), "the tool has ended, too", 60, seen=host.explain)
    typed(host, leave)
    assert not host.machine.path("/usr/local/bin/beehive").exists()
    assert host.machine.path("/etc/beehive/pki/node.pem").exists()
    assert OLD in {path.name for path in host.layout.backups.iterdir()}
    assert host.running() == NEW


def sit_down(host: Bare, cluster: Cluster) -> None:
    """Put kubectl, the administrator's kubeconfig and the tarball with the job commands on the host."""
    shutil.copy(tarball(), host.machine.path("/root"))
    shutil.copy(build(KUBECTL), host.machine.path("/usr/local/bin/kubectl"))
    host.network.forward(cluster.url.removeprefix("https://"))
    home = host.machine.path("/root/.kube")
    home.mkdir()
    shutil.copy(cluster.ca, home / "ca.crt")
    config = (cluster.directory / "kubeconfig").read_text().replace(str(cluster.ca), "/root/.kube/ca.crt")
    (home / "config").write_text(config)
