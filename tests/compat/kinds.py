"""Records what a release stores for each kind of change, by running that release's own tests against real software.

In those tests this file is a pytest plugin, and imports the release's code. It copies a host's files before each boot
and at the end, and the jobs of an API server before that is removed.
"""

import importlib
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.hosts.machine import Machine
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.build import KUBECTL, build

TESTS = {
    "pull": ("tests/integration/taskmanager/test_pull_jobs.py", "test_secret_is_refused"),
    "configuration": ("tests/integration/guides/test_guides.py", "test_upgrade_undo_and_change_a_setting"),
    "kubeadm": ("tests/integration/upgrader/test_kubeadm.py", "test_later_control_plane_keeps_its_new_pods"),
    "packages": ("tests/e2e/hosts/test_packages.py", "test_held_packages_survive and DebHost"),
    "hooks": ("tests/e2e/hosts/test_hooks_and_reboots.py", "test_failed_version_is_rolled_back"),
    "reboot": ("tests/e2e/hosts/test_hooks_and_reboots.py", "test_nodes_reboot_one_at_a_time"),
}
"""The file and the `-k` expression of the test that is recorded, by the name of its golden directory."""
_FILES = (
    "var/lib/beehive/journal/*/*.json",
    "var/lib/beehive/upgrader/records/*.json",
    "var/lib/beehive/upgrader/requests/*.json",
    "var/lib/beehive/upgrader/config-backups/*",
    "var/lib/beehive/upgrader/packages/*.json",
    "var/lib/beehive/upgrader/packages/transactions/*.json",
    "etc/kubeedge/**/manifest.json",
    "etc/kubeedge/**/unfinished.json",
)
_JOBS = ("imageprepulljobs", "configupdatejobs", "noderebootjobs")
_DEMOS = {
    "cmd/beehive_demo": "beehive_demo",
    "cmd/beehive_cli/demo": "beehive_cli.demo",
    "modules/demo": "modules.demo",
}
"""The directories in which the releases have the demo, with its package."""


def record(released, directory):
    """Write `kinds/` in the release's golden directory."""
    clone = directory / "clone"
    subprocess.run(["git", "clone", "-q", "--no-checkout", Path(__file__).parents[2], clone], check=True)
    subprocess.run(["git", "checkout", "-q", released.release.commit], cwd=clone, check=True)
    test = clone / TESTS["reboot"][0]  # It fails if it sees a job's status before that has any entries.
    test.write_text(test.read_text().replace("in status.node_status if", "in status.node_status or () if"))
    shutil.copy(__file__, clone / "record_kinds.py")
    path = os.pathsep.join(map(str, (clone, clone / "cmd", released.directory)))  # The last has the version's metadata.
    for name, (file, expression) in TESTS.items():
        environment = os.environ | {"PYTHONPATH": path, "RECORD_TO": str(released.release.golden / "kinds" / name)}
        command = [sys.executable, "-m", "pytest", "-q", "-p", "record_kinds", file, "-k", expression]
        subprocess.run(command, cwd=clone, env=environment, check=True)


@pytest.fixture(autouse=True)
def _record(monkeypatch, tmp_path):
    golden = Path(os.environ["RECORD_TO"])
    golden.mkdir(parents=True)

    def copy_files(root, moment):
        target = golden / f"{len(list(golden.glob('*/'))) + 1}-{moment}"
        for path in (path for pattern in _FILES for path in root.glob(pattern)):
            copy = target / path.relative_to(root)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_text(path.read_text().replace(str(tmp_path), "/recorded"))

    def copy_jobs(kubeconfig):
        get = [build(KUBECTL), "--kubeconfig", kubeconfig, "--cache-dir", tmp_path / "kubectl", "get", "-o", "json"]
        listed = (subprocess.run([*get, plural], capture_output=True, check=False) for plural in _JOBS)
        jobs = [job for done in listed if not done.returncode for job in json.loads(done.stdout)["items"]]
        (golden / "jobs.json").write_text(json.dumps(jobs, indent=1) + "\n")

    def before(owner, name, action):
        method = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda self: (action(self), method(self))[1])

    before(Machine, "power_on", lambda machine: copy_files(machine.mount(), "boot"))
    before(Machine, "remove", lambda machine: copy_files(machine.root, "end"))
    before(ApiServer, "remove", lambda server: copy_jobs(server.kubeconfig))
    # The tests run in the release's clone. A mere import could find today's demo instead.
    demo = next(name for path, name in _DEMOS.items() if Path(path, "cluster.py").exists())
    cluster_type = importlib.import_module(f"{demo}.cluster").Cluster
    before(cluster_type, "end", lambda cluster: copy_jobs(cluster.directory / "kubeconfig"))
    yield
    for state in sorted(tmp_path.rglob("var/lib/beehive")):
        copy_files(state.parents[2], "end")
