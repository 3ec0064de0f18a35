"""Run the guide "Run everything by hand" as written, in a network namespace because it uses the fixed ports."""

import contextlib
import os
import re
import signal
import subprocess
from pathlib import Path

import pytest

from tests.support.fleets.real_agents import TOP
from tests.support.servers.apiserver import ApiServer, remove_directory
from tests.support.servers.build import KUBECTL, build

_LOOK = """
python3 -c 'import urllib.request as u; print(u.urlopen("http://127.0.0.1:10350/readyz?verbose").read().decode())'
kubectl get nodeupgradejobs.v1alpha1.operations.kubeedge.io first || echo v1alpha1 was refused
"""


@pytest.fixture
def server(own_network, tmp_path_factory):
    directory = tmp_path_factory.mktemp("apiserver")
    started = ApiServer.started(directory)
    yield started
    started.remove()
    remove_directory(directory)


def end_program(directory):
    """Stop the sample program that the guide's commands started, and its `sleep`."""
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            words = (process / "cmdline").read_text().split("\0")
            if any(word.startswith(f"{directory}/") and word.endswith("/bin/edgecore") for word in words[:2]):
                os.killpg(int(process.name), signal.SIGKILL)


@pytest.mark.timeout(300)
@pytest.mark.exhaustive
def test_by_hand_works_as_written(server, tmp_path):
    section = (TOP / "docs/development/by-hand.md").read_text()
    *steps, clean_up = re.findall(r"^```\w*\n(.*?)^```", section, re.MULTILINE | re.DOTALL)
    environment = {
        "PATH": f"{build(KUBECTL).parent}:/usr/bin:/bin", "HOME": str(tmp_path), "TMPDIR": str(tmp_path),
        "KUBECONFIG": str(server.kubeconfig),
    }  # fmt: skip
    script = "".join((*steps, _LOOK.replace("python3", ".venv/bin/python"), clean_up, "wait $agent\nwait $cloud\n"))
    output = tmp_path / "terminal.txt"
    with output.open("w") as terminal:
        shell = subprocess.Popen(
            ["bash", "-e", "-o", "pipefail", "-c", script], cwd=TOP, env=environment, stdin=subprocess.DEVNULL,
            stdout=terminal, stderr=terminal, start_new_session=True,
        )  # fmt: skip
    try:
        with contextlib.suppress(subprocess.TimeoutExpired):
            shell.wait(240)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        shell.wait()
        end_program(tmp_path)
    printed = output.read_text()
    assert shell.returncode == 0, printed + "".join(log.read_text()[-3000:] for log in tmp_path.glob("*/*.log"))
    assert "\nKubeEdge v1.23.0\n" in printed
    assert "v1alpha1 was refused" in printed
    assert re.search(r"\[!\] admission v1alpha1 jobs fail .* set admission.register.url", printed)
