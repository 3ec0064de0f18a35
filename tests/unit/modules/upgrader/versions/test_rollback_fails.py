"""Tests that a failed rollback reports the running and installed versions and a repair command that works."""

import shlex
from collections.abc import Callable

import pytest

from modules.upgrader.host.backups.backup_writer import make_backup
from modules.upgrader.host.pathset.restore import Restorer
from modules.upgrader.keadm import main
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost, program
from tests.support.upgrader.keadm import keadm, settings

Make = Callable[..., EdgeHost]
DAMAGES = 'echo damage >> "$state/../../../etc/kubeedge/backup/v1.22.0/edgecore"; exit 1'


def failed(host: EdgeHost) -> str:
    """Run an upgrade whose rollback also fails, and return the reported error."""
    assert keadm(host, "upgrade", "edge", "--toVersion", NEW, "--force") == 1
    report = host.report()
    assert (report["event"], report["success"]) == ("Rollback", False)
    error_message = str(report["errorMessage"])
    assert len(error_message) <= 256
    assert "rollback failed: Backup" in error_message
    assert f"runs: nothing; on disk: {NEW}; to fix: " in error_message
    return error_message


def typed(host: EdgeHost, typed_text: str) -> int:
    """Run the repair command that the error suggests."""
    command, name, *words = shlex.split(typed_text.partition("to fix: ")[2])
    assert (command, name) == ("beehive", "keadm")
    return main([*words, *(("--force",) if words[0] == "upgrade" else ()), "--settings", settings(host)])


def test_damaged_backup_suggests_another_backup(edge: Make) -> None:
    host = edge(program(NEW, manner=DAMAGES))
    older = "v1.21.0"
    host.install(program(older))
    assert keadm(host, "backup", "edge") == 0
    host.install(program(OLD))
    error_message = failed(host)
    assert error_message.endswith(f"keadm rollback edge --historical-version {older}")
    assert typed(host, error_message) == 0
    assert host.runs() == older


def test_no_intact_backup_suggests_an_upgrade(edge: Make) -> None:
    host = edge(program(NEW, manner=DAMAGES))
    error_message = failed(host)
    assert error_message.endswith(f"keadm upgrade edge --toVersion {OLD}")
    host.offer(program(OLD), OLD)
    assert typed(host, error_message) == 0
    assert host.runs() == OLD


def test_intact_backup_is_suggested(
    edge: Make, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    host = edge(program(NEW, manner='echo 9 > "$database"; exit 1'))
    swap = type(host.host.program).swap

    def full(self: object, source: object, version: str, *, like_installed: bool) -> None:
        if version == OLD:
            raise OSError(28, "No space left on device")
        swap(self, source, version, like_installed=like_installed)  # type: ignore[arg-type]

    with monkeypatch.context() as patch:
        patch.setattr(type(host.host.program), "swap", full)
        patch.setattr(Restorer, "_put", lambda *_: full(None, None, OLD, like_installed=False))
        assert keadm(host, "upgrade", "edge", "--toVersion", NEW, "--force") == 1
    error_message = str(host.report()["errorMessage"])
    assert "rollback failed: No space left on device" in error_message
    assert error_message.endswith(
        f"runs: nothing; on disk: {NEW}; to fix: beehive keadm rollback edge --historical-version {OLD} --restore-data"
    )
    assert host.layout.database
    assert host.layout.database.read_text() == "9\n"
    host.layout.database.write_text("6")
    make_backup(host.host.files, host.layout, OLD, source=host.layout.backup(OLD) / "edgecore")
    assert keadm(host, "rollback", "edge", "--historical-version", OLD, "--restore-data", "--dry-run") == 0
    assert "edgecore.db (not the backup's, but the copy of 2" in capsys.readouterr().out
    assert typed(host, error_message) == 0
    assert host.runs() == OLD
    assert host.layout.database.read_text() == "7"
    output = capsys.readouterr().out
    assert "The restored data are not the backup's, but the copy of 2" in output
    host.layout.database.write_text("8")
    (back,) = (
        line.partition("To restore the backup's data, run: ")[2]
        for line in output.splitlines()
        if "To restore the backup's data, run: " in line
    )
    assert keadm(host, *shlex.split(back)[2:]) == 0
    assert "the backup's" not in capsys.readouterr().out
    assert host.layout.database.read_text() == "6"
