"""Tests upgrades, rollbacks and power losses for a target that is a directory behind a symlink, like Beehive itself."""

import json
import os
from pathlib import Path

import pytest
from msgspec.structs import replace

from beehive.errors import RejectedError
from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.record import load_record, open_records, save_record
from modules.upgrader.host.backups.backup import load_backup
from modules.upgrader.host.backups.backup_writer import make_backup
from modules.upgrader.host.program.tree import digest_of_tree
from modules.upgrader.keadm.attempts import executor_of, finish
from modules.upgrader.keadm.recovery import at_boot
from modules.upgrader.versions.prune import prune_versions
from tests.support.fakes.memory_host import NEW, OLD, TREE, Killed, MemoryHost, lay_tree

GOOD, CRASHING = f"{NEW} good", f"{NEW} crash"
KEY = "6b1f-0"


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    """Skip fsync and silence the log. The tests in `tests/e2e/hosts` cover the loss of unsynced data."""
    monkeypatch.setattr("os.fsync", lambda _: None)
    caplog.set_level("CRITICAL", logger="beehive.tool")


def tree_host(root: Path, new: str = GOOD) -> MemoryHost:
    host = MemoryHost(root, new, target=TREE)
    host.files.directory(host.layout.etc)
    return host


def run(host: MemoryHost) -> AttemptResult:
    return finish(host, executor_of(host, KEY, load_record(host.layout, KEY) or host.record()))


def linked(host: MemoryHost, link: Path | None) -> str:
    """Return the version that a symlink points to, asserting that all files in the directory match it."""
    assert link
    version = (link / "edgecore").read_text().split()[0]
    assert {(link / part).read_text() for part in ("lib/part", "lib/deep/part", "lib/same")} == {version}
    return version


def assert_good(host: MemoryHost, result: AttemptResult) -> None:
    """Assert that the service, the target link and keadm's link all use the same working version."""
    assert result.ok, result
    there = NEW if result.step == "Upgrade" else OLD
    assert (linked(host, host.layout.link), linked(host, host.layout.tool_link), host.memory.running) == (there,) * 3
    assert host.layout.link
    assert not list(host.layout.link.parent.glob(".*"))
    assert not open_records(host.layout)


def test_upgrade_copies_the_tree_then_switches_the_link(tmp_path: Path) -> None:
    host = tree_host(tmp_path)
    assert host.layout.link
    digest = digest_of_tree(host.layout.artefact(NEW)).partition(":")[2]
    assert_good(host, run(host))
    assert not host.layout.artefact(NEW).exists()
    assert os.readlink(host.layout.link) == f"{NEW}-{digest[:12]}"
    assert host.disk.steps.count("rename current") == 1
    assert host.disk.steps.index("stop edgecore") > host.disk.steps.index(f"rename {NEW}-{digest[:12]}"), (
        "what takes long is done while the old version still runs"
    )
    assert json.loads(host.layout.report.read_text())["success"]


def test_rollback_only_switches_the_link(tmp_path: Path) -> None:
    host = tree_host(tmp_path, CRASHING)
    result = run(host)
    assert (result.step, result.code) == ("RollBack", "RolledBack")
    assert "exited with code 1" in result.reason
    assert_good(host, result)
    assert host.disk.steps.count("rename current") == 2
    assert host.layout.link
    assert os.readlink(host.layout.link) == "0-installed"


@pytest.mark.exhaustive
@pytest.mark.parametrize("new", [GOOD, CRASHING])
def test_power_loss_at_any_step_leaves_a_complete_tree(tmp_path: Path, new: str) -> None:
    measured = tree_host(tmp_path / "measured", new)
    run(measured)
    steps = len(measured.disk.steps)
    assert steps > 80
    for step in range(0, steps, 2):
        host = tree_host(tmp_path / f"host-{step}", new)
        host.disk.kill_before = len(host.disk.steps) + step
        with pytest.raises(Killed):
            run(host)
        host.memory.running = ""
        at_boot(host)
        assert host.program.digest() in (host.plan().old_digest, host.plan().new_digest)
        host.memory.boot()
        if load_record(host.layout, KEY):
            assert_good(host, run(host))


def test_damaged_installed_tree_is_replaced_not_modified(tmp_path: Path) -> None:
    """Processes may be running from the damaged directory, so it must not be removed."""
    host = tree_host(tmp_path)
    make_backup(host.files, host.layout, OLD)
    copy = host.layout.backup(OLD) / "edgecore"
    assert host.layout.link
    for _ in range(2):
        before = os.readlink(host.layout.link)
        (host.layout.link / "lib" / "part").write_text("damage")
        host.program.swap(copy, OLD, like_installed=False)
        assert os.readlink(host.layout.link) != before
        assert host.layout.link.with_name(before).is_dir()
        assert linked(host, host.layout.link) == OLD


