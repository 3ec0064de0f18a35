"""Tests running untrusted programs to learn their versions."""

import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from beehive.errors import RejectedError
from modules.clients.linux import kill
from modules.clients.oci import manifest
from modules.upgrader.config import Target
from modules.upgrader.host.program import version_probe
from modules.upgrader.host.program.version_probe import runs_from, version_of, version_of_running
from modules.upgrader.host.program.version_text import version_in


@pytest.fixture
def program(tmp_path: Path) -> Callable[[str], Path]:
    directory = tmp_path / "closed"
    directory.mkdir(mode=0o700)

    def write(text: str) -> Path:
        path = directory / "edgecore"
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)
        return path

    return write


@pytest.mark.parametrize(
    ("output", "version"),
    [
        ("KubeEdge v1.23.0\n", "v1.23.0"),
        ("k3s version v1.30.4+k3s1 (98262b5d)\ngo version go1.22.5\n", "v1.30.4+k3s1"),
        ("1.12.1", "v1.12.1"),
        ("v1.23.1-acme.5.", "v1.23.1-acme.5"),
        ("warning: libfoo.so.1.2.3 is old\nKubeEdge v1.23.0", "v1.23.0"),
        ("dial 10.0.0.1: permission denied\nKubeEdge v1.23.0", "v1.23.0"),
        ("no version here 1.2", ""),
        ("", ""),
    ],
)
def test_version_is_parsed_from_output(output: str, version: str) -> None:
    assert version_in(output) == version


def test_probe_works_in_a_private_directory(program: Callable[[str], Path]) -> None:
    assert version_of(program("echo KubeEdge v1.23.0"), 10) == "v1.23.0"


WHO = 'echo "v$(id -u).$(id -G | wc -w).$(env | grep -c BEEHIVE)"'


def test_probe_drops_privileges_groups_and_environment(
    program: Callable[[str], Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only root can switch user. Any other caller keeps its UID and groups."""
    monkeypatch.setenv("BEEHIVE_TOKEN", "hunter2")
    root, groups = os.geteuid() == 0, len({os.getegid(), *os.getgroups()})
    expected = "v65527.1.0" if root else f"v{os.geteuid()}.{groups}.0"
    assert version_of(program(WHO), 10) == expected


def test_probe_keeps_the_uid_when_not_root(program: Callable[[str], Path], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    assert version_of(program(WHO), 10).startswith(f"v{os.getuid()}.")


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("exit 3", "code 3 and printed no version"),
        ("sleep 60", "timed out after 0.3 s"),
        ("sleep 60 &\nexit 0", "timed out after 0.3 s"),
        ("kill -SEGV $$", "printed no version"),
    ],
)
def test_program_without_a_version_is_rejected_in_time(program: Callable[[str], Path], text: str, problem: str) -> None:
    with pytest.raises(RejectedError, match=problem):
        version_of(program(text), 0.3)


@pytest.mark.slow
def test_program_that_is_only_slow_gets_more_time_but_not_for_ever(program: Callable[[str], Path]) -> None:
    slow = 'end=$(($(date +%s) + 4)); while [ "$(date +%s)" -lt $end ]; do :; done; echo v1.2.3'
    assert version_of(program(slow), 2) == "v1.2.3"

    with pytest.raises(RejectedError, match="timed out"):
        version_of(program("while :; do :; done"), 0.2)


@pytest.mark.root(reason="it needs pgrep")
def test_endless_output_is_limited_and_children_are_killed(program: Callable[[str], Path]) -> None:
    marker = "31.4159"
    with pytest.raises(RejectedError):
        version_of(program(f"sleep {marker} &\nexec yes nonsense"), 5)
    assert not subprocess.run(["pgrep", "-f", f"sleep {marker}"], capture_output=True, check=False).stdout


def test_invalid_or_missing_executable_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "text").write_text("just words")
    (tmp_path / "text").chmod(0o755)
    with pytest.raises(RejectedError, match="cannot be run: Exec format error"):
        version_of(tmp_path / "text", 5)
    with pytest.raises(RejectedError, match="cannot be opened: No such file"):
        version_of(tmp_path / "absent", 5)


def test_running_elf_is_identified_by_inode(tmp_path: Path) -> None:
    placed = tmp_path / "bash"
    placed.write_bytes(Path("/bin/bash").read_bytes())
    placed.chmod(0o755)
    child = subprocess.Popen([placed, "-c", "read line"], stdin=subprocess.PIPE)
    try:
        assert runs_from(child.pid, Target(), placed)
        placed.rename(tmp_path / "old")
        placed.write_bytes(Path("/bin/bash").read_bytes())
        placed.chmod(0o755)
        assert not runs_from(child.pid, Target(), placed), "the same bytes under the same name are not the same file"
        assert version_of_running(child.pid, Target(), placed, 10).startswith("v5.")
    finally:
        child.kill()
        child.communicate()
    assert not runs_from(child.pid, Target(), placed)
    with pytest.raises(RejectedError, match="is gone"):
        version_of_running(child.pid, Target(), placed, 10)


def test_setresuid_number_is_known_for_every_architecture() -> None:
    of_32_bits = {"armv8l", "armv7l", "armv6l", "i686"}
    assert set(manifest._KERNEL_NAMES) - of_32_bits <= set(kill._SETRESUID)


def test_unkillable_program_is_rejected_without_waiting(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    child = subprocess.Popen(("/bin/sleep", "60"), stdout=subprocess.PIPE, start_new_session=True)

    def refuse(_group: int, _user: int | None) -> None:
        raise PermissionError("only with CAP_KILL")

    monkeypatch.setattr(version_probe, "kill_group", refuse)
    try:
        with pytest.raises(RejectedError, match=r"edgecore --version cannot be killed: only with CAP_KILL"):
            version_probe._end(child, "edgecore --version", 65534)
        assert child.poll() is None
    finally:
        child.kill()
        child.wait()
