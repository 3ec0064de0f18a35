"""The service manager contract tests for systemd. They must only be run inside a test host."""

import contextlib
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from beehive.errors import UnavailableError
from modules.upgrader.host.services import systemd
from modules.upgrader.host.services.service import Service, ServiceManager
from modules.upgrader.host.services.systemd import SystemdServices
from tests.support.contracts.service_manager import Contract, script
from tests.support.tools.waiting import wait_until

_UNITS = Path("/run/systemd/system")


class UnitWriting(SystemdServices):
    """The production systemd manager, extended to write a unit file from a service's `argv`."""

    extra = ""

    def start(self, service: Service) -> None:
        unit = _UNITS / f"{service.name}.service"
        if service.argv and not unit.exists():
            command = " ".join(f'"{argument}"' for argument in service.argv)
            unit.write_text(f"[Service]\nType=exec\nExecStart={command}\n{self.extra}")
            subprocess.run(["systemctl", "daemon-reload"], check=True)
        super().start(service)


class TestSystemdServices(Contract):
    @pytest.fixture
    def manager(self) -> Iterator[UnitWriting]:
        _UNITS.mkdir(exist_ok=True)
        before = set(_UNITS.glob("*.service"))
        yield UnitWriting(start_timeout=5, stop_timeout=0.5)
        for unit in set(_UNITS.glob("*.service")) - before:
            subprocess.run(["systemctl", "kill", "-s", "KILL", unit.name], check=False)
            subprocess.run(["systemctl", "stop", unit.name], check=False)
            unit.unlink()
            subprocess.run(["systemctl", "reset-failed", unit.name], check=False, capture_output=True)
        subprocess.run(["systemctl", "daemon-reload"], check=True)

    def test_exit_is_visible_during_the_restart_delay(self, manager: UnitWriting, tmp_path: Path) -> None:
        """With `Restart=always` the unit is "activating" during the delay, but the exit must be reported at once."""
        manager.extra = "Restart=always\nRestartSec=60\n"
        service = Service("again", (str(script(tmp_path, "echo 'last words'\nexit 7")),))
        manager.start(service)
        wait_until(lambda: manager.status(service).exit_code == 7, "the end is seen")
        status = manager.status(service)
        assert (status.pid, status.restarts) == (0, 0)
        assert manager.log_tail(service, 1) == ["last words"]
        manager.stop(service)
        assert not manager.status(service).active

    @pytest.mark.parametrize("settings", ["", "Restart=always\nRestartSec=0\nStartLimitBurst=3\n"])
    def test_silent_start_does_not_show_the_log_of_the_start_before(self, manager, tmp_path, settings):
        """The old program logs in the second in which the new one starts."""
        manager.extra = settings
        service = Service("silent", (str(script(tmp_path, "while :; do echo old; sleep 0.01; done")),))
        manager.start(service)
        wait_until(lambda: manager.log_tail(service, 1) == ["old"], "the old program's line")
        (tmp_path / "program").unlink()
        script(tmp_path, "exit 1")
        time.sleep(1 - time.time() % 1)
        manager.restart(service)
        wait_until(lambda: manager.status(service).exit_code == 1, "the end")
        assert manager.log_tail(service, 5) == []

    @pytest.mark.parametrize("words", ["last words", "\x1b[31mred", "long " * 1000], ids=["text", "colour", "long"])
    def test_crash_is_quoted_while_the_automatic_restart_is_still_silent(self, manager, tmp_path, words):
        manager.extra = "Restart=always\nRestartSec=0\n"
        crashed = tmp_path / "crashed"
        next_second = 'now=$(date +%s); while [ "$(date +%s)" = "$now" ]; do sleep 0.01; done'
        text = f"[ -e {crashed} ] && exec sleep 60\ntouch {crashed}\n{next_second}\necho '{words}!'\nsleep 0.1\nexit 1"
        service = Service("restarted", (str(script(tmp_path, text)),))
        manager.start(service)
        wait_until(lambda: (status := manager.status(service)).restarts and status.pid, "the restart")
        assert manager.log_tail(service, 5) == [f"{words}!"]

    def test_explicit_start_resets_the_restart_count(self, manager: UnitWriting, tmp_path: Path) -> None:
        manager.extra = "Restart=always\nRestartSec=0\nStartLimitBurst=100\n"
        service = Service("dies", (str(script(tmp_path, "sleep 0.1\nexit 1")),))
        manager.start(service)
        wait_until(lambda: manager.status(service).restarts >= 2, "two restarts")
        manager.stop(service)
        manager.start(service)
        assert manager.status(service).restarts == 0
        manager.stop(service)

    def test_start_limit_does_not_block_a_start(self, manager: UnitWriting, tmp_path: Path) -> None:
        service = Service("limited", (str(script(tmp_path, "exit 1")),))
        for _ in range(8):  # systemd's limit is five starts in ten seconds.
            manager.start(service)
            wait_until(lambda: not manager.status(service).active, "the end")
        assert manager.status(service).exit_code == 1

    def test_launch_does_not_wait_for_dependencies(self, manager: UnitWriting, tmp_path: Path) -> None:
        first = _UNITS / "first.service"
        first.write_text("[Service]\nType=oneshot\nExecStart=/bin/sleep 60\n")
        later = _UNITS / "later.service"
        later.write_text("[Unit]\nAfter=first.service\n[Service]\nExecStart=/bin/sleep 60\n")
        subprocess.run(["systemctl", "daemon-reload"], check=True)
        subprocess.run(["systemctl", "start", "--no-block", "first"], check=True)
        manager.launch(Service("later"))
        assert not manager.status(Service("later")).active
        subprocess.run(["systemctl", "stop", "first"], check=True)
        wait_until(lambda: manager.status(Service("later")).active, "its turn")

    def test_dependents_are_the_running_units_that_a_stop_takes_down(self, manager: UnitWriting) -> None:
        needs = {"base": "", "a\\x2db": "Requires=base.service", "part": "PartOf=a\\x2db.service"}
        needs |= {"bound": "BindsTo=base.service", "idle": "Requires=base.service", "wants": "Wants=base.service"}
        for name, line in needs.items():
            (_UNITS / f"{name}.service").write_text(f"[Unit]\n{line}\n[Service]\nExecStart=/bin/sleep 60\n")
        subprocess.run(["systemctl", "daemon-reload"], check=True)
        subprocess.run(["systemctl", "start", *(f"{name}.service" for name in needs.keys() - {"idle"})], check=True)
        found = manager.dependents(Service("base"))
        assert set(found) == {"a\\x2db.service", "part.service", "bound.service"}
        manager.stop(Service("base"))
        wait_until(lambda: not manager.dependents(Service("base")), "their stop")
        manager.start(Service("base"))
        manager.launch_units(found)
        wait_until(lambda: set(manager.dependents(Service("base"))) == set(found), "their start")

    @pytest.mark.parametrize(
        ("own", "limit", "error"),
        [(0, 30, ""), (0, 1, r"not ready after 1 s \(the job\)"), (1, 30, r"not ready after 1s \(TimeoutStartSec\)")],
    )
    def test_slow_start_gets_the_units_timeout_up_to_the_limit(
        self, manager: UnitWriting, monkeypatch: pytest.MonkeyPatch, own: int, limit: int, error: str
    ) -> None:
        monkeypatch.setattr(systemd, "_MARGIN", 0.0)
        monkeypatch.setattr(manager, "_start_timeout", 0.5)
        manager.extra = f"ExecStartPre=/bin/sleep {60 if error else 1.5}\nTimeoutStartSec={own}\n"
        service = Service("slow", ("/bin/sleep", "60"), limit=limit, limit_name="the job")
        with pytest.raises(UnavailableError, match=error) if error else contextlib.nullcontext():
            manager.start(service)
        assert bool(manager.status(service).pid) is not bool(error)
        with pytest.raises(UnavailableError, match=error) if error else contextlib.nullcontext():
            manager.restart(service)
        assert bool(manager.status(service).pid) is not bool(error)

    def test_raised_stop_timeout_is_honoured(self, manager: UnitWriting, tmp_path: Path) -> None:
        manager.extra = "TimeoutStopSec=5min\nKillMode=mixed\n"
        text = f"trap 'sleep 1.5; touch {tmp_path}/flushed; exit' TERM\necho up\nwhile :; do sleep 0.1; done"
        service = Service("flushes", (str(script(tmp_path, text)),), limit=30)
        manager.start(service)
        wait_until(lambda: manager.log_tail(service, 1) == ["up"], "its first line")
        manager.stop(service)
        assert (tmp_path / "flushed").exists()

    @pytest.mark.parametrize("action", ["stop", "restart"])
    @pytest.mark.parametrize(
        ("timeout", "seconds", "kills"),
        [("infinity", 1.5, []), ("1", 60, ["saves after 1s (TimeoutStopSec)"])],
    )
    def test_service_may_finish_until_systemd_kills_it(self, manager, tmp_path, action, timeout, seconds, kills):
        manager.extra = f"TimeoutStopSec={timeout}\nKillMode=mixed\n"
        text = f"trap 'sleep {seconds}; touch {tmp_path}/saved; exit' TERM\necho up\nwhile :; do sleep 0.1; done"
        reported = []
        service = Service("saves", (str(script(tmp_path, text)),), limit=30, may_finish=True, on_kill=reported.append)
        manager.start(service)
        wait_until(lambda: manager.log_tail(service, 1) == ["up"], "its first line")
        getattr(manager, action)(service)
        assert (reported, (tmp_path / "saved").exists()) == (kills, not kills)

    def test_kill_at_the_units_limit_is_reported_after_a_quick_restart_command(self, manager, tmp_path):
        manager.extra = "TimeoutStopSec=1\n"
        reported = []
        text = "trap '' TERM\necho up\nwhile :; do sleep 0.1; done"
        service = Service("deaf", (str(script(tmp_path, text)),), limit=30, on_kill=reported.append)
        manager.start(service)
        wait_until(lambda: manager.log_tail(service, 1) == ["up"], "its first line")
        SystemdServices(start_timeout=5, stop_timeout=30).restart(service)
        assert reported == ["deaf after 1s (TimeoutStopSec)"]

    def test_unit_that_cannot_be_restarted_says_why(self, manager: UnitWriting) -> None:
        (_UNITS / "fixed.service").write_text("[Unit]\nRefuseManualStop=yes\n[Service]\nExecStart=/bin/true\n")
        (_UNITS / "masked.service").symlink_to("/dev/null")
        assert "RefuseManualStop" in manager.unit(Service("fixed")).problem
        assert "masked" in manager.unit(Service("masked")).problem
        assert "does not exist" in manager.unit(Service("nobody")).problem


def test_unwrapped_manager_reports_an_unknown_service_as_inactive(tmp_path: Path) -> None:
    manager: ServiceManager = SystemdServices(start_timeout=1, stop_timeout=1)
    assert not manager.status(Service("nobody")).active
