"""Tests that verification waits for a service that is reported as active before it has executed its binary."""

import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from beehive.config import Duration
from beehive.errors import RejectedError
from modules.upgrader.attempt.verify import verify
from modules.upgrader.config import Config, Target
from modules.upgrader.host.host import Host
from modules.upgrader.host.services.service import Service, Status, Unit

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
