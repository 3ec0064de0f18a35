"""A power cut at any point of a configuration update, or of its recovery, leaves a service with a whole, good file."""

import contextlib
from pathlib import Path

import pytest
from msgspec.structs import replace

from modules.upgrader.attempt import hosts
from modules.upgrader.attempt.record import load_record, open_records
from modules.upgrader.attempt.request import AttemptRequest, settings_of
from modules.upgrader.host.lock import Holder, take_lock
from modules.upgrader.host.services.service import Status
from modules.upgrader.keadm import attempts, logfile, recovery
from modules.upgrader.kinds.configuration.location import locate
from modules.upgrader.kinds.configuration.plan import ConfigPlan
from tests.support.fakes.cut_disk import lay
from tests.support.fakes.memory_host import FILE, K3S, OLD, MemoryHost
from tests.support.upgrader.power_cuts import FEW, KEY, NONE, CutHost, CutServices, assert_recorded, same_but_for_times

TARGETS = {
    "file": (FILE, "modules.edgeHub.projectID"),
    "drop-in": (replace(K3S, config_fields=("node-name",)), "node-name"),
}


def settings(root: Path) -> str:
    return "".join(path.read_text() for path in sorted((root / "etc").rglob("*.yaml")))


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    """As for upgrades. In addition, the service reads its files when it starts, and exits if they say `bad`."""

    def boot(services: CutServices) -> None:
        services.starts.append(OLD)
        services.read = settings(services._files.root)
        services.running, services.serving = ("", False) if "bad" in services.read else (OLD, True)
        services._last = Status(exit_code=1, lasted=0.1)

    monkeypatch.setattr(CutServices, "boot", boot)
    monkeypatch.setattr("os.fsync", lambda _: None)
    for module in (hosts, recovery, attempts):
        monkeypatch.setattr(module, "host_of", lambda host, _record: host)
    monkeypatch.setattr(logfile, "capturing", lambda _: contextlib.nullcontext())
    caplog.set_level("CRITICAL", logger="beehive.tool")


def run(root: Path, target, field: str, value: str, *, starts: int = 1, revert: bool = False) -> CutHost:
    """Boot the host, and run keadm to its end."""
    host = CutHost(root, starts, target)
    host.command_line = lambda _: ()
    recovery.at_boot(host)
    host.memory.boot()
    request = AttemptRequest(
        job="tune", uid="6b1f", attempt=0, from_version=OLD, to_version=OLD, digest="", undo=revert, revert=revert,
        work="ConfigUpdate", details=ConfigPlan(fields={field: value}, location=locate(host)),
        settings=settings_of(host.config),
    )  # fmt: skip
    with take_lock(host.layout.lock, Holder()):
        attempts.run_request(host, request)
    return host


@pytest.mark.parametrize("again", [0, pytest.param(1, marks=[pytest.mark.exhaustive, pytest.mark.timeout(1800)])])
@pytest.mark.parametrize(("value", "revert"), [("good", False), ("bad", False), ("good", True)])
@pytest.mark.parametrize("kind", TARGETS)
def test_any_cut_ends_with_the_right_file_in_use(tmp_path, kind, value, revert, again):
    (target, field), root = TARGETS[kind], tmp_path / "host"
    first = MemoryHost(root, target=target)
    first.files.directory(first.layout.etc)
    before = settings(root)
    if revert:
        run(root, target, field, value)
    hosts, seen = [run(root, target, field, value, revert=revert)], set()
    assert_recorded(hosts[0])
    succeeds, expected = value == "good" and not revert, settings(root)
    assert ("good" in expected) if succeeds else (expected == before)
    for _ in range(again + 1):
        cuts = [
            (cut, len(one.memory.starts)) for one in hosts for cut in one.record_of_disk.cuts(NONE if again else FEW)
        ]
        hosts = []
        for cut, starts in cuts:
            if (state := same_but_for_times(cut.tree, starts)) in seen:
                continue
            seen.add(state)
            lay(cut.tree, root)
            hosts.append(host := run(root, target, field, value, starts=starts, revert=revert))
            result = load_record(host.layout, KEY).result
            assert (result.ok, result.step) == (True, "Upgrade" if succeeds else "RollBack"), (cut.after, result)
            assert (settings(host.layout.root), host.memory.read, host.memory.running) == (expected, expected, OLD)
            assert not open_records(host.layout)
            assert not list(host.layout.root.rglob(".*.new")), cut.after
    assert len(seen) > 15
