"""An upgrade of an application's directory installs the release and keeps what is the user's, even after a cut."""

import os
import time

import pytest

from beehive.errors import RejectedError
from modules.upgrader.attempt.record import Record, load_record
from modules.upgrader.config import NamedTarget, target_problems
from modules.upgrader.host.backups import restorable
from modules.upgrader.host.names import attempt_key
from modules.upgrader.host.pathset.disk import Disk
from modules.upgrader.host.program.recorded import record_version, recorded_version
from modules.upgrader.keadm.attempts import executor_of, finish, run_attempt
from tests.support.fakes import cut_disk
from tests.support.upgrader.application import TOP, Shop
from tests.support.upgrader.broker import FIRST, SECOND, THIRD, Broker, last_notes, put
from tests.support.upgrader.power_cuts import same_but_for_times

USERS = {
    "settings.json": "mine",
    "var/db/1": "orders",
    "var/log/today": "lines",
    "lib/plugin.js": "own",
    "notes": "own",
}
OLD = {"lib/app.js": "1", "lib/a-1.0.jar": "1"}
NEW = {"lib/app.js": "2", "lib/a-1.1.jar": "2", "web/index.html": "2", "bin/current": "-> shop"}
DEFAULTS = {"settings.json": "default", "var/db/seed": "default"}


@pytest.fixture
def shop(tmp_path):
    host = Shop(tmp_path)
    host.lay(USERS | OLD)
    host.publish(FIRST, OLD)
    return host


def upgrade(host, version=SECOND, files=NEW | DEFAULTS, manner="good"):
    return run_attempt(host, host.stage_release(version, files, manner))


def test_release_replaces_the_code_and_nothing_of_the_user(shop):
    assert upgrade(shop).ok
    assert (shop.memory.running, shop.contents()) == (SECOND, USERS | NEW)
    assert last_notes(shop) == [
        "kept, although no release brought them: lib/plugin.js, notes",
        "left as yours, although the release differs: settings.json, var/db/seed",
    ]


def test_default_is_used_only_if_the_host_has_none(shop):
    (shop.top / "settings.json").unlink()
    assert upgrade(shop).ok
    assert shop.contents() == USERS | NEW | {"settings.json": "default"}


def test_later_release_removes_what_an_earlier_one_brought(shop):
    upgrade(shop)
    shop.lay({"web/upload.png": "own", "lib/__pycache__/app.pyc": "cache"})
    assert upgrade(shop, THIRD, {"lib/app.js": "3"}).ok
    assert shop.contents() == USERS | {"lib/app.js": "3", "web/upload.png": "own"}


def test_old_packages_cannot_shadow_new_ones_after_the_first_upgrade(shop):
    stale = {
        "node_modules/a/node_modules/b/index.js": "1",
        "venv/site-packages/c-1.0.dist-info/RECORD": "1",
        "d.js": "1",
    }
    own = {"node_modules/extension/index.js": "own"}
    shop.lay(stale | own)
    shop.publish(FIRST, OLD | stale)
    release = NEW | {
        "node_modules/a/index.js": "2",
        "venv/site-packages/c-1.1.dist-info/RECORD": "2",
        "d/index.js": "2",
    }
    assert upgrade(shop, SECOND, release).ok
    assert shop.contents() == USERS | own | release


def test_file_that_the_service_writes_as_it_stops_is_kept(shop):
    time.sleep(0.03)
    shop.memory.on_stop = lambda: (time.sleep(0.02), shop.lay({"lib/state": "late"}))
    assert upgrade(shop).ok
    assert shop.contents() == USERS | NEW | {"lib/state": "late"}


def test_edit_of_a_releases_code_is_a_warning(shop):
    upgrade(shop)
    time.sleep(0.02)
    shop.lay({"lib/app.js": "patched"})
    assert upgrade(shop, THIRD).ok
    assert "left as yours, although the release differs: lib/app.js" in str(last_notes(shop))
    assert shop.contents()["lib/app.js"] == "patched"