@pytest.mark.parametrize("damage", ["content", "more", "less", "mode", "link"])
def test_any_change_in_a_saved_tree_is_detected(tmp_path: Path, damage: str) -> None:
    host = tree_host(tmp_path)
    make_backup(host.files, host.layout, OLD)
    load_backup(host.layout, OLD)
    lib = host.layout.backup(OLD) / "edgecore" / "lib"
    match damage:
        case "content":
            (lib / "part").write_text("other")
        case "more":
            (lib / "another").write_text("")
        case "less":
            (lib / "part").unlink()
        case "mode":
            (lib.parent / "edgecore").chmod(0o640)
        case _:
            (lib / "same").unlink()
            (lib / "same").symlink_to("deep/part")
    with pytest.raises(RejectedError, match="is damaged: edgecore does not match the digest"):
        load_backup(host.layout, OLD)


def test_modes_and_links_survive_backup_and_restore(tmp_path: Path) -> None:
    host = tree_host(tmp_path)
    assert host.layout.link
    installed = host.layout.link.resolve()
    (installed / "lib" / "deep").chmod(0o701)
    (installed / "lib" / "part").chmod(0o604)
    make_backup(host.files, host.layout, OLD)
    (installed / "edgecore").unlink()
    host.program.swap(host.layout.backup(OLD) / "edgecore", OLD, like_installed=False)
    now = host.layout.link.resolve()
    assert now != installed
    modes = {path: (now / path).lstat().st_mode & 0o777 for path in ("edgecore", "lib/deep", "lib/part")}
    assert modes == {"edgecore": 0o750, "lib/deep": 0o701, "lib/part": 0o604}
    assert os.readlink(now / "lib" / "same") == "part"


def made_by_beehive(trees: Path, version: str, written: int) -> Path:
    lay_tree(trees / version, f"{version} good")
    os.utime(trees / version, (written, written))
    return (trees / version).rename(trees / f"{version}-{digest_of_tree(trees / version)[7:19]}")


def test_only_unchanged_and_unused_directories_of_beehive_are_pruned(tmp_path: Path) -> None:
    host = tree_host(tmp_path)
    trees = host.layout.link.parent
    with_data, linked_to, with_cache = (made_by_beehive(trees, f"v1.{number}.0", 0) for number in range(3))
    (with_data / "queue").write_text("messages")
    (trees / "staging").symlink_to(linked_to.name)
    (with_cache / "__pycache__").mkdir()
    for name in ("edgecore-test", "v1.5.0-0123456789ab", ".draft.new"):
        lay_tree(trees / name, GOOD)
    before = set(trees.iterdir())
    host.program.sweep()
    host.program.prune_others(1, [])
    assert before - set(trees.iterdir()) == {with_cache}
    assert run(host).step == "Upgrade"
    assert host.layout.link.resolve() not in before, "another installation of the new version is not taken over"


def test_old_version_directories_are_pruned(tmp_path: Path) -> None:
    host = tree_host(tmp_path)
    assert host.layout.link
    assert host.layout.tool_link
    trees = host.layout.link.parent
    for number in range(5):
        made_by_beehive(trees, f"v1.{number}.0", number)
    previous = made_by_beehive(trees, OLD, 0)
    (trees / "notes").mkdir()
    assert_good(host, run(host))
    left = {tree.name for tree in trees.iterdir() if not tree.is_symlink()}
    assert left == {host.layout.link.resolve().name, previous.name, "0-installed", "notes"}, (
        "the last two, and what is not ours"
    )
    assert host.layout.tool_link.resolve() == host.layout.link.resolve()


def test_pruning_uses_sequence_numbers_not_timestamps(tmp_path: Path) -> None:
    """The last upgrade happened while the host's clock was in 1970."""
    host = tree_host(tmp_path)
    assert host.layout.link
    trees = host.layout.link.parent
    used = replace(host.record(), reported=True, result=AttemptResult("Upgrade", True, "", "", OLD, NEW))
    for number, (name, written) in enumerate({"v1.8.0": 2_000_000_000, "v1.9.0": 60}.items(), start=1):
        last = made_by_beehive(trees, name, written)
        plan = replace(used.plan, uid=f"u{number}", new_digest=digest_of_tree(last))
        save_record(host.disk, host.layout, f"u{number}-0", replace(used, plan=plan, number=number))
    made_by_beehive(trees, "v1.0.0", 100)
    prune_versions(host, replace(used.plan, new_digest=""))
    left = {tree.name for tree in trees.iterdir() if not tree.is_symlink()}
    assert left == {"0-installed", last.name}


def test_keadm_link_stays_on_the_last_verified_version(tmp_path: Path) -> None:
    """A new version that cannot start must not be responsible for its own rollback."""
    host = tree_host(tmp_path, CRASHING)
    seen: list[str] = []
    start = host.memory.start

    def spied(service: object) -> None:
        seen.append(linked(host, host.layout.tool_link))
        start(service)  # type: ignore[arg-type]

    host.memory.start = spied  # type: ignore[method-assign]
    run(host)
    assert seen == [OLD, OLD]
