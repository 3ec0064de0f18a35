"""Hooks, providers and package scripts on a booted host behave as in a root shell, outside keadm's sandbox."""

import json

import pytest

from tests.support.hosts.edge import NEW, OLD, final_report
from tests.support.hosts.packages import DebHost, RpmHost
from tests.support.hosts.root_shell import OBSERVE, assert_like_root_shell, prepare_observer
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until

UPGRADE = ("keadm", "upgrade", "edge", "--toVersion", NEW, "--force")
ESCAPE = "env -i setsid sleep 600 & echo $! > /run/escaped"


def configure(host, providers=None, **hooks):
    place = host.machine.path("/etc/beehive/edge.yaml")
    settings = json.loads(place.read_text())
    settings["upgrader"]["target"]["hooks"] = hooks
    settings["upgrader"]["providers"] = providers or {}
    place.write_text(json.dumps(settings))


def shell(script, **more):
    return {"run": ["sh", "-c", script], **more}


def is_alive(host, pid_file):
    pid = host.machine.run("cat", pid_file).strip()
    return host.machine.try_run("test", "-e", f"/proc/{pid}/exe").returncode == 0


def test_hook_and_provider_do_what_they_do_in_a_root_shell(edge):
    text = "$HOME ${USER} %i 'a' \\n \"ü\"\n;"

    def prepare(host):
        prepare_observer(host.machine)
        echo = {"run": ["sh", "-c", 'printf %s "$0" > /srv/argument', text]}
        provider = shell(f"{OBSERVE} provider; install {{program}} {{executable}}")
        configure(host, {"own": provider}, afterInstall=[{"run": [OBSERVE, "hook"]}, echo])
        host.give_to_agent(standin(NEW), upgrade_tool="own")

    host = edge(standin(NEW), agent=True, prepare=prepare)
    assert final_report(host).code == "", host.explain()
    host.until_result()
    assert_like_root_shell(host.machine, "hook", "provider")
    assert host.machine.path("/srv/argument").read_text() == text
    listing = ("systemctl", "list-units", "--all", "--no-legend", "beehive-hook-*", "beehive-provider-*")
    wait_until(lambda: not host.machine.run(*listing), "no unit remains", 60, seen=lambda: host.machine.run(*listing))


@pytest.mark.exhaustive
@pytest.mark.parametrize("sh", ["dash", "bash"])
def test_failed_hook_is_explained_and_only_its_own_processes_are_killed(edge, sh):
    host = edge(standin(NEW))
    host.machine.run("ln", "-sf", sh, "/bin/sh")
    for hook, expected in (
        (shell(f"{ESCAPE}; echo stuck; sleep 600", timeout="5s"), 'timed out after 5 s: "stuck"'),
        (shell(f"{ESCAPE}; seq 400000; echo jammed > /dev/stderr; exit 4"), 'exited with code 4: "jammed"'),
        (shell(f"{ESCAPE}; sleep 1; kill 0"), "was killed by SIGTERM"),
        (shell("systemctl daemon-reexec; sleep 3; exit 5"), "exited with code 5"),
        (shell("kill -9 $$ # hunter2"), "was killed by SIGKILL"),
        ({"run": ["/no/park"]}, "/no/park cannot be run: No such file"),
    ):
        host.offer(standin(NEW))
        configure(host, beforeStop=[shell("sleep 600 & echo $! > /run/earlier"), hook])
        done = host.machine.try_run(*UPGRADE, timeout=200)
        assert expected in done.stdout + done.stderr
        assert (is_alive(host, "/run/earlier"), is_alive(host, "/run/escaped")) == (True, False)
    assert host.machine.run("systemctl", "--failed", "--no-legend", "list-units", "beehive-hook-*") == ""
    assert "hunter2" not in host.machine.run("journalctl", "--output=export")
    host.offer(standin(NEW))
    configure(host, beforeStop=[shell("sleep 600 & echo $! > /run/parking; exit 75")])
    assert "deferred" in host.machine.try_run(*UPGRADE).stderr
    assert is_alive(host, "/run/parking")


@pytest.mark.exhaustive
@pytest.mark.parametrize("mishap", ["kill", "power cut", "reboot"])
def test_interrupted_hook_is_ended_and_repeated_outside_the_sandbox(edge, mishap):
    first = f"if mkdir /srv/once; then {ESCAPE}; sync -f /srv; touch /srv/waits; sleep 600; fi"
    hook = shell(f"{first}; ! test -e /proc/$(cat /run/escaped)/exe && {OBSERVE} hook")
    host = edge(standin(NEW), prepare=lambda host: configure(host, afterInstall=[hook]))
    machine = host.machine
    prepare_observer(machine)
    machine.run("systemd-run", *UPGRADE)
    wait_until(machine.path("/srv/waits").exists, "the hook runs", 120, seen=host.explain)
    if mishap == "kill":
        machine.kill_main("beehive-tool@*")
    elif mishap == "reboot":
        machine.try_run("systemctl", "reboot")
        machine.until_it_reboots()
    else:
        machine.pull_the_plug()
    if mishap != "kill":
        machine.boot()
    host.until_manual_end(120)
    assert host.running() == NEW, host.explain()
    assert_like_root_shell(machine, "hook")


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    ("kind", "by_hand"),
    [(DebHost, "apt-get update; apt-get -y reinstall"), (RpmHost, "dnf -y --refresh reinstall")],
    ids=["apt", "dnf"],
)
def test_package_script_does_what_it_does_when_root_installs_the_package(forge, kind, by_hand):
    host = kind(forge)
    try:
        prepare_observer(host.machine)
        host.machine.boot()
        host.publish(OLD)
        host.index()
        host.install("broker", OLD)
        host.publish(NEW, script=f"{OBSERVE} ${{RUN:-script}} > /dev/null 2>&1")
        host.index()
        code, printed = host.upgrade(NEW)
        assert code == 0, printed
        assert_like_root_shell(host.machine, "script", typed=f"export RUN=login; {by_hand} broker")
    finally:
        host.machine.remove()


@pytest.mark.exhaustive
def test_what_a_finished_hook_wrote_survives_a_power_cut(edge):
    hooks = {"afterRollback": [shell("echo resumed > /srv/state")]}
    host = edge(standin(NEW, Variant.CRASHING), prepare=lambda host: configure(host, **hooks))
    host.machine.try_run(*UPGRADE, timeout=200)
    assert host.running() == OLD
    host.machine.pull_the_plug()
    assert (host.machine.mount() / "srv/state").read_text() == "resumed\n"
