"""Tests keadm's log file in /var/log/kubeedge."""

from collections.abc import Callable

import pytest

from tests.support.fakes.edge_host import NEW, EdgeHost, program
from tests.support.upgrader.keadm import keadm

Make = Callable[..., EdgeHost]
UPGRADE = ("upgrade", "edge", "--toVersion", NEW, "--force")


def test_log_has_phases_and_result_but_no_secrets(edge: Make) -> None:
    host = edge(program(NEW, manner="echo password=hunter2 wrong; exit 7"))
    assert keadm(host, *UPGRADE) == 1
    place = host.layout.logs / "keadm.log"
    text = place.read_text()
    for part in (
        "started: Upgrade v1.22.0 -> v1.23.0, manual", "phase swap started",
        "verify failed: v1.23.0 exited with code 7",
        "phase undo-restore started", "finished: rolled back: v1.23.0 exited with code 7",
    ):  # fmt: skip
        assert part in text
    assert "hunter2" not in text
    assert place.stat().st_mode & 0o777 == 0o600


def test_log_is_appended_to_and_rotated(edge: Make, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("modules.upgrader.keadm.logfile.MAX_SIZE", 2000)
    host = edge()
    for _ in range(3):
        assert keadm(host, *UPGRADE) == 0
        assert keadm(host, "rollback", "edge") == 0
    files = sorted(path.name for path in host.layout.logs.glob("keadm.log*"))
    assert files == ["keadm.log", "keadm.log.1"]
    assert all((host.layout.logs / name).stat().st_size <= 2000 for name in files)
    assert "finished: rolled back" in (host.layout.logs / "keadm.log").read_text()


def test_unwritable_log_does_not_stop_the_upgrade(edge: Make) -> None:
    host = edge()
    (host.layout.logs / "keadm.log").mkdir(parents=True)
    assert keadm(host, *UPGRADE) == 0
    assert host.runs() == NEW
