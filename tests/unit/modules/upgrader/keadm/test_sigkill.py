"""Tests keadm as a real process that is killed with SIGKILL at each phase boundary and then restarted."""

import json
import os
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from beehive.errors import EXIT_FAILED, EXIT_RUNTIME
from modules.clients.file_digests import digest_of
from modules.upgrader.attempt.record import load_record, open_records
from modules.upgrader.attempt.request import AttemptRequest, settings_of, write_request
from modules.upgrader.keadm import main
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost, program
from tests.support.fakes.killed_keadm import run
from tests.support.tools.waiting import wait_until

GOOD, CRASHING = program(NEW), program(NEW, suits="9")
UID = "6b1f2c34-0000-4000-8000-000000000000"
Make = Callable[..., EdgeHost]


def request_of(host: EdgeHost, new: bytes) -> Path:
    """Stage the binary and write the request as the agent would, and return the request's path."""
    artefact = host.layout.artefact(NEW)
    artefact.parent.mkdir(parents=True)
    artefact.write_bytes(new)
    artefact.chmod(0o755)
    request = AttemptRequest(
        job="north",
        uid=UID,
        attempt=0,
        from_version=OLD,
        to_version=NEW,
        digest=digest_of(artefact),
        settings=settings_of(host.config),
    )
    write_request(host.host.files, host.layout, request)
    return host.layout.request("6b1f2c34-0")


def killed_at_each(edge: Make, new: bytes, boundaries: int) -> Sequence[tuple[EdgeHost, dict[str, int]]]:
    """Return one host per boundary with the exit codes of both keadm runs, plus a last host that is not killed."""
    hosts = [edge(new, soak=0.1) for _ in range(boundaries + 1)]
    done = subprocess.run(
        [sys.executable, "-m", "tests.support.fakes.killed_keadm", *(str(request_of(host, new)) for host in hosts)],
        capture_output=True,
        text=True,
        timeout=110,
        check=True,
        env=os.environ | {"PYTHONPATH": str(Path.cwd())},
    )
    return list(zip(hosts, [json.loads(line) for line in done.stdout.splitlines()], strict=True))


def test_good_version_is_installed_once_despite_kills(edge: Make) -> None:
    *killed, (_, not_killed) = killed_at_each(edge, GOOD, 14)
    assert not_killed == {"first": 0, "second": 0}, "there are no more boundaries than these"
    for boundary, (host, ran) in enumerate(killed):
        assert ran == {"first": -9, "second": 0}
        assert host.layout.executable.read_bytes() == GOOD
        assert host.runs() == NEW
        assert host.starts() == [OLD, NEW], "swapped and started once, whenever the tool was killed"
        assert host.report() == {"event": "Upgrade", "success": True, "fromVersion": OLD, "toVersion": NEW}
        assert not host.layout.lock.exists()
        record = load_record(host.layout, f"{UID}-0")
        assert record
        assert record.starts == (2 if 0 < boundary < 13 else 1)


@pytest.mark.exhaustive
def test_crashing_version_is_rolled_back_despite_kills(edge: Make) -> None:
    *killed, (_, not_killed) = killed_at_each(edge, CRASHING, 24)
    assert not_killed == {"first": 1, "second": 1}, "there are no more boundaries than these"
    for host, ran in killed:
        assert ran == {"first": -9, "second": 1}
        assert host.layout.executable.read_bytes() == program(OLD)
        assert host.runs() == OLD
        starts = host.starts()
        assert (starts[0], starts[-1], starts.count(OLD)) == (OLD, OLD, 2)
        assert starts.count(NEW) == 1, "one that has crashed on the data is not let at them again"
        assert host.report()["event"] == "Rollback"
        assert str(host.report()["errorMessage"]).startswith("v1.23.0 exited with code 1 after")


@pytest.mark.exhaustive
@pytest.mark.parametrize("boundary", [5, 8, 11])
def test_restart_on_a_full_disk_still_starts_the_service(edge: Make, boundary: int) -> None:
    """keadm was killed with the service stopped, and must start it even though no record can be written."""
    host = edge(GOOD, soak=0.1)
    request = str(request_of(host, GOOD))
    assert run(request, boundary) == -9
    code = run(request, -1, full=True)
    assert host.runs() in (OLD, NEW)
    assert host.layout.executable.read_bytes() in (GOOD, program(OLD))
    assert code == EXIT_FAILED, "its unit is not started again, which would only stop what runs"
    assert run(request, -1) in (0, 1)
    assert host.report()["event"] in ("Upgrade", "Rollback")


def test_full_disk_requests_a_restart_while_the_service_is_down(edge: Make) -> None:
    """Without a stored result, only another keadm run can bring the service back."""
    host = edge(CRASHING, soak=0.1)
    host.host.services.stop(host.host.service)
    host.install(program(OLD, manner='if [ -e "$state/broken" ]; then exit 5; fi'))
    host.start()
    request = str(request_of(host, CRASHING))
    assert run(request, 8) == -9
    assert host.layout.database
    broken = host.layout.database.with_name("broken")
    broken.touch()
    assert run(request, -1, full=True) == EXIT_RUNTIME
    assert host.runs() == ""
    broken.unlink()
    assert run(request, -1) == 1
    assert host.runs() == OLD


def test_supervisor_restarts_a_killed_keadm(edge: Make) -> None:
    """The service manager restarts keadm without any help from the agent."""
    host = edge(GOOD, soak=0.5)
    request = request_of(host, GOOD)
    unit = host.host.tool_unit(UID, 0)
    host.host.services.start(unit)
    wait_until(lambda: host.starts() == [OLD, NEW], "the start of the new version")
    os.kill(host.host.services.status(unit).pid, 9)
    wait_until(host.layout.report.exists, "the report", 30)
    wait_until(lambda: not host.host.services.status(unit).active, "the end of the tool")
    assert request.exists()
    assert host.starts() == [OLD, NEW]
    assert host.host.services.status(unit).restarts == 1


def test_interrupted_attempt_is_finished_before_a_new_command(edge: Make) -> None:
    host = edge(GOOD, soak=0.1)
    request = request_of(host, GOOD)
    assert run(str(request), 9) == -9
    assert list(open_records(host.layout)) == [f"{UID}-0"]
    settings = host.root / "edge.yaml"
    target = {"format": "any", "start": host.config.target.start}
    section = {"root": str(host.root), "serviceManager": "process", "soak": "100ms", "target": target}
    settings.write_text(json.dumps({"upgrader": section}))
    assert main(["backup", "edge", "--settings", str(settings)]) == 0
    assert not open_records(host.layout)
    assert host.runs() == NEW
    assert (host.layout.backup(NEW) / "edgecore").read_bytes() == GOOD
