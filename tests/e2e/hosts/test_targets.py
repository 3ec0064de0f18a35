"""A detected preset and a target without one, on a systemd host that is laid out like a K3s agent."""

import shutil

import pytest

from tests.support.hosts.shipped import AGENT, TREE, Bare
from tests.support.servers.images import OciLayout
from tests.support.servers.shipped import tarball
from tests.support.servers.standins import Variant, standin

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(900)]  # After a source change, the test runs the build.
OLD, NEW = "v1.30.3+k3s1", "v1.30.4+k3s1"
ENVIRONMENT, IMAGES = "/etc/systemd/system/k3s-agent.service.env", "/var/lib/beehive/images"
UNITS = {
    "k3s-agent": f"Type=notify\nEnvironmentFile=-{ENVIRONMENT}\nKillMode=process\nTimeoutStartSec=0\nRestart=always\n"
    "ExecStart=/opt/bin/k3s \\\n    agent \\\n\t'--data-dir' \\\n\t'/srv/k3s' \\\n\t'--state=/srv/k3s'",
    "broker": "ExecStart=/opt/bin/broker --state=/var/lib/broker",
}


@pytest.fixture
def host(forge):
    made = Bare(forge.machine(), None, tarball())
    path = made.machine.path
    path("/opt/bin").mkdir()
    shutil.copy(standin(OLD, Variant.UNPACKING), path("/opt/bin/k3s"))
    shutil.copy(standin("v1.22.0"), path("/opt/bin/broker"))
    path(ENVIRONMENT).write_text("K3S_TOKEN=old\n")
    for name, service in UNITS.items():
        text = f"[Service]\n{service}\n[Install]\nWantedBy=multi-user.target\n"
        path(f"/etc/systemd/system/{name}.service").write_text(text)
        made.enable(f"{name}.service")
    made.machine.boot()
    yield made
    made.machine.remove()


def shell(host, script):
    code, output = host.try_script(script)
    assert code == 0, output
    return output


def test_detected_and_own_targets_are_upgraded_and_recovered_in_order(host):
    output = shell(host, f"mkdir {TREE} && tar xf beehive-*.tar.gz -C {TREE} --strip-components=1 && {TREE}/install.sh")
    rows = [line.split() for line in output.splitlines() if ".service " in line]
    assert [row[0] for row in rows] == ["beehive", "k3s-agent"]
    assert rows[1][1:] == [OLD, "k3s-agent.service", "docker.io/rancher/k3s-upgrade"]

    images = OciLayout(host.machine.path(IMAGES))
    images.add(NEW.replace("+", "-"), [{"/opt/k3s": standin(NEW, Variant.UNPACKING)}])
    images.add("v1.23.0", [{"/opt/bin/broker": standin("v1.23.0")}])
    broker = {"executable": "/opt/bin/broker", "allow": ["registry.example/broker"]}
    # The stand-in has no kubelet, so its default probe would only be waited for and then ignored.
    targets = {"broker": broker, "k3s-agent": {"probes": []}}
    host.owner_allows({"soak": "1s", "images": {"registry": False, "layout": IMAGES}, "targets": targets})
    shell(host, f"systemctl restart {AGENT} && beehive keadm upgrade edge --target k3s-agent --toVersion {NEW} --force")
    pid = host.machine.show("k3s-agent.service", "MainPID")["MainPID"]
    assert host.machine.run("readlink", f"/proc/{pid}/exe") == f"/srv/k3s/data/{NEW}/bin/k3s\n"

    shell(host, "beehive keadm upgrade edge --target broker --toVersion v1.23.0 --force")
    before = host.machine.show("beehive-recover.service", "Before")["Before"].split()
    assert {"broker.service", "k3s-agent.service"} <= set(before)

    host.machine.path(ENVIRONMENT).write_text("K3S_TOKEN=new\n")
    shell(host, "beehive keadm rollback edge --target k3s-agent")
    assert host.machine.path(ENVIRONMENT).read_text() == "K3S_TOKEN=new\n", "a later edit by hand is kept"
    status = shell(host, "beehive edge status")
    assert f"{OLD}, k3s-agent.service active" in status
    assert "v1.23.0, broker.service active" in status
    assert "edgecore" not in status

    shell(host, "/usr/local/lib/beehive/uninstall.sh")
    assert not list(host.machine.path("/etc/systemd/system").glob("beehive*"))
