"""Tests how keadm handles the target's unit on a booted systemd host: its binary, drop-ins, enablement and starts."""

import json
from collections.abc import Callable

import msgspec
import pytest

from modules.clients.file_digests import digest_of
from modules.upgrader.attempt.request import read_request, settings_of, write_request
from modules.upgrader.config import Provider
from modules.upgrader.host.files import Files
from modules.upgrader.host.names import unit_key
from tests.support.hosts.edge import NEW, OLD, UID, Edge
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until

Make = Callable[..., Edge]
UNIT = "/etc/systemd/system/edgecore.service"
MEDDLE = """set -e
systemctl disable --quiet edgecore.service
sed -i 's/RestartSec=10/RestartSec=33/' /etc/systemd/system/edgecore.service
rm /etc/systemd/system/edgecore.service.d/10-old.conf
printf '[Service]\\nEnvironment=MEDDLED=1\\n' > /etc/systemd/system/edgecore.service.d/99-new.conf
systemctl daemon-reload
cp --remove-destination "$1" "$2"
"""
"""A provider script that modifies the unit as KubeEdge's keadm does, and in further ways."""


def drop_in(host: Edge, name: str, text: str) -> None:
    place = host.machine.path(f"{UNIT}.d/{name}")
    place.parent.mkdir(exist_ok=True)
    place.write_text(text)
    host.machine.run("systemctl", "daemon-reload")


def shown(host: Edge) -> dict[str, str]:
    return host.machine.show("edgecore.service", "UnitFileState", "DropInPaths", "RestartUSec", "Environment")


def by_provider(host: Edge, *run: str) -> None:
    """Change the pending request to use this command as its provider."""
    place = host.layout.request(unit_key(UID, 0))
    request, config = read_request(place)
    config = msgspec.structs.replace(config, providers={"own": Provider(run=run, image=False)})
    write_request(Files(), host.layout, msgspec.structs.replace(request, tool="own", settings=settings_of(config)))


@pytest.mark.exhaustive
def test_rollback_reverts_a_providers_unit_changes(edge: Make) -> None:
    host = edge(standin(NEW, Variant.CRASHING))
    drop_in(host, "10-old.conf", "[Service]\nEnvironment=OWN=1\n")
    before = shown(host)
    assert before["UnitFileState"] == "enabled"
    host.machine.path("/root/meddle.sh").write_text(MEDDLE)
    by_provider(host, "/bin/sh", "/root/meddle.sh", "{program}", "{executable}")
    host.upgrade()
    record = host.until_result()
    assert record.result
    assert (record.result.code, record.result.ok) == ("RolledBack", True), host.explain()
    assert NEW in host.starts(), "the provider had done its work"
    assert shown(host) == before
    assert (host.layout.aside / f"rollback-1{UNIT}.d/99-new.conf").exists()
    assert host.running() == OLD
    assert host.machine.run("systemctl", "--failed", "--plain", "--no-legend") == ""
    host.machine.pull_the_plug()
    host.machine.boot()
    assert shown(host) == before, "and that is on the disk"
    assert host.running() == OLD


@pytest.mark.exhaustive
def test_unsynced_provider_write_survives_a_power_loss(edge: Make) -> None:
    """Like KubeEdge's keadm, `install` deletes the old file, writes a new one and syncs nothing."""
    host = edge(standin(NEW))
    by_provider(host, "/usr/bin/install", "-m", "755", "{program}", "{executable}")
    host.upgrade()
    record = host.until_result()
    assert record.result
    assert (record.result.step, record.result.ok) == ("Upgrade", True), host.explain()
    host.machine.pull_the_plug()
    host.machine.boot()
    assert digest_of(host.layout.executable) == digest_of(standin(NEW)), "what was called a success is whole"
    wait_until(lambda: host.running() == NEW, "the new version runs again", 60, seen=host.explain)


def test_binary_is_found_from_the_unit_and_sees_each_report(edge: Make) -> None:
    """The binary is in /usr/bin, as in some distributions. Before each start, the unit reads and deletes the report
    file as EdgeCore would.
    """
    host = edge(standin(NEW, Variant.CRASHING), agent=True)
    host.machine.run("systemctl", "stop", "beehive-edge", "edgecore")
    host.machine.run("mv", "/usr/local/bin/edgecore", "/usr/bin/edgecore")
    host.machine.run("sed", "-i", "s,/usr/local/bin/edgecore,/usr/bin/edgecore,", UNIT)
    report, seen = "/etc/kubeedge/upgrade_report.json", "/var/lib/kubeedge/reports"
    script = f"cat {report} >> {seen} 2>/dev/null; echo >> {seen}; rm -f {report}"
    drop_in(host, "50-reports.conf", f"[Service]\nExecStartPre=/bin/sh -c '{script}'\n")
    host.machine.run("systemctl", "start", "edgecore")
    done = host.machine.try_run("/usr/local/bin/keadm", "upgrade", "edge", "--force", "--toVersion", NEW, timeout=90)
    assert done.returncode == 1, done.stderr + host.explain()
    assert "nil pointer" in done.stderr
    assert digest_of(host.machine.path("/usr/bin/edgecore")) == digest_of(standin(OLD))
    assert not host.machine.path("/usr/local/bin/edgecore").exists()
    assert host.running() == OLD
    first, second, third = [json.loads(line or "{}") for line in host.machine.path(seen).read_text().splitlines()]
    assert (first, second["event"], second["success"]) == ({}, "Upgrade", True)
    assert (third["event"], third["success"], third["toVersion"]) == ("Rollback", True, OLD)
    assert not host.machine.path(report).exists()
