"""Targets with `install: package`, on booted hosts with real apt and dpkg, or real dnf and rpm."""

import uuid

import pytest
from msgspec.structs import replace

from beehive.api.nodeupgradejob import DEFAULT_IMAGE
from beehive.journal import Journal
from beehive.messages.tasks import TaskSpec
from modules.taskmanager.edge.module import RECORD
from modules.taskmanager.edge.state import Attempt
from modules.taskmanager.edge.state import Record as Kept
from tests.support.hosts.edge import NEW, OLD
from tests.support.hosts.machine import wait_until
from tests.support.hosts.packages import CONFIG, PAUSE, PROGRAM, SCRIPTS_LOG, DebHost
from tests.support.servers.standins import Variant

BAD, AGENT, IMAGE = "v1.24.0", "beehive-edge.service", "registry.example/broker"
EDITED = "edited by the administrator\n"
pytestmark = pytest.mark.timeout(1200)


@pytest.fixture
def host(forge, request):
    """Yield a host that runs the old version, held and with an edited configuration, and is offered the new one."""
    made = request.param(forge)
    try:
        made.machine.boot()
        made.publish(OLD)
        made.index()
        made.install("broker", OLD)
        made.hold()
        made.machine.path(CONFIG).write_text(EDITED)
        made.publish(NEW)
        made.index()
        yield made
    finally:
        made.machine.remove()


def give_job(host, version, **spec):
    """Start the agent, in its sandbox, with an accepted task."""
    host.machine.run("systemctl", "stop", AGENT)
    journal = Journal(host.machine.path("/var/lib/beehive/journal/taskmanager"))
    asked = TaskSpec(version=version, **{"image": DEFAULT_IMAGE, **spec})
    attempt = Attempt(job="north", uid=str(uuid.uuid4()), attempt=0, spec=asked)
    journal.save(RECORD, replace(journal.load(RECORD, Kept) or Kept(), attempt=attempt))
    host.machine.run("systemctl", "start", "--no-block", AGENT)


def results(host):
    """Wait for the agent's final report, and return its results by step."""
    wait_until(lambda: host.edge.agent().attempt is None, "the attempt ends", 300, host.explain)
    return {one.action: one for one in host.edge.agent().finished[-1].report.results}


def assert_at(host, version):
    assert host.state() == {version}, host.explain()
    assert host.is_held()
    assert host.machine.path(CONFIG).read_text() == EDITED


@pytest.mark.parametrize("host", [DebHost], indirect=True)
def test_held_packages_survive_a_power_cut_an_upgrade_and_a_bad_version(host):
    host.machine.path(PAUSE).touch()
    host.machine.sync()
    give_job(host, NEW)
    host.wait_until_paused()
    assert NEW in host.machine.run(PROGRAM, "--version"), "the package manager is between the versions"
    host.machine.pull_the_plug()
    host.machine.boot()
    host.machine.run("systemctl", "start", "--no-block", AGENT)
    assert results(host)["RollBack"].status == "True", host.explain()
    assert_at(host, OLD)

    give_job(host, NEW)
    done = results(host)
    assert done["Upgrade"].status == "True", (done, host.explain())
    assert_at(host, NEW)

    host.publish(BAD, Variant.CRASHING)
    host.withdraw(OLD)
    host.withdraw(NEW)  # From here on, only the host's own copies can bring these back.
    code, said = host.upgrade(BAD)
    assert (code, f"Rolled back; broker {NEW} is running again" in said) == (1, True), said
    assert_at(host, NEW)

    give_job(host, OLD, rollback=True)
    assert results(host)["Upgrade"].status == "True", host.explain()
    assert_at(host, OLD)
    assert set(host.machine.path(SCRIPTS_LOG).read_text().splitlines()) == {"0022 0"}, "scripts run unrestricted"
