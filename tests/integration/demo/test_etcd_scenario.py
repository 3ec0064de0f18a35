"""`beehive demo --scenario etcd`, with real members."""

import json
import shlex
import signal
import subprocess

import httpx
import pytest

from beehive_demo.children import COMMAND
from beehive_demo.cloud import Cloud, reserved_port
from beehive_demo.cluster import running
from tests.support.servers.build import ETCD, PACKAGED_ETCD, build
from tests.support.tools.waiting import wait_until

DEMO = (*COMMAND, "demo", "--scenario", "etcd")
pytestmark = pytest.mark.timeout(900)


def options(directory, etcd):
    path = f"{build(etcd).parent}:/usr/bin:/bin"
    return {"env": {"PATH": path, "HOME": str(directory), "TMPDIR": str(directory), "LANG": "C.UTF-8"}, "text": True}


@pytest.mark.exhaustive
def test_node_passes_through_all_states_and_the_upgrade_waits(tmp_path):
    done = subprocess.run((*DEMO, "--json"), capture_output=True, check=False, **options(tmp_path, PACKAGED_ETCD))
    assert done.returncode == 0, done.stderr
    summary = json.loads(done.stdout)
    assert summary["etcdIsVoter"] == [
        "NotAMember",
        "MemberIsLearner",
        "MemberNotLearner",
        "Unhealthy",
        "MemberNotLearner",
    ]
    assert all("unresponsive: server-3" in summary["waited"][name] for name in ("server-1", "server-2"))
    assert [one["running"] for one in summary["nodes"].values()] == ["v1.23.0"] * 3
    assert list(tmp_path.glob("beehive-demo-*")) == []


@pytest.mark.exhaustive
def test_cluster_starts_although_its_leader_already_misses_etcd(tmp_path, monkeypatch):
    start = Cloud.start

    def start_slowly(cloud):
        start(cloud)
        wait_until(lambda: "etcdmanager waits for etcd" in cloud.readyz(), "The first probe", 120, cloud.process)

    monkeypatch.setattr(Cloud, "start", start_slowly)
    with running(tmp_path, etcdmanager={"endpoints": [f"http://127.0.0.1:{reserved_port(monkeypatch)}"]}) as cluster:
        assert cluster.cloud.join_token()


@pytest.mark.exhaustive
def test_page_and_suggested_command_work_until_the_demo_is_stopped(tmp_path):
    with subprocess.Popen((*DEMO, "--ui", "--keep"), stdout=subprocess.PIPE, **options(tmp_path, ETCD)) as demo:
        try:
            url = next(line for line in demo.stdout if line.startswith(" Open ")).split()[1]
            command = next(line for line in demo.stdout if "etcd status --kubeconfig" in line)
            assert httpx.get(url, trust_env=False, timeout=60).is_success
            assert "3 voters" in subprocess.check_output(shlex.split(command), **options(tmp_path, ETCD))
        finally:
            demo.send_signal(signal.SIGINT)
        assert demo.wait(120) == 0


@pytest.mark.parametrize("version", [None, "3.3.25"])
def test_command_says_how_to_get_etcd(tmp_path, version):
    if version:
        (tmp_path / "etcd").write_text(f"#!/bin/sh\necho etcd Version: {version}\n")
        (tmp_path / "etcd").chmod(0o755)
    done = subprocess.run(DEMO, capture_output=True, text=True, check=False, env={"PATH": str(tmp_path)})
    assert (done.returncode, "apt-get install etcd-server" in done.stderr) == (1, True)
