"""The wheel, installed as a user of the library installs it."""

import json
import re
import subprocess
import sys
import sysconfig
import venv

import pytest

from beehive.api.objects.nodeupgradejob import API_VERSION
from tests import TOP
from tests.support.manual.guides import titled
from tests.support.tools.waiting import wait_until


def run(*command, cwd):
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=240, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    """The Python of an environment with the wheel. It has this environment's libraries, but not the checkout."""
    directory = tmp_path_factory.mktemp("wheel")
    run(sys.executable, "-m", "hatchling", "build", "--target=wheel", "--directory", directory, cwd=TOP)
    venv.create(directory / "venv", symlinks=True)
    program = directory / "venv/bin/python"
    pip = (sys.executable, "-m", "pip", "--python", program)
    run(*pip, "install", "--no-deps", "--no-index", *directory.glob("*.whl"), cwd=directory)
    (packages,) = directory.glob("venv/lib/python*/site-packages")
    (packages / "libraries.pth").write_text(sysconfig.get_path("purelib"))
    return program


def test_documented_program_passes_mypy_and_runs(python, tmp_path):
    program, *_ = re.findall(r"```python\n(.*?)```", (TOP / "docs/bus-api.md").read_text(), re.DOTALL)
    (tmp_path / "counter.py").write_text(program)
    (tmp_path / "cloud.py").write_text("from modules.registry import MODULES\n\nprint(MODULES[0].name)\n")
    run(sys.executable, "-m", "mypy", "--strict", "--python-executable", python, "counter.py", "cloud.py", cwd=tmp_path)
    assert run(python, "counter.py", cwd=tmp_path) == "total: 42\n"


def test_module_of_ones_own_has_settings_and_hears_only_of_new_ends(python, own_apiserver, tmp_path):
    (tmp_path / "ourbeehive.py").write_text(titled("bus-api.md", "ourbeehive.py"))
    run(sys.executable, "-m", "mypy", "--strict", "--python-executable", python, "ourbeehive.py", cwd=tmp_path)
    (tmp_path / "cloud.yaml").write_text("reporter: {prefix: done}")
    assert "is valid" in run(python, "ourbeehive.py", "config", "check", "cloud.yaml", cwd=tmp_path)
    server = own_apiserver
    server.kubectl("apply", "-f", str(TOP / "configs/crd/nodeupgradejobs.yaml"))
    server.kubectl("wait", "--for=condition=Established", "crd", "--all")
    server.kubectl("create", "namespace", "kubeedge")
    for name in ("old", "new"):
        spec = {"version": "v1.2.3", "nodeNames": ["edge-1"]}
        server.apply({"apiVersion": API_VERSION, "kind": "NodeUpgradeJob", "metadata": {"name": name}, "spec": spec})

    def end(name):
        server.kubectl(
            "patch", "nuj", name, "--subresource=status", "--type=merge", "-p", '{"status":{"phase":"Completed"}}'
        )

    end("old")
    options = ("--mode", "cloud", "--modules", "informer,reporter", "--config", "cloud.yaml")
    settings = (f"informer.kubeconfig={server.kubeconfig}", f"runtime.data={tmp_path}", "runtime.admin.enable=false")
    command = [python, "ourbeehive.py", *options, *(f"--set={setting}" for setting in settings)]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as cloud:
        try:
            wait_until(
                lambda: server.get("/apis/coordination.k8s.io/v1/namespaces/kubeedge/leases")["items"], "a leader", 60
            )
            end("new")
            assert cloud.stdout.readline() == "done new Completed\n"
        finally:
            cloud.terminate()


def test_demo_imports_nothing_from_the_current_directory(python, tmp_path):
    for package in ("modules", "beehive", "beehive_cli", "msgspec"):
        (tmp_path / package).mkdir()
        (tmp_path / package / "__init__.py").write_text("raise SystemExit('the current directory was imported')\n")
    assert json.loads(run(python.with_name("beehive"), "demo", "--json", cwd=tmp_path))
