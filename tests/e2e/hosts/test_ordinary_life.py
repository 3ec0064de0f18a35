"""Compares the restarts, shutdowns and power cuts of the simulated year with those of a booted systemd host."""

import json

import pytest

from beehive.api.nodes.inventory import INVENTORY, parsed
from tests.support.hosts.cloud import ADDRESS, await_target, cloud_at, register
from tests.support.hosts.edge import PYTHON
from tests.support.servers.standins import standin
from tests.support.servers.toxiproxy import toxiproxy
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.ordinary_life import CASES

LINK_PORT = 10001
FIRST_START_FAILS = """[Service]
ExecStartPre=/bin/sh -c 'test -e /run/tried || { touch /run/tried; exit 1; }'
RestartSec=1
"""


@pytest.mark.timeout(600)
def test_agent_reads_real_restarts_as_it_reads_the_simulated_ones(forge):
    machine = forge.edge(standin("v1.23.0")).machine
    machine.boot()
    try:
        results = json.loads(machine.run(PYTHON, "-m", "tests.support.hosts.inside.ordinary_life", timeout=300))
    finally:
        machine.remove()
    for name, case in CASES.items():
        result = results[name]
        assert (tuple(result["causes"]), result["state"]) == (case.causes, case.state), name
        assert tuple(result["interruptions"]) == case.interruptions, name
        assert (bool(result["failure"]), result["failure"].startswith(case.failure)) == (bool(case.failure), True), name


def prepare(host):
    path = host.machine.path
    path("/etc/systemd/system/edgecore.service.d").mkdir()
    settings = json.loads(path("/etc/beehive/edge.yaml").read_text())
    settings["upgrader"]["probing"] = {"timeout": "10s"}
    settings["edgehub"] = {"servers": [f"{ADDRESS}:{LINK_PORT}"]}
    path("/etc/beehive/edge.yaml").write_text(json.dumps(settings))


@pytest.mark.exhaustive
@pytest.mark.timeout(900)
def test_cloud_learns_of_a_shutdown_and_of_repeated_power_cuts(forge, tmp_path):
    """The agent runs in its packaged unit, and the Node is that of a real cloud."""
    host = forge.edge(standin("v1.23.0"), prepare=prepare)
    machine = host.machine

    def health():
        return parsed(cluster.node("edge-7")["metadata"]["annotations"][INVENTORY]).target(None).health

    def wait_for_session(number):
        def has_begun():
            return machine.run("journalctl", "--unit=beehive-edge").count("connected to wss://") >= number

        wait_until(has_begun, f"session {number}", 120, seen=host.explain)

    def counted():
        text = machine.run("find", "/var/lib", "/etc/kubeedge", "-name", "boot.json", "-exec", "cat", "{}", ";")
        return json.loads(text)["targets"]["edgecore"]["since"]

    def wait_for(state):
        wait_until(
            lambda: health().host == state, f"the host is {state}", 120, seen=lambda: f"{health()}\n{host.explain()}"
        )

    with cloud_at(tmp_path, ADDRESS, ADDRESS) as cluster, toxiproxy(tmp_path) as proxies:
        link = {"name": "link", "listen": f"{ADDRESS}:{LINK_PORT}", "upstream": f"{ADDRESS}:10000"}
        proxies.post("/proxies", json=link).raise_for_status()
        register(cluster, "edge-7")
        machine.boot()
        try:
            host.upgrade()
            assert host.until_result().result.ok
            machine.path("/etc/systemd/system/edgecore.service.d/first.conf").write_text(FIRST_START_FAILS)
            machine.path("/token").write_text(cluster.cloud.join_token())
            join = ("--cloud", f"https://{ADDRESS}:10002", "--token-file", "/token", "--node", "edge-7")
            machine.run("beehive", "edge", "join", *join)
            machine.run("systemctl", "enable", "--now", "beehive-edge")
            await_target(cluster, "edge-7", "edgecore")
            wait_for("Up")

            machine.run("systemctl", "stop", "beehive-edge")
            assert health().host == "Up", "a stop of the agent is no shutdown"
            machine.run("systemctl", "start", "beehive-edge")
            wait_for_session(2)
            for is_enabled in (False, True):
                proxies.post("/proxies/link", json={"enabled": is_enabled}).raise_for_status()
            wait_for_session(3)
            cluster.cloud.process.kill()
            cluster.cloud.start()
            wait_for_session(4)

            machine.shut_down()
            wait_for("ShuttingDown")
            machine.boot()
            wait_for("Recovering")
            wait_for("Up")
            assert machine.show("edgecore", "NRestarts") == {"NRestarts": "1"}
            assert (health().is_working, health().failure) == (True, "")

            failures = []
            for _ in range(3):
                machine.pull_the_plug()
                machine.boot()
                wait_for("UncleanBoot")
                wait_for("Up")
                failures.append(health().failure)
            assert failures == ["", "", ""]
            assert (counted()["shutdowns"], counted()["uncleanBoots"], counted().get("restarts")) == (1, 3, None)
            assert counted()["lostLinks"] == 1, "the restart of the hub is not counted"

            # The service fails during a shutdown, while its own stop still waits for another unit's.
            kill = "ExecStop=/bin/sh -c 'systemctl kill --signal=KILL edgecore; sleep 2'"
            after = "After=edgecore.service beehive-edge.service"
            machine.run("systemd-run", "--remain-after-exit", "--property", after, "--property", kill, "true")
            machine.shut_down()
            machine.boot()
            wait_for("Recovering")
            wait_for("Up")
            assert health().failure == ""

            machine.run("sh", "-c", "systemctl kill --signal=KILL edgecore; sleep 0.5")
            machine.shut_down()
            machine.boot()
            wait_for("Recovering")
            assert health().failure.startswith("was killed by SIGKILL")
        finally:
            machine.remove()
