"""Verification waits for a service that has yet to execute its binary, and begins again after a requested restart."""

import contextlib
import signal
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from beehive.config import Duration
from beehive.errors import RejectedError
from modules.upgrader.attempt.verify import verify
from modules.upgrader.config import Config, Target
from modules.upgrader.host.host import Host
from modules.upgrader.host.services.service import EndCause, RunEnd, Service, Status, Unit

_VERSION = "v1.23.0"
_PROGRAM = f'#!/bin/sh\nif [ "$1" = --version ]; then echo KubeEdge {_VERSION}; exit; fi\nread nothing\n'


class Forked:
    """A service manager that reports its service as active from the fork on, as systemd does for Type=simple."""

    def __init__(self, pid: int) -> None:
        self.pid = pid

    def unit(self, service: Service) -> Unit:
        return Unit()

    def status(self, service: Service) -> Status:
        del service
        return Status(active=True, pid=self.pid)


@pytest.fixture
def forked(tmp_path: Path) -> Iterator[Callable[[str], Host]]:
    """Yield a factory for hosts whose service runs a shell command, in which `{program}` is the installed binary."""
    made: list[subprocess.Popen[bytes]] = []
    program = tmp_path / "edgecore"
    program.write_text(_PROGRAM)
    program.chmod(0o755)

    def make(line: str) -> Host:
        process = subprocess.Popen(["/bin/sh", "-c", line.format(program=program)], stdin=subprocess.PIPE)
        made.append(process)
        config = Config(
            target=Target(format="any", executable=str(program)), soak=Duration(0.1), start_timeout=Duration(2)
        )
        return Host(config, services=Forked(process.pid))  # type: ignore[arg-type]

    yield make
    for process in made:
        process.kill()
        process.communicate()


def test_verify_waits_for_the_exec(forked: Callable[[str], Host]) -> None:
    verify(forked("sleep 0.3; exec {program}"), _VERSION)


def test_verify_fails_if_the_exec_never_happens(forked: Callable[[str], Host]) -> None:
    with pytest.raises(RejectedError, match=r"does not run .*/edgecore"):
        verify(forked("read nothing"), _VERSION)


class Restarted(Forked):
    """A manager whose service gets a new run during each soak, for each of the causes in turn."""

    def __init__(self, pid, causes):
        super().__init__(pid)
        self._causes = list(causes)
        self._ends = []
        self._is_stopping = False

    def soak_begins(self):
        self._is_stopping = bool(self._causes)

    def status(self, service):
        status = Status(active=True, pid=self.pid, run=f"run {len(self._ends)}", stopping=self._is_stopping)
        if self._is_stopping:
            self._is_stopping = False
            self._ends.append(RunEnd(status.run, self._causes.pop(0), at=0))
        return status

    def ends(self, service):
        return self._ends

    def log_tail(self, service, lines):
        return []


@pytest.mark.parametrize(
    ("causes", "error"),
    [
        ([EndCause.REQUESTED] * 2, None),
        ([EndCause.REQUESTED] * 3, "was told to restart 3 times"),
        ([EndCause.FAILED], "stopped"),
        ([EndCause.REQUESTED, EndCause.EXITED], "stopped"),
    ],
)
def test_only_a_requested_restart_begins_the_soak_again_and_at_most_twice(forked, causes, error):
    host = forked("exec {program}")
    host.services = Restarted(host.services.pid, causes)
    with pytest.raises(RejectedError, match=error) if error else contextlib.nullcontext():
        verify(host, _VERSION, on_active=host.services.soak_begins)


class Aborted(Forked):
    """A manager whose watchdog aborts the service during the soak. The stop lasts for this many queries."""

    def __init__(self, pid, queries):
        super().__init__(pid)
        self._queries = queries
        self._is_aborted = False

    def soak_begins(self):
        self._is_aborted = True

    def status(self, service):
        if not self._is_aborted:
            return Status(active=True, pid=self.pid)
        self._queries -= 1
        if self._queries >= 0:
            return Status(active=True, pid=self.pid, stopping=True)
        return Status(active=False, signal=signal.SIGABRT)

    def log_tail(self, service, lines):
        return []


@pytest.mark.parametrize(("queries", "error"), [(3, "was killed by SIGABRT"), (10**9, "with an unknown exit code")])
def test_failure_says_how_a_stopping_service_has_ended_unless_the_stop_hangs(forked, monkeypatch, queries, error):
    if queries > 3:
        monkeypatch.setattr("modules.upgrader.attempt.verify._EXIT_TIMEOUT", 0)
    host = forked("exec {program}")
    host.services = Aborted(host.services.pid, queries)
    with pytest.raises(RejectedError, match=error):
        verify(host, _VERSION, on_active=host.services.soak_begins)
