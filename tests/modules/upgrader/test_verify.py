"""A service that its manager calls up while its process does not run its program yet: waited for, within its time."""

import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from beehive.config import Duration
from beehive.errors import RejectedError
from modules.upgrader.config import Config, Target
from modules.upgrader.host.host import Host
from modules.upgrader.host.service import Service, Status
from modules.upgrader.tool.verify import verify

_VERSION = "v1.23.0"
_PROGRAM = f'#!/bin/sh\nif [ "$1" = --version ]; then echo KubeEdge {_VERSION}; exit; fi\nread nothing\n'


class Forked:
    """A service manager that calls its service up from the fork of its process on, as systemd does (Type=simple)."""

    def __init__(self, pid: int) -> None:
        self.pid = pid

    def status(self, service: Service) -> Status:
        del service
        return Status(active=True, pid=self.pid)


@pytest.fixture
def forked(tmp_path: Path) -> Iterator[Callable[[str], Host]]:
    """A host whose service runs this line of shell; `{program}` is the installed program."""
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


def test_one_that_is_on_its_way_to_its_program_is_waited_for(forked: Callable[[str], Host]) -> None:
    verify(forked("sleep 0.3; exec {program}"), _VERSION)


def test_one_that_never_gets_there_is_not_good(forked: Callable[[str], Host]) -> None:
    with pytest.raises(RejectedError, match=r"does not run .*/edgecore"):
        verify(forked("read nothing"), _VERSION)
