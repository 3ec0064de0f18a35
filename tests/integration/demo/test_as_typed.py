"""kubectl and the list commands against a demo that is left running, and `job plan` against a real registry."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from beehive_demo.children import COMMAND, Child
from tests import TOP
from tests.support.contracts.v1alpha1 import SAMPLE, apply_sample
from tests.support.fleets.real_agents import beehive
from tests.support.servers.build import KUBECTL, build
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def kubeconfig(tmp_path_factory):
    log = tmp_path_factory.mktemp("kept") / "demo.out"
    demo = Child("the demo", (str(Path(sys.executable).with_name("beehive")), "demo", "--keep"), log)
    try:
        wait_until(lambda: "Press Ctrl-C" in log.read_text(), "The end of the demo's job", 180, demo)
        yield re.search(r"--kubeconfig (\S+)", log.read_text())[1]
    finally:
        demo.end(60)


@pytest.fixture
def kubectl(kubeconfig, tmp_path):
    def run(*arguments, stdin=None, fails=False):
        command = (build(KUBECTL), "--kubeconfig", kubeconfig, "--cache-dir", tmp_path, *arguments)
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
        assert bool(done.returncode) == bool(done.stderr) == fails, done.stderr
        return done.stdout + done.stderr

    return run


def test_kubeedges_sample_applies(kubectl):
    kubectl("label", "node", "edge-2", "node-role.kubernetes.io/edge-")  # Its upgrade would fail the job again.
    assert "edge-1" in [entry["nodeName"] for entry in apply_sample(kubectl)["status"]["status"]]
    assert 'unknown field "spec.suspend"' in kubectl(
        "create", "-f", "-", stdin=f"{SAMPLE}  suspend: true\n", fails=True
    )


def test_our_examples_apply_twice(kubectl):
    examples = [*(TOP / "configs/examples").glob("*.yaml"), *(TOP / "configs/examples/rollouts").glob("*.yaml")]
    files = [f"--filename={path}" for path in examples]
    assert kubectl("apply", *files).count(" created") == len(examples)
    assert " created" not in kubectl("apply", *files)
    listed = kubectl("get", *files, "-o", "yaml")  # kubectl validates a List by itself.
    kubectl("create", "--dry-run=client", "-f", "-", stdin=listed)
    kubectl("delete", *files, "--wait=false")


@pytest.mark.parametrize("noun", ["job", "rollout", "node"])
def test_list_is_filtered_and_watched(kubectl, kubeconfig, tmp_path, noun):
    template = ("--version", "v1.23.0", "--selector", "nobody", "--yes", "--kubeconfig", kubeconfig)
    if noun == "node":
        resource, first, second = "node", "edge-1", "edge-3"
    else:
        resource, first, second = {"job": "nuj", "rollout": "nro"}[noun], "first", "second"
        assert [beehive(noun, "create", name, *template).returncode for name in (first, second)] == [0, 0]
    kubectl("label", resource, first, "shown=yes")
    listing = (noun, "list", "-l", "shown=yes", "--kubeconfig", kubeconfig)
    assert [line.split()[0] for line in beehive(*listing, "--no-headers").stdout.splitlines()] == [first]
    watch = Child("the watch", (*COMMAND, *listing, "-w"), tmp_path / "watch.out")
    try:
        wait_until(lambda: first in watch.log.read_text(), "The list", 60, watch)
        kubectl("label", resource, second, "shown=yes")
        wait_until(lambda: second in watch.log.read_text(), "The change", 60, watch)
    finally:
        watch.end()
    names = [line.split()[0] for line in watch.log.read_text().splitlines()]
    assert (names.count("NAME"), set(names)) == (1, {"NAME", first, second})


def test_plan_says_whether_the_image_exists(kubeconfig, registry):
    registry.push("planned", "v1.24.0", [{"/usr/local/bin/edgecore": b"program"}])

    def plan(version, host=registry.address):
        options = ("--version", version, "--image", f"{host}/planned", "--nodes", "edge-1", "--kubeconfig", kubeconfig)
        return json.loads(beehive("job", "plan", *options, "-o", "json").stdout)

    assert plan("v1.24.0")["image"]["state"] == "Found"
    missing = plan("v1.25.0")
    assert (missing["image"]["state"], missing["groups"][0]["outcome"]) == ("Missing", "will try")
    assert "planned:v1.25.0 is missing" in missing["image"]["message"]
    assert plan("v1.24.0", "127.0.0.1:9")["image"]["state"] == "NotChecked"
