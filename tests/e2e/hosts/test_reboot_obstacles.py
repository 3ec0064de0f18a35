"""A reboot respects the real logind, dpkg, rpm and dnf of a booted host. The tasks are put into the agent's journal."""

import json
import uuid

import pytest

from beehive.api.objects.kind_specs import Reboot
from beehive.journal import Journal
from beehive.messages.tasks import TaskSpec
from modules.taskmanager.edge.module import RECORD
from modules.taskmanager.edge.state import Attempt, Record
from tests.support.hosts.edge import NEW, OLD, final_report
from tests.support.hosts.packages import PAUSE, PAUSED, REPOSITORY, DebHost, RpmHost
from tests.support.servers.standins import standin
from tests.support.tools.waiting import wait_until

AGENT = "beehive-edge.service"
MANAGER = "org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager"
GRACEFUL = (
    f"until busctl get-property {MANAGER} PreparingForShutdown | grep -q true; do sleep 0.3; done; "
    "dpkg --configure -a 2> /srv/told"
)
FLASH = ("--what=sleep:shutdown", "--who=fwupd", '--why=flashing "Gerät" 2', "sleep", "600")


def configure(host, **upgrader):
    place = host.machine.path("/etc/beehive/edge.yaml")
    settings = json.loads(place.read_text())
    settings["upgrader"] |= {"allowReboot": True, **upgrader}
    place.write_text(json.dumps(settings))
    if not host.machine.path(f"/etc/systemd/system/multi-user.target.wants/{AGENT}").is_symlink():
        host.enable(AGENT)


def ask_for_reboot(host, **work):
    host.machine.run("systemctl", "stop", AGENT)
    host.uid = str(uuid.uuid4())
    attempt = Attempt(job="kernel", uid=host.uid, attempt=0, spec=TaskSpec(version="", image="", work=Reboot(**work)))
    Journal(host.machine.path("/var/lib/beehive/journal/taskmanager")).save(RECORD, Record(attempt=attempt))
    host.machine.run("systemctl", "start", "--no-block", AGENT)


def deferral(host):
    wait_until(lambda: host.agent().attempt is None, "the attempt ends", 120, seen=host.explain)
    assert not host.agent().finished
    (kept,) = host.agent().refused
    assert (kept.report.code, kept.report.wait_seconds) == ("Busy", 60)
    return kept.report.reason


def inhibit(host, unit, *arguments):
    before = host.machine.run("systemd-inhibit", "--list")
    host.machine.run("systemd-run", f"--unit={unit}", "systemd-inhibit", *arguments)
    wait_until(lambda: host.machine.run("systemd-inhibit", "--list") != before, "the inhibitor is taken")


def comes_back(host):
    host.machine.until_it_reboots()
    host.machine.boot()
    assert final_report(host).code == ""


def test_block_inhibitor_defers_the_reboot_and_a_delay_inhibitor_is_told(edge):
    def prepare(host):
        host.machine.path("/etc/systemd/logind.conf").write_text("[Login]\nInhibitDelayMaxSec=100\n")

    host = edge(standin(NEW), prepare=prepare)
    configure(host)
    inhibit(host, "flash", *FLASH)
    inhibit(host, "player", "--what=idle:sleep", "sleep", "600")
    ask_for_reboot(host)
    reason = deferral(host)
    assert (reason.split()[0], reason.partition(") ")[2]) == ("fwupd", 'inhibits a reboot: flashing "Gerät" 2')
    inhibit(host, "graceful", "--what=shutdown", "--mode=delay", "sh", "-c", GRACEFUL)
    host.machine.run("systemctl", "stop", "flash")
    ask_for_reboot(host)
    host.machine.until_it_reboots()
    assert "lock" in host.machine.path("/srv/told").read_text(), "no package manager can begin during the delay"


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    "missing", [("systemd-logind.service",), ("dbus.service", "dbus.socket")], ids=["logind", "bus"]
)
def test_host_without_logind_runs_its_hook_and_reboots(edge, missing):
    def prepare(host):
        configure(host, target={"hooks": {"beforeStop": [{"run": ["touch", "/srv/parked"]}]}})
        for unit in missing:
            host.machine.path(f"/etc/systemd/system/{unit}").symlink_to("/dev/null")

    host = edge(standin(NEW), prepare=prepare)
    ask_for_reboot(host)
    comes_back(host)
    assert host.machine.path("/srv/parked").exists()


