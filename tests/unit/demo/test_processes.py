"""The demo stops the processes that it started, and no others."""

import subprocess

import pytest

from beehive.errors import RuntimeFailedError
from beehive_demo import cluster
from beehive_demo.children import wait_until
from beehive_demo.cloud import Cloud
from beehive_demo.hosts import Host, program
from modules.upgrader.host.process_supervisor import start_ticks


@pytest.mark.parametrize("stop", [Host.end, Host.cut_power])
def test_host_kills_only_its_own_processes(tmp_path, stop):
    cloud = Cloud(tmp_path / "cloud", {})
    host, neighbour = (Host(name, tmp_path / name, cloud, {}) for name in ("edge-1", "edge-10"))
    with subprocess.Popen(("tail", "-F", host.directory / "agent.log"), stderr=subprocess.DEVNULL) as reader:
        try:
            for one in (host, neighbour):
                one.install(program("v1.0.0", 1), 1)
                one.start_program()
            wait_until(lambda: len(host.processes()) >= 3, 30, "The start of the supervisor, program and its child")
            own = host.processes()
            stop(host)
            assert not any(map(start_ticks, own))
            assert reader.poll() is None
            assert neighbour.runs()
        finally:
            reader.kill()
            host.end()
            neighbour.end()


def test_api_server_is_stopped_if_it_does_not_start_in_time(tmp_path, monkeypatch):
    started = []

    def times_out(_condition, _seconds, what, child):
        started.append(child)
        raise RuntimeFailedError(what)

    monkeypatch.setattr(cluster, "wait_until", times_out)
    with pytest.raises(RuntimeFailedError):
        cluster.Cluster(tmp_path)
    (server,) = started
    leaked = server.runs()
    server.end()
    assert not leaked
