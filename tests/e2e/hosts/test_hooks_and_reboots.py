"""Hooks and reboots on booted systemd hosts. The exhaustive tests use the shipped agent and a real cloud."""

import json
import platform
import subprocess
import sys

import pytest

from beehive.api.objects.kinds import REBOOTS
from tests.support.hosts.cloud import ADDRESS, cloud_at
from tests.support.hosts.edge import NEW, OLD, final_report
from tests.support.hosts.packages import IMAGES, PROGRAM, REPOSITORY, DebHost
from tests.support.hosts.shipped import AGENT, Bare
from tests.support.manual.guides import titled, type_guide
from tests.support.servers.shipped import edge_file
from tests.support.servers.standins import Variant, edgecore, standin
from tests.support.tools.waiting import wait_until

NOTE = 'echo "$UPGRADE_HOOK $(cat /proc/1/root/proc/sys/kernel/random/boot_id)" >> /root/ran'
PARK = "test -e /root/idle || { echo the shift ends at six; exit 75; }"


def hooks(before=":"):
    scripts = {"beforeStop": f"{before}; {NOTE}", "afterInstall": NOTE, "afterStart": NOTE, "afterRollback": NOTE}
    return {point: [{"run": ["sh", "-c", script]}] for point, script in scripts.items()}


def with_settings(**target):
    def prepare(host):
        place = host.machine.path("/etc/beehive/edge.yaml")
        settings = json.loads(place.read_text())
        settings["upgrader"]["target"] |= target
        place.write_text(json.dumps(settings))

    return prepare


def ran(host):
    """Return each hook that ran, with the number of the boot in which it did."""
    lines = [line.split() for line in host.machine.path("/root/ran").read_text().splitlines()]
    boots = list(dict.fromkeys(boot for _, boot in lines))
    return [(point, boots.index(boot)) for point, boot in lines]


def reboot_once(host):
    host.machine.until_it_reboots()
    host.machine.power_on()


def test_failed_version_is_rolled_back_with_one_more_reboot(forge):
    prepare = with_settings(hooks=hooks(), reboot="Always")
    host = forge.edge(standin(NEW, Variant.CRASHING), agent=True, prepare=prepare)
    try:
        host.machine.power_on()
        reboot_once(host)
        reboot_once(host)
        wait_until(host.machine.has_booted, "the third boot", 120, seen=host.explain)
        report = final_report(host)
        assert (report.code, host.running()) == ("RolledBack", OLD), host.explain()
        assert report.reason.endswith("the host was rebooted twice")
        assert ran(host) == [("beforeStop", 0), ("afterInstall", 0), ("afterRollback", 1)]
    finally:
        host.machine.remove()


def test_hook_defers_a_manual_upgrade_and_then_allows_it(edge):
    host = edge(standin(NEW), prepare=with_settings(hooks=hooks(PARK)))
    upgrade = ("keadm", "upgrade", "edge", "--toVersion", NEW, "--force")
    planned = host.machine.run(*upgrade, "--dry-run")
    assert [line.split()[2] for line in planned.splitlines() if " hook" in line] == list(hooks())
    done = host.machine.try_run(*upgrade)
    assert (done.returncode, done.stderr.endswith(": the shift ends at six\n")) == (1, True), done
    assert host.starts() == [OLD]
    host.machine.path("/root/idle").touch()
    host.machine.run(*upgrade)
    assert (host.running(), ran(host)) == (NEW, [("beforeStop", 0), ("afterInstall", 0), ("afterStart", 0)])


@pytest.fixture
def cluster(tmp_path):
    with cloud_at(tmp_path, ADDRESS, ADDRESS) as cluster:
        yield cluster


