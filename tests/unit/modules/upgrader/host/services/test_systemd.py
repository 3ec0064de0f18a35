"""Tests that an unresponsive systemd, as during its re-execution, is not mistaken for a service failure."""

from collections.abc import Callable
from pathlib import Path

import pytest

from beehive.errors import UnavailableError
from modules.upgrader.host.services import systemd
from modules.upgrader.host.services.service import Service
from modules.upgrader.host.services.systemctl_show import read_status
from modules.upgrader.host.services.systemd import SystemdServices

EDGECORE = Service("edgecore")
_SYSTEMCTL = """#!/bin/sh
# Says that the connection was lost where `lost` names the command; a line there is one failure.
echo "$1" >> {directory}/asked
if [ "$(sed -n 1p {directory}/lost)" = "$1" ]; then
    sed -i 1d {directory}/lost
    echo "Failed to wait for response: Connection reset by peer" >&2
    exit 1
fi
case $1 in
    start) echo active > {directory}/state ;;
    stop) echo inactive > {directory}/state ;;
    show) echo "ActiveState=$(cat {directory}/state)"; echo "MainPID=4021" ;;
esac
"""


@pytest.fixture
def losing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., SystemdServices]:
    """Return a factory for managers whose `systemctl` loses its connection on the given commands, in order."""
    program = tmp_path / "systemctl"
    program.write_text(_SYSTEMCTL.format(directory=tmp_path))
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(systemd, "_BOOTED", tmp_path)

    def make(state: str, *lost: str) -> SystemdServices:
        (tmp_path / "state").write_text(state)
        (tmp_path / "lost").write_text("".join(f"{one}\n" for one in lost))
        return SystemdServices(start_timeout=5, stop_timeout=5)

    return make


def asked(directory: Path) -> list[str]:
    return (directory / "asked").read_text().split()


def test_status_is_retried(losing: Callable[..., SystemdServices]) -> None:
    status = losing("active", "show", "show", "show").status(EDGECORE)
    assert (status.active, status.pid) == (True, 4021)


def test_persistent_failure_raises(losing: Callable[..., SystemdServices], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(systemd, "_UNRESPONSIVE_TIMEOUT", 0.3)
    with pytest.raises(UnavailableError, match="Connection reset by peer"):
        losing("active", *["show"] * 1000).status(EDGECORE)


def test_start_is_retried(losing: Callable[..., SystemdServices]) -> None:
    manager = losing("inactive", "start", "show")
    manager.start(EDGECORE)
    assert manager.status(EDGECORE).active


def test_lost_stop_is_retried_without_sigkill(losing: Callable[..., SystemdServices], tmp_path: Path) -> None:
    manager = losing("active", "stop", "show")
    manager.stop(EDGECORE)
    assert not manager.status(EDGECORE).active
    assert "kill" not in asked(tmp_path)


@pytest.mark.parametrize("state", ["active", "reloading", "refreshing"])
def test_service_that_reloads_or_refreshes_its_mounts_is_running(state):
    status = read_status(f"ActiveState={state}\nMainPID=4021\n")
    assert (status.active, status.pid) == (True, 4021)
