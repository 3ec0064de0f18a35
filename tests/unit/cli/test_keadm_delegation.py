"""The `keadm` that pip installs does not hide KubeEdge's."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

OURS = Path(sys.executable).with_name("keadm")


def keadm(directories, *arguments):
    environment = {"PATH": os.pathsep.join(map(str, directories))}
    return subprocess.run([OURS, *arguments], env=environment, capture_output=True, text=True, timeout=60, check=False)


@pytest.fixture
def path(tmp_path):
    """Return a PATH with Beehive's keadm, a second installation, the first again, and another keadm."""
    for name in ("second", "other"):
        (tmp_path / name).mkdir()
    shutil.copy(OURS, tmp_path / "second")
    (tmp_path / "other/keadm").write_text('#!/bin/sh\nprintf "<%s>" "$@"\nexit 7\n')
    (tmp_path / "other/keadm").chmod(0o755)
    return [OURS.parent, tmp_path / "second", OURS.parent, tmp_path / "other"]


@pytest.mark.parametrize(
    "arguments",
    [
        ("join", "--token", "a b"),
        ("upgrade", "cloud"),
        ("ctl", "get", "pod"),
        ("config-update", "--set", "a=b"),
        ("upgrade", "cloud", "--profile", "edge", "--help"),
    ],
)
def test_unknown_subcommand_goes_to_next_keadm(path, arguments):
    done = keadm(path, *arguments)
    assert (done.returncode, done.stdout) == (7, "".join(f"<{argument}>" for argument in arguments))


@pytest.mark.parametrize(
    "arguments", [("--help",), ("rollback", "edge", "--help"), ("upgrade", "--force", "edge", "-h"), ("targets", "-h")]
)
def test_own_subcommands_are_not_delegated(path, arguments):
    done = keadm(path, *arguments)
    assert (done.returncode, done.stdout.startswith("usage: keadm")) == (0, True)


@pytest.mark.parametrize("arguments", [("upgrade", "--toVerion", "v1", "edge"), ("rollback", "edge", "-x"), ("ctl",)])
def test_mistake_in_own_subcommand_is_not_delegated(path, arguments):
    done = keadm(path, *arguments)
    assert (done.returncode, done.stderr.startswith("usage: keadm")) == (2, True)


def test_unknown_subcommand_without_other_keadm_is_usage_error(path):
    done = keadm(path[:-1], "join")
    assert (done.returncode, "invalid choice: 'join'" in done.stderr) == (2, True)