@pytest.mark.exhaustive
def test_reboot_in_mid_attempt_waits_for_the_inhibitor(edge):
    flash = "systemd-run --unit=flash systemd-inhibit sleep 600; until systemd-inhibit --list | grep -q 600; do :; done"
    target = {"reboot": "Always", "hooks": {"afterInstall": [{"run": ["sh", "-c", flash]}]}}
    host = edge(standin(NEW), agent=True, prepare=lambda host: configure(host, target=target))

    def is_waiting():
        return any("waiting to reboot: sleep 600" in log.read_text() for log in host.layout.logs.glob("*.log"))

    wait_until(is_waiting, "keadm waits", 120, seen=host.explain)
    assert not host.record().reboot_from
    host.machine.try_run("systemctl", "stop", "flash")
    comes_back(host)
    assert host.running() == NEW


@pytest.mark.exhaustive
def test_check_names_a_target_that_would_not_return_and_accepts_one_that_another_unit_starts(edge):
    host = edge(standin(NEW), prepare=configure)
    for change in (("disable",), ("enable", "--runtime")):
        host.machine.run("systemctl", *change, "edgecore")
        ask_for_reboot(host)
        report = final_report(host)
        assert (report.code, report.reason.rpartition("run: ")[2]) == ("CheckFailed", "systemctl enable edgecore")
    host.machine.run("systemctl", "disable", "--runtime", "edgecore")
    with host.machine.path("/etc/systemd/system/bystander.service").open("a") as unit:
        unit.write("[Unit]\nWants=edgecore.service\n")
    host.machine.run("systemctl", "daemon-reload")
    ask_for_reboot(host)
    comes_back(host)


@pytest.fixture
def packaged(forge, request):
    host = request.param(forge)
    try:
        configure(host.edge)
        host.machine.boot()
        yield host
    finally:
        host.machine.remove()


@pytest.mark.exhaustive
@pytest.mark.parametrize("packaged", [DebHost, RpmHost], indirect=True)
def test_reboot_waits_for_a_package_manager(packaged):
    packaged.publish(OLD)
    packaged.index()
    packaged.install("broker", OLD)
    packaged.publish(NEW)
    packaged.machine.path(PAUSE).touch()
    manager, flag = ("dpkg", "-i") if packaged.suffix == ".deb" else ("rpm", "-U")
    installation = packaged.machine.begin("sh", "-c", f"{manager} {flag} {REPOSITORY}/*{NEW[1:]}*{packaged.suffix}")
    try:
        packaged.wait_until_paused()
        for if_required in (False, True):
            ask_for_reboot(packaged.edge, if_required=if_required)
            assert deferral(packaged.edge).startswith(f"a package manager is at work: {manager} (pid ")
    finally:
        packaged.shell(f"rm -f {PAUSE} {PAUSED}")
        assert installation.wait() == 0
    ask_for_reboot(packaged.edge)
    comes_back(packaged.edge)


@pytest.mark.exhaustive
@pytest.mark.parametrize("packaged", [RpmHost], indirect=True)
def test_sandboxed_agent_asks_the_real_dnf_and_a_failure_is_not_a_no(packaged):
    def answer():
        ask_for_reboot(packaged.edge, if_required=True)
        return final_report(packaged.edge)

    for name in ("manual", "linux-firmware"):
        packaged.build(name, "1.0.0", {f"/usr/share/{name}/file": "text"})
    packaged.index()
    packaged.install("manual", "1.0.0")
    assert (report := answer()).code == "RebootNotRequired", report
    packaged.install("linux-firmware", "1.0.0")
    packaged.shell("cp /etc/dnf/dnf.conf /srv; printf '[main]\\nplugins=0\\n' > /etc/dnf/dnf.conf")
    report = answer()
    assert (report.code, report.reason.partition(":")[0]) == (
        "CheckFailed",
        "it is unknown whether a reboot is pending",
    )
    packaged.shell("cp /srv/dnf.conf /etc/dnf")
    ask_for_reboot(packaged.edge, if_required=True)
    comes_back(packaged.edge)
