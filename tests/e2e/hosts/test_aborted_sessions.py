"""Tests that a test session stops the hosts left by an aborted session, and no others."""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.hosts import groups, leftovers, remains

_SESSION = """
import os, sys
from pathlib import Path
from tests.support.hosts import remains
from tests.support.hosts.machine import Machine
from tests.support.hosts.root import base_image

directory = Path(sys.argv[1])
remains.record_process(directory / remains.OWNER, os.getpid())
host = Machine(directory / "h0", base_image())
host.boot()
print(host.name, flush=True)
sys.stdin.read()
"""


@pytest.fixture
def parent() -> Iterator[Path]:
    made = Path(tempfile.mkdtemp(prefix="beehive-remains-"))
    yield made
    remains.stop_abandoned_hosts(made)
    shutil.rmtree(made)


def test_hosts_of_an_aborted_session_are_cleaned_up(parent: Path) -> None:
    directory = parent / f"{remains.PREFIX}cut-off"
    directory.mkdir()
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", _SESSION, directory], stdin=pipe, stdout=pipe, text=True) as session:
        assert session.stdout
        name = session.stdout.readline().strip()
        assert name, "it has booted its host"
        assert remains.stop_abandoned_hosts(parent) == [], "it is at work"
        session.kill()
    assert leftovers.found(directory), "killed, it left its host running"
    assert remains.stop_abandoned_hosts(parent) == [str(directory)]
    assert leftovers.found(directory) == []
    assert groups.left(name) == []


def test_reused_pid_is_ignored(tmp_path: Path) -> None:
    place = tmp_path / remains.HOST
    remains.record_process(place, os.getpid())
    assert remains.live_processes(place) == [os.getpid()]
    head, line = place.read_text().splitlines()
    place.write_text(f"{head}\n{line.split()[0]} {int(line.split()[1]) - 1}\n")
    assert remains.live_processes(place) == [], "it started at another moment"
    place.write_text(f"another-boot\n{line}\n")
    assert remains.live_processes(place) == [], "it was of another boot"
