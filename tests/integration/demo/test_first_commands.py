"""What a newcomer types after `make demo`, and what an operator types on a system other than Linux."""

import contextlib
import random
import re
import signal
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from beehive_cli.root import run
from beehive_demo.hosts import program
from tests import TOP
from tests.support.servers.build import KUBECTL, build

pytestmark = [pytest.mark.timeout(600)]
WITHOUT_LINUX = (sys.executable, "-m", "tests.support.tools.without_linux")


def path_setting():
    return f"PATH={build(KUBECTL).parent}:/usr/bin:/bin"


@contextlib.contextmanager
def running(command, until):
    """Yield what a command prints up to the line with `until`, and then stop it."""
    with subprocess.Popen(command, cwd=TOP, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            printed = ""
            while until not in printed:
                line = process.stdout.readline()
                assert line, printed
                printed += line
            yield printed
        finally:
            process.send_signal(signal.SIGTERM)
            process.communicate(timeout=120)


def demo(*arguments):
    return running(
        ("env", path_setting(), Path(sys.executable).with_name("beehive"), "demo", *arguments), "Press Ctrl-C"
    )


def completed(*command, cwd=TOP):
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=120, check=False)
    assert "has no attribute" not in done.stdout + done.stderr
    return done


def succeeds(*command, cwd=TOP):
    done = completed(*command, cwd=cwd)
    assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
    return done.stdout


def paste_hints(printed, directory):
    """Run each suggested command in another directory, and return their number. Further demos only show their help."""
    hints = re.findall(r"^   +((?:\S*beehive|kubectl) .*)", printed.partition("Try ")[2], re.MULTILINE)
    for hint in hints:
        command = hint if "--kubeconfig" in hint else f"{hint} --help"
        done = completed("env", path_setting(), f"HOME={directory}", "sh", "-c", command, cwd=directory)
        needs_person = done.stdout.startswith("Needs a person:")  # `beehive status` says so with its exit code too.
        assert done.returncode == (1 if needs_person else 0), f"{command}\n{done.stdout}{done.stderr}"
        assert done.stdout
    return len(hints)


@pytest.fixture(scope="module")
def kept():
    with demo("--scenario", "stages", "--keep") as printed:
        yield printed


@pytest.mark.exhaustive
def test_hints_can_be_pasted(kept, tmp_path):
    assert paste_hints(kept, tmp_path) == 8


@pytest.mark.exhaustive
@pytest.mark.parametrize(("arguments", "hints"), [(["--ui"], 5), (["--keep", "--scenario", "config"], 8)])
def test_hints_of_the_page_and_of_a_job_can_be_pasted(tmp_path, arguments, hints):
    with demo(*arguments) as printed:
        assert paste_hints(printed, tmp_path) == hints


def test_operators_commands_need_no_linux(kept):
    cluster = ("--kubeconfig", re.search(r"--kubeconfig (\S+)", kept)[1])
    for command in (
        "job create again --version v1.23.0 --nodes edge-1 --yes",
        "job watch again",
        "rollout describe demo",
        "node list",
        "doctor",
    ):
        assert succeeds(*WITHOUT_LINUX, *command.split(), *cluster)
    with running((*WITHOUT_LINUX, "ui", *cluster), "http://") as printed:
        assert "<html" in httpx.get(re.search(r"http://[^\s/]+", printed)[0], timeout=60, trust_env=False).text


def test_images_are_built_without_linux(tmp_path):
    file, image, layout = tmp_path / "edgecore", "registry.example/edgecore", ("--layout", tmp_path / "layout")
    for version in ("v1.22.0", "v1.23.0"):
        file.write_bytes(program(version, 7) + random.Random(0).randbytes(100_000))
        release = ("--target", "edgecore", "--version", version, "--arch", "amd64", file)
        assert "sha256:" in succeeds(*WITHOUT_LINUX, "image", "build", "--image", image, *layout, *release)
    assert "Stored" in succeeds(
        *WITHOUT_LINUX, "image", "delta", image, *layout, "--from", "v1.22.0", "--to", "v1.23.0"
    )


def test_demo_refuses_other_systems_in_one_line(monkeypatch, capsys):
    monkeypatch.setattr(sys, "platform", "darwin")
    assert run(["demo"]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert "The demo needs Linux" in line
