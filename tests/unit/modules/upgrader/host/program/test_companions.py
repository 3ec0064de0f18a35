"""A release's further files are installed and rolled back with its program, wherever keadm is interrupted."""

import os
import re

import msgspec
import pytest

from beehive.errors import RejectedError
from modules.clients.file_digests import digest_of
from modules.upgrader.config import NamedTarget, target_problems
from modules.upgrader.host.backups import restorable
from modules.upgrader.host.layout import MANIFEST
from modules.upgrader.host.program.recorded import record_version, recorded_version
from modules.upgrader.host.program.tree import digest_of_tree
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.staging import published
from modules.upgrader.staging.stager import Extracted
from tests.support.fakes.memory_host import KillableFiles, Killed
from tests.support.upgrader.broker import FIRST, SECOND, Broker, put


def lay(directory, version):
    put(directory / "tool", version)
    put(directory / "lib" / version, version)


def staged(root, manner="good", **settings):
    host = Broker(root, KillableFiles(), companions=("/opt/a/tool", "/opt/a/lib"), **settings)
    plan, directory = host.stage(SECOND, manner), host.layout.upgrade(SECOND)
    lay(root / "opt/a", FIRST)
    lay(host.layout.upgrade(FIRST), FIRST)
    published._save(host, FIRST, "")
    lay(directory, SECOND)
    digests = {"tool": digest_of(directory / "tool"), "lib": digest_of_tree(directory / "lib")}
    put(directory / MANIFEST, msgspec.json.encode(Extracted(SECOND, "", None, plan.new_digest, 0, companions=digests)))
    return host, plan


def assert_only(host, version):
    top = host.layout.below("/opt/a")
    found = {str(path.relative_to(top)): path.read_text() for path in top.rglob("*") if path.is_file()}
    assert (host.memory.running, found) == (version, {"tool": version, f"lib/{version}": version})


def test_upgrade_and_requested_rollback(tmp_path):
    host, plan = staged(tmp_path)
    (tmp_path / "opt/a/tool").chmod(0o710)
    run_attempt(host, plan)
    assert_only(host, SECOND)
    assert (tmp_path / "opt/a/tool").stat().st_mode & 0o777 == 0o710
    host.roll_back()
    assert_only(host, FIRST)


@pytest.mark.parametrize(
    ("manner", "steps"),
    [
        ("good", "rename (tool|v1.1.0|installed|broker)$"),
        *(pytest.param(one, "", marks=pytest.mark.exhaustive) for one in ("good", "crash")),
    ],
)
@pytest.mark.timeout(600)
def test_no_interruption_leaves_a_mixture(tmp_path, manner, steps):
    host, plan = staged(tmp_path / "whole", manner)
    before = len(host.files.steps)
    run_attempt(host, plan)
    assert_only(host, SECOND if manner == "good" else FIRST)
    points = [at for at, step in enumerate(host.files.steps[before:]) if re.match(steps, step)]
    assert len(points) >= 3
    killed = 0
    for at in points:
        host, plan = staged(tmp_path / str(at), manner)
        host.files.kill_before = len(host.files.steps) + at
        try:
            run_attempt(host, plan)
        except Killed:
            killed += 1
        host.files.kill_before = -1  # A run may have a few steps fewer than the first one had.
        assert_only(host, run_attempt(host, plan).to_version)
    assert killed > 0.9 * len(points)


def test_changed_staged_companion_is_not_installed(tmp_path):
    host, plan = staged(tmp_path)
    put(host.layout.upgrade(SECOND) / "lib/more")
    assert "not those that were checked" in run_attempt(host, plan).reason
    assert_only(host, FIRST)


def test_companion_must_not_hold_the_program(tmp_path):
    host, _ = staged(tmp_path, executable="/opt/a/lib/x")
    with pytest.raises(RejectedError, match="holds /opt/a/lib/x"):
        restorable.check_paths(host)


@pytest.mark.parametrize(("setting", "rolled_back"), [("database", "old"), ("config", "old"), ("data_dir", "new")])
def test_named_path_in_a_companion_is_treated_as_anywhere_else(tmp_path, setting, rolled_back):
    host, plan = staged(tmp_path, **{setting: "/opt/a/lib/x"})
    file = put(tmp_path / "opt/a/lib/x", "old")
    assert (run_attempt(host, plan).step, file.read_text()) == ("Upgrade", "old")
    put(file, "new")
    for snapshot in host.layout.config_copies.glob("*.verified"):  # With it, the change would stay as an edit by hand.
        snapshot.unlink()
    assert (host.roll_back().to_version, file.read_text()) == (FIRST, rolled_back)


def test_edited_file_that_the_release_changes_too_is_refused(tmp_path):
    host, plan = staged(tmp_path)
    put(tmp_path / "opt/a/tool", "edited")
    assert "/opt/a/tool: changed on this host and in the release" in run_attempt(host, plan).reason


@pytest.mark.parametrize("path", ["tool", "/", "/opt/*", "/opt/a/..", "/opt/broker", "/opt/manifest.json"])
def test_invalid_companion(path):
    ((_, problem),) = target_problems({"a": NamedTarget(executable="/usr/bin/broker", companions=(path,))})
    assert problem.startswith("a.companions: ")


def test_recorded_version_follows_the_content_of_all_files(tmp_path):
    host, _ = staged(tmp_path)
    layout = host.layout
    record_version(host.files, layout, "v2.90")
    put(tmp_path / "opt/a/lib/__pycache__/x.pyc")
    assert recorded_version(layout, layout.executable) == "v2.90"
    put(tmp_path / "opt/a/tool", "edited")
    assert recorded_version(layout, layout.executable).startswith("v0.0.0+")
    put(tmp_path / "opt/a/tool", FIRST)
    assert recorded_version(layout, layout.executable) == "v2.90"


@pytest.mark.root(reason="it changes a file's owner")
def test_symlink_of_another_user_does_not_choose_what_is_replaced(tmp_path):
    host, plan = staged(tmp_path)
    link, other = tmp_path / "opt/a/tool", put(tmp_path / "etc/other", "kept")
    link.unlink()
    link.symlink_to(other)
    os.lchown(link, 1000, 1000)
    assert "who does not own /etc/other" in run_attempt(host, plan).reason
    assert other.read_text() == "kept"