def beehive(*arguments):
    done = subprocess.run(
        [sys.executable, "-m", "beehive_cli", *arguments], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done
    return done.stdout


@pytest.fixture
def joined(forge, cluster):
    hosts = []

    def join(name, settings):
        host = Bare(forge.machine(), edgecore(OLD), edge_file())
        hosts.append(host)
        for port in (10000, 10002):
            host.network.forward(f"{ADDRESS}:{port}")
        host.machine.boot()
        cluster.add_node(name, OLD)
        host.machine.path("/root/token").write_text(beehive("token", "create", "--config", str(cluster.cloud.config)))
        install = f"./beehive-edge-* edge install --cloud https://{ADDRESS}:10002 --token-file token --node {name}"
        code, output = host.try_script(f"chmod +x beehive-edge-* && {install}")
        assert code == 0, output
        host.owner_allows(settings)
        host.machine.run("systemctl", "restart", AGENT)
        wait_until(host.is_connected, "the agent has its session", 120, seen=host.explain)
        return host

    yield join
    for host in hosts:
        host.machine.remove()


@pytest.mark.exhaustive
@pytest.mark.timeout(1800)  # After a source change, the test runs the build.
def test_nodes_reboot_one_at_a_time_and_one_that_does_not_return_stops_the_rest(cluster, joined):
    allowed = {"allowReboot": True}
    first = joined("edge-1", allowed | {"target": {"hooks": hooks(PARK)}})
    second = joined("edge-2", allowed | {"rebootTimeout": "20s"})
    third = joined("edge-3", allowed)
    boot = third.machine.run("cat", "/proc/sys/kernel/random/boot_id")
    kubeconfig = ("--kubeconfig", str(cluster.directory / "kubeconfig"))

    def entry(job, name):
        status = cluster.job(job, REBOOTS).status
        return next((one for one in status.node_status or () if one.node_name == name), None) if status else None

    def until(job, name, phase, code=""):
        def is_there():
            return (found := entry(job, name)) and (found.phase, found.reason_code or "") == (phase, code)

        wait_until(is_there, f"{name} is {phase} {code}", 240, seen=lambda: str(cluster.job(job, REBOOTS).status))
        return entry(job, name)

    beehive("node", "reboot", "--name", "needless", "--nodes", "edge-1", "--if-required", "--yes", *kubeconfig)
    assert not until("needless", "edge-1", "Skipped", "RebootNotRequired").action_flow, "it was asked, and not started"
    first.machine.run("touch", "/run/reboot-required")
    beehive("node", "reboot", "--name", "parked", "--nodes", "edge-1", "--if-required", "--yes", *kubeconfig)
    assert "the shift ends at six" in until("parked", "edge-1", "Pending", "Deferred").reason
    wait_until(lambda: not cluster.node("edge-1").get("spec", {}).get("unschedulable"), "it gives up its cordon", 40)
    first.machine.path("/root/idle").touch()
    first.machine.until_it_reboots(240)
    first.machine.boot()
    until("parked", "edge-1", "Successful")
    assert ran(first) == [("beforeStop", 0), ("afterStart", 1)]

    nodes = ("--nodes", "edge-1,edge-2,edge-3", "--tolerate", "0", "--timeout", "60s")
    beehive("node", "reboot", "--name", "kernel", *nodes, "--yes", *kubeconfig)
    first.machine.until_it_reboots(240)
    assert [entry("kernel", name).phase for name in ("edge-2", "edge-3")] == ["Pending"] * 2
    first.machine.boot()
    until("kernel", "edge-1", "Successful")
    second.machine.until_it_reboots(240)
    wait_until(lambda: cluster.job("kernel", REBOOTS).status.phase == "Failure", "the job fails", 240)
    assert "edge-2" in beehive("job", "describe", "nrj/kernel", *kubeconfig)
    assert platform.release() in beehive("node", "describe", "edge-3", *kubeconfig)
    assert entry("kernel", "edge-2").phase in ("Failure", "Unknown")
    assert third.machine.run("cat", "/proc/sys/kernel/random/boot_id") == boot


@pytest.mark.exhaustive
@pytest.mark.timeout(1800)
def test_policy_of_the_guide_reboots_a_host_that_asks_for_it(cluster, joined, tmp_path):
    host = joined("edge-1", {"allowReboot": True})
    kubeconfig = cluster.directory / "kubeconfig"
    (tmp_path / "reboots.yaml").write_text(titled("reboots.md", "reboots.yaml"))
    type_guide("reboots.md", tmp_path, kubeconfig)

    def status():
        listed = beehive("reboot-policy", "list", "-o", "json", "--kubeconfig", str(kubeconfig))
        return json.loads(listed)["items"][0]["status"]

    host.machine.run("touch", "/run/reboot-needed")
    host.machine.until_it_reboots(400)
    host.machine.boot()
    wait_until(lambda: status()["phase"] == "Idle", "the policy is idle", 240, seen=lambda: str(status()))
    assert [(record["name"], record["job"], record["state"]) for record in status()["hosts"]] == [
        ("edge-1", 1, "Settled")
    ]


@pytest.mark.exhaustive
@pytest.mark.timeout(1800)
def test_job_parks_the_host_installs_packages_from_a_built_image_and_reboots(cluster, joined):
    image = "registry.example/broker"
    broker = {"executable": PROGRAM, "install": "package", "allow": [image], "reboot": "Always", "hooks": hooks(PARK)}
    host = joined("edge-1", {"soak": "1s", "images": {"layout": IMAGES}, "targets": {"broker": broker}})
    packages = DebHost.on(host)
    packages.publish(OLD)
    packages.index()
    packages.install("broker", OLD)
    packages.publish(NEW)
    files = [str(file) for version in (OLD, NEW) for file in packages.files(version)]
    release = ("--image", image, "--target", "broker", "--version", NEW)
    beehive("image", "build", *release, "--arch", "amd64", "--layout", str(host.machine.path(IMAGES)), *files)
    packages.shell(f"rm {REPOSITORY}/*")
    wait_until(lambda: "broker" in str(cluster.node("edge-1")["metadata"]), "the inventory has the target", 60)

    kubeconfig = ("--kubeconfig", str(cluster.directory / "kubeconfig"))
    beehive("job", "create", "broker", *release, "--nodes", "edge-1", "--yes", *kubeconfig)

    def described():
        return beehive("job", "describe", "broker", *kubeconfig)

    wait_until(lambda: "the shift ends at six" in described(), "the hook defers the job", 120, seen=described)
    assert packages.state() == {OLD}
    host.machine.path("/root/idle").touch()
    host.machine.until_it_reboots(240)
    host.machine.boot()
    wait_until(lambda: cluster.job("broker").status.phase == "Completed", "the job completes", 240, seen=described)
    assert cluster.job("broker").status.successful == 1
    assert (packages.state(), ran(host)) == ({NEW}, [("beforeStop", 0), ("afterInstall", 0), ("afterStart", 1)])
