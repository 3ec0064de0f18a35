"""Tests `beehive-recover.service`: what it finishes, rolls back or leaves alone."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from modules.clients.file_digests import digest_of
from modules.upgrader.attempt.phases import UNDO, Phase
from modules.upgrader.attempt.record import save_record
from modules.upgrader.host.files import Files
from tests.support.hosts.cuts import classify_host, is_settled, moments, reached
from tests.support.hosts.edge import NEW, OLD, UID, UNIT, Edge
from tests.support.hosts.forge import HostFactory
from tests.support.hosts.machine import copy_image
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until

Make = Callable[..., Edge]
RECOVER = "beehive-recover.service"
_TIMES = ("ExecMainStartTimestampMonotonic", "ExecMainExitTimestampMonotonic")


@pytest.mark.exhaustive
def test_service_starts_after_a_recovery_that_changes_nothing(edge: Make) -> None:
    host = edge(standin(NEW))
    ended = int(host.machine.show(RECOVER, _TIMES[1])[_TIMES[1]])
    assert ended <= int(host.machine.show("edgecore.service", _TIMES[0])[_TIMES[0]])
    assert host.machine.show(RECOVER, "ExecMainStatus", "Result") == {"ExecMainStatus": "0", "Result": "success"}
    assert (host.record(), host.running()) == (None, OLD)


@pytest.fixture(scope="module")
def half_swapped(forge: HostFactory) -> Iterator[Path]:
    """Yield the disk of a host that lost power just before the new binary was renamed into place."""
    for cut in moments(forge, "swap", standin(NEW), lambda cut: cut.name == "before rename .edgecore.new"):
        if cut.disk.exists():
            break
    else:
        pytest.fail("the program is renamed nowhere")
    yield cut.disk
    cut.disk.unlink()


@pytest.fixture
def swapping(forge: HostFactory, half_swapped: Path) -> Iterator[Edge]:
    """Yield an unbooted host with its own copy of the half-swapped disk."""
    copy = half_swapped.with_suffix(".copy")
    copy_image(half_swapped, copy)
    host = Edge(forge.machine(copy), soak=0.3)
    yield host
    host.machine.remove()


def test_interrupted_swap_is_finished_before_the_service_starts(swapping: Edge) -> None:
    swapping.machine.boot()
    wait_until(lambda: is_settled(swapping), "the end", 45, seen=swapping.explain)
    assert classify_host(swapping, standin(NEW), standin(OLD)) == "new"
    assert swapping.starts() == [OLD, NEW], "the target was started once, and with the new program"


@pytest.mark.exhaustive
def test_swap_with_a_lost_binary_is_rolled_back_at_boot(swapping: Edge) -> None:
    swapping.machine.mount()
    swapping.layout.artefact(NEW).write_bytes(b"half")
    swapping.layout.executable.write_bytes(b"half")
    swapping.machine.boot()
    wait_until(lambda: is_settled(swapping), "the end", 45, seen=swapping.explain)
    assert classify_host(swapping, standin(NEW), standin(OLD)) == "old"
    assert swapping.starts() == [OLD, OLD]


@pytest.mark.exhaustive
def test_invalid_settings_do_not_block_recovery(swapping: Edge) -> None:
    swapping.machine.mount()
    swapping.machine.path("/etc/beehive/edge.yaml").write_text("upgrader: [")
    swapping.machine.boot()
    wait_until(lambda: is_settled(swapping), "the end", 45, seen=swapping.explain)
    assert classify_host(swapping, standin(NEW), standin(OLD)) == "new"


@pytest.mark.exhaustive
def test_third_boot_without_a_result_rolls_back(swapping: Edge) -> None:
    machine = swapping.machine
    cut = machine.directory / "cut"
    cut.mkdir()
    (cut / "stepping").touch()
    machine.shared["/cut"] = cut
    for boot in (1, 2):
        (cut / "at").unlink(missing_ok=True)
        machine.boot()
        wait_until(lambda: reached(cut), f"the tool's start in boot {boot}", 30, seen=swapping.explain)
        assert swapping.running() == NEW
        machine.pull_the_plug()
    (cut / "stepping").unlink()
    machine.boot()
    wait_until(lambda: is_settled(swapping), "the end", 45, seen=swapping.explain)
    assert classify_host(swapping, standin(NEW), standin(OLD)) == "old"
    record = swapping.record()
    assert record
    assert record.result
    assert record.boots == 3
    assert record.result.reason.startswith("this host booted 3 times without a result")
    assert swapping.starts()[-1] == OLD


@pytest.mark.exhaustive
def test_repeatedly_killed_keadm_is_rolled_back_without_a_reboot(edge: Make) -> None:
    host = edge(standin(NEW), soak=8.0)
    identity = host.machine.path("/etc/beehive/pki/identity.json")
    identity.parent.mkdir()
    identity.write_text("{}")
    host.upgrade()
    wait_until(lambda: host.running() == NEW, "the new version", 30, seen=host.explain)
    for kill in range(3):
        wait_until(lambda n=kill + 1: (r := host.record()) and r.starts == n, "the tool at work", 30, seen=host.explain)  # type: ignore[misc]
        host.machine.kill_main(UNIT)
    wait_until(lambda: is_settled(host), "the end", 45, seen=host.explain)
    record = host.record()
    assert record
    assert record.result
    assert (record.result.step, record.result.ok) == ("RollBack", True), f"{record} {host.explain()}"
    assert "keadm exited repeatedly without a result" in record.result.reason
    assert host.running() == OLD
    assert digest_of(host.layout.executable) == digest_of(standin(OLD))
    assert host.report()["success"]
    assert not host.layout.lock.exists()
    log_line = "to the cloud: the identity in"  # Logged by keadm's unit, despite its earlier failures.
    wait_until(
        lambda: host.machine.journal("-u", UNIT).count(log_line),
        "its verdict is to be told at once",
        60,
        seen=host.explain,
    )
    wait_until(lambda: host.state(UNIT) == "inactive", "that ends well", 30, seen=host.explain)


@pytest.mark.exhaustive
def test_rollback_completes_if_recovery_is_killed_too(edge: Make) -> None:
    host = edge(standin(NEW), soak=8.0)
    host.upgrade()
    wait_until(lambda: host.running() == NEW, "the new version", 30, seen=host.explain)
    for kill in range(3):
        wait_until(lambda n=kill + 1: (r := host.record()) and r.starts == n, "the tool at work", 30, seen=host.explain)  # type: ignore[misc]
        host.machine.kill_main(UNIT)
    wait_until(lambda: (r := host.record()) and r.phase in UNDO, "the recovery at work", 45, seen=host.explain)
    host.machine.kill_main(RECOVER)
    record = host.until_result()
    assert record.result
    assert (record.result.step, record.result.ok) == ("RollBack", True), f"{record} {host.explain()}"
    assert host.running() == OLD


@pytest.mark.exhaustive
def test_recovery_does_nothing_between_keadm_restarts(edge: Make) -> None:
    """From version 254 on, systemd triggers recovery after every keadm failure, not only the last."""

    def patient(host: Edge) -> None:
        place = host.machine.path("/etc/systemd/system/beehive-tool@.service.d/pause.conf")
        place.parent.mkdir()
        place.write_text("[Service]\nRestartSec=4\n")

    host = edge(standin(NEW), soak=2.0, prepare=patient)
    host.upgrade()
    wait_until(lambda: (r := host.record()) and r.phase is Phase.VERIFY, "the trial", 30, seen=host.explain)
    host.machine.kill_main(UNIT)
    wait_until(
        lambda: host.machine.show(UNIT, "SubState")["SubState"] == "auto-restart", "a pause", 30, seen=host.explain
    )
    host.machine.run("systemctl", "start", RECOVER)
    between = host.record()
    assert between
    assert (between.result, between.starts) == (None, 1), "neither it nor the tool has done anything"
    record = host.until_result()
    assert record.result
    assert (record.result.step, record.result.ok, record.starts) == ("Upgrade", True, 2), host.explain()


@pytest.mark.exhaustive
def test_boot_writes_an_unreported_result_to_the_report_file(edge: Make) -> None:
    host = edge(standin(NEW))
    host.upgrade()
    record = host.until_result()
    wanted = host.layout.report.read_bytes()
    host.layout.report.unlink()
    host.machine.shut_down()
    host.machine.boot()
    assert not host.layout.report.exists(), "EdgeCore took it: it is not told twice"
    save_record(Files(), host.layout, f"{UID}-0", replace(record, reported=False))
    host.machine.shut_down()
    host.machine.boot()
    assert host.layout.report.read_bytes() == wanted


@pytest.mark.exhaustive
def test_version_that_crashes_after_a_power_loss_is_rolled_back(forge: HostFactory) -> None:
    """The power is cut during the soak, and the new version crashes after the reboot."""
    host = forge.edge(standin(NEW, Variant.DYING, lives="2s"), soak=30.0)
    try:
        host.machine.boot()
        host.upgrade()
        wait_until(lambda: host.running() == NEW, "the new version", 30, seen=host.explain)
        host.machine.pull_the_plug()
        host.machine.boot()
        wait_until(lambda: is_settled(host), "the end", 60, seen=host.explain)
        assert host.running() == OLD
        assert host.report()["event"] == "Rollback"
    finally:
        host.machine.remove()