def test_bad_release_is_rolled_back_with_its_data_but_not_its_logs(shop):
    shop.memory.on_crash = lambda: shop.lay({"var/db/1": "ruined", "var/log/today": "crash", "var/log2": "crash"})
    assert upgrade(shop, manner="crash").code == "RolledBack"
    assert (shop.memory.running, shop.contents()) == (
        FIRST,
        USERS | OLD | {"var/log/today": "crash", "var/log2": "crash"},
    )
    assert not (shop.top / ".beehive-release").exists()


def test_requested_rollback_leaves_what_no_release_brought(shop):
    upgrade(shop)
    upgrade(shop, THIRD, {"lib/app.js": "3", "lib/more.js": "3"})
    since = {"notes": "edited", "lib/another-plugin.js": "own", "uploads/1": "own"}
    shop.lay(since)
    assert shop.roll_back(SECOND).ok
    assert (shop.memory.running, shop.contents()) == (SECOND, USERS | NEW | since)


def test_directory_keeps_its_mode(shop):
    (shop.top / "lib").chmod(0o770)
    upgrade(shop)
    assert (shop.top / "lib").stat().st_mode & 0o777 == 0o770


def test_launchers_of_a_virtual_environment_start_its_installed_python(shop):
    environment = {"venv/pyvenv.cfg": "", "venv/bin/python3": "-> /usr/bin/python3"}
    upgrade(shop, SECOND, environment | {"venv/bin/serve": "#!/build/x/bin/python3\ncode", "venv/bin/a": "#!/bin/sh\n"})
    assert shop.contents()["venv/bin/serve"] == f"#!{shop.top}/venv/bin/python3\ncode"
    assert shop.contents()["venv/bin/a"] == "#!/bin/sh\n"


@pytest.mark.parametrize(
    ("installed", "release", "problem"),
    [
        ({}, {"lib": "a file"}, "lib: holds files that no release brought"),
        ({}, {"var": "a file"}, "var: holds paths that the target names"),
        ({"web": "-> /srv"}, {"web/app.js": "2"}, "web/app.js: code that a symlink keeps out"),
        ({"lib/app.js": "patched"}, NEW, "lib/app.js: changed on this host and in the release"),
        ({"lib/a-1.0.jar": "patched"}, NEW, "lib/a-1.0.jar: changed on this host and in the release"),
        ({}, {"notes": "theirs"}, "notes: no release brought it"),
        ({}, {"var/db/model.js": "2"}, "var/db/model.js: code that a named directory or pattern keeps out"),
        ({}, {"var/db/model.ts": "2"}, "var/db/model.ts: code that a named directory or pattern keeps out"),
    ],
)
def test_release_that_would_displace_the_users_files_is_refused_before_the_stop(shop, installed, release, problem):
    shop.lay(installed)
    assert f"{TOP}/{problem}" in upgrade(shop, SECOND, release).reason
    assert (shop.memory.starts, shop.contents()) == ([FIRST], USERS | OLD | installed)


def test_trust_store_is_not_taken_for_typescript(shop):
    result = upgrade(shop, SECOND, NEW | {"var/db/client.ts": "\0\0\0\2"})

    assert result.to_version == SECOND


@pytest.mark.parametrize(
    ("mount", "is_refused"), [("/lib/media", True), ("/lib", True), ("/var/db", False), ("", False)]
)
def test_mount_point_is_refused_only_if_it_is_in_the_way(shop, monkeypatch, mount, is_refused):
    shop.stage_release(SECOND, NEW | DEFAULTS)
    monkeypatch.setattr(Disk, "mounts", {TOP + mount})
    if is_refused:
        with pytest.raises(RejectedError, match="is a mount point among the files that the release replaces"):
            restorable.check_release(shop, SECOND)
    else:
        assert "kept" in str(restorable.check_release(shop, SECOND)[0])


