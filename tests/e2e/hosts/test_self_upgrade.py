"""Tests that Beehive's packaged build upgrades itself and rolls back on a booted systemd host."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.hosts.edge import OLD as EDGECORE
from tests.support.hosts.edge import UID
from tests.support.hosts.forge import HostFactory
from tests.support.hosts.self_upgrade import LIB, NEXT, PACKED, SelfUpgradingHost, files_of
from tests.support.hosts.shipped import AGENT
from tests.support.servers.shipped import tarball, tarball_of
from tests.support.servers.standins import Variant, edgecore, standin
from tests.support.tools.waiting import wait_until

# After a source change, the first test builds twice.
pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(900)]
Make = Callable[[], "SelfUpgradingHost"]


@pytest.fixture
def itself(forge: HostFactory) -> Iterator[Make]:
    made: list[SelfUpgradingHost] = []

    def make() -> SelfUpgradingHost:
        machine = forge.machine()
        machine.enlarge()  # It has to hold the trees, backups and images of two versions.
        host = SelfUpgradingHost(machine, edgecore(EDGECORE), tarball())
        made.append(host)
        host.machine.boot()
        host.set_up()
        return host

    yield make
    for host in made:
        host.machine.remove()


def assert_reads_its_journal(host: SelfUpgradingHost, uid: str) -> None:
    """Assert that the running version has read the journal that the other version wrote."""
    assert not list(host.machine.path("/var/lib/beehive/journal").rglob("*.bad"))
    assert uid in [one.report.uid for one in host.agent().finished]
    attempts = host.status()["attempts"]
    assert isinstance(attempts, dict)
    assert "fault" not in attempts
    assert "in_hand" not in attempts


def test_self_upgrade_and_manual_rollback(itself: Make, tmp_path: Path) -> None:
    host = itself()
    before = host.speaks()
    assert before
    bystander = host.machine.show("edgecore.service", "MainPID", "NRestarts", "InvocationID")
    host.request(NEXT, files_of(tarball_of(NEXT), tmp_path / "next"), UID)
    report = host.final_report()
    assert (report.code, report.from_version, report.to_version) == ("", f"v{before}", f"v{NEXT}"), host.explain()
    assert [(one.action, one.status) for one in report.results] == [
        ("Check", "True"), ("BackUp", "True"), ("Upgrade", "True"),
    ]  # fmt: skip
    assert host.speaks() == NEXT
    assert host.machine.show(AGENT, "NRestarts") == {"NRestarts": "0"}
    assert_reads_its_journal(host, UID)
    for link in ("current", "tool"):
        assert NEXT in host.machine.run("readlink", f"{LIB}/{link}")

    code, output = host.try_script("beehive keadm rollback edge")
    assert code == 0, output
    assert host.speaks() == before
    assert_reads_its_journal(host, UID)
    assert host.machine.show("edgecore.service", "MainPID", "NRestarts", "InvocationID") == bystander

    host.machine.pull_the_plug()
    host.machine.boot()
    wait_until(lambda: host.speaks() == before, "the old version is back after a power cut", 60, seen=host.explain)
    assert_reads_its_journal(host, UID)


def test_crashing_self_upgrade_is_rolled_back_and_reported(itself: Make, tmp_path: Path) -> None:
    host = itself()
    before = host.speaks()
    broken = files_of(tarball(), tmp_path / "broken")
    broken[f"{PACKED}/beehive"] = standin(f"v{NEXT}", Variant.CRASHING)
    host.request(NEXT, broken, UID)
    report = host.final_report()
    assert (report.code, report.to_version) == ("RolledBack", f"v{before}"), host.explain()
    assert [(one.action, one.status) for one in report.results][-2:] == [("Upgrade", "False"), ("RollBack", "True")]
    assert host.speaks() == before
    assert_reads_its_journal(host, UID)
    for link in ("current", "tool"):
        assert NEXT not in host.machine.run("readlink", f"{LIB}/{link}")