def test_recorded_version_follows_the_code_and_not_the_data(shop):
    upgrade(shop)
    layout = shop.layout
    record_version(shop.files, layout, "v2.90")
    shop.lay({"var/db/2": "order", "web/index.html": "generated", "lib/plugin.js": "edited"})
    assert recorded_version(layout, layout.executable) == "v2.90"
    shop.lay({"lib/app.js": "deployed by hand"})
    assert recorded_version(layout, layout.executable).startswith("v0.0.0+")


@pytest.mark.parametrize(
    "settings",
    [{"directory": "shop"}, {"directory": "/srv"}, {"directory": TOP, "link": f"{TOP}/bin"}, {"exclude": ("logs",)}],
)
def test_invalid_settings(settings):
    ((_, problem),) = target_problems({"a": NamedTarget(executable=f"{TOP}/bin/shop", **settings)})
    assert problem.startswith(f"a.{next(iter(settings))}: ")


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"files": (TOP,)}, "which the target also names"),
        ({"exclude": (f"{TOP}/bin",)}, "covers the program"),
        ({"exclude": (f"{TOP}/var/db",)}, "is also in `exclude`"),
    ],
)
def test_contradictory_paths_are_refused(tmp_path, settings, problem):
    with pytest.raises(RejectedError, match=problem):
        restorable.check_paths(Shop(tmp_path, **settings))


def test_excluded_paths_of_any_target_are_neither_saved_nor_rewound(tmp_path):
    host = Broker(tmp_path, database="/srv/data", exclude=("/srv/data/cache",))
    files = [put(tmp_path / "srv/data" / name, "old text") for name in ("queue", "cache/page")]
    host.memory.on_crash = lambda: [put(file, "new") for file in files]
    assert host.upgrade(SECOND, "crash").code == "RolledBack"
    assert [file.read_text() for file in files] == ["old text", "new"]
    assert len(os.listdir(host.layout.backup(FIRST) / "copies")) == 1


@pytest.mark.parametrize(
    ("manner", "most", "only_the_swap"),
    [
        ("good", 3, True),
        pytest.param("good", 9, True, marks=pytest.mark.exhaustive),
        pytest.param("crash", 2, False, marks=pytest.mark.exhaustive),
    ],
)
@pytest.mark.timeout(900)
def test_no_power_cut_leaves_a_mixture_or_loses_a_file(tmp_path, manner, most, only_the_swap):
    first = Shop(tmp_path / "host")
    first.lay(USERS | OLD)
    first.publish(FIRST, OLD)
    plan = first.stage_release(SECOND, NEW | DEFAULTS, manner)
    key = attempt_key(plan.uid, plan.attempt)
    disk = cut_disk.RecordingFiles(first.layout.root)
    recorded = Shop(first.layout.root, disk)
    late = {"lib/plugin.js": "written after the backup"}
    recorded.memory.on_stop = lambda: (recorded.lay(late), disk.catch_up(recorded.top / "lib/plugin.js"))
    finish(recorded, executor_of(recorded, key, Record(plan=plan)))
    seen = set()
    ends = set()
    for cut in disk.cuts(most):
        state = same_but_for_times(cut.tree, 0)
        if state in seen or (only_the_swap and "etc/kubeedge/targets/broker/releases/renames.json" not in cut.tree):
            continue
        seen.add(state)
        cut_disk.lay(cut.tree, tmp_path / "cut")
        users = USERS | (
            late if late["lib/plugin.js"].encode() in (content for _, content in cut.tree.values()) else {}
        )
        host = Shop(tmp_path / "cut")
        result = finish(host, executor_of(host, key, load_record(host.layout, key) or Record(plan=plan)))
        ends.add(result.to_version)
        expected = users | (NEW if result.to_version == SECOND else OLD)
        assert (host.memory.running, host.contents()) == (result.to_version, expected), cut.after
    assert len(seen) > 10
    assert FIRST in ends
