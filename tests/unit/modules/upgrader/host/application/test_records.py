"""Only a record says whose a file is: before the first upgrade, after one by hand, and after one by release 0.6.0."""

import json
import os
import time

import pytest

from beehive.errors import RejectedError
from modules.upgrader.attempt import verify
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record
from modules.upgrader.config import Config, Hook, Hooks, NamedTarget
from modules.upgrader.earlier.targets import config_files_note
from modules.upgrader.host.application import survey
from modules.upgrader.host.names import attempt_key
from modules.upgrader.keadm import dry_run
from modules.upgrader.keadm.attempts import executor_of, finish, run_attempt
from modules.upgrader.targets import Targets, enabled_file
from modules.upgrader.versions import planning
from modules.upgrader.versions.section import VersionSection
from tests.support.fakes.memory_host import KillableFiles, Killed
from tests.support.upgrader.application import TOP, Shop, lay_files
from tests.support.upgrader.broker import FIRST, SECOND, THIRD, Broker, last_notes, put

OLD = {"lib/app.js": "1", "lib/old.jar": "1", "page.html": "1", "login.conf": "off"}
NEW = {"lib/app.js": "2", "lib/new.jar": "2", "page.html": "2", "login.conf": "off"}
DATABASE, LOG = "SQLite format 3\0", "rows"


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)


def installed(root, disk=None, *, is_published=True, is_linked=False, **settings):
    if is_linked:
        (root / "opt/releases/1").mkdir(parents=True)
        (root / TOP[1:]).symlink_to("releases/1")
        settings |= {"directory": "", "link": TOP}
    host = Shop(root, disk, **{"config": "", "database": "", "exclude": ()} | settings)
    host.lay(OLD)
    if is_published:
        host.publish(FIRST, OLD)
    return host


def upgrade(host, version=SECOND, files=NEW, manner="good"):
    return run_attempt(host, host.stage_release(version, files, manner))


def refusal_of_rollback(host):
    with pytest.raises(RejectedError) as refusal:
        dry_run.rollback(host, FIRST)
    return refusal.value.reason


def test_without_a_record_unknown_code_is_refused_and_no_file_is_lost(tmp_path):
    shop = installed(tmp_path, is_published=False)
    shop.lay({"login.conf": "on", "page.html": "edited", "notes": "own"})
    assert f"lib/old.jar: may be code of the old release; publish {FIRST}" in upgrade(shop).reason
    (shop.top / "lib/old.jar").unlink()
    before = shop.contents()
    assert upgrade(shop).step == "Upgrade"
    *kept, replaced, where = last_notes(shop)
    assert set(kept) == {"of unknown origin, and kept: notes", "changed on this host, and kept: login.conf"}
    assert ("page.html" in replaced, (shop.top / "login.conf").read_text()) == (True, "on")
    assert shop.layout.below(f"{where.split()[-1]}{TOP}/page.html").read_text() == "edited"
    assert (shop.roll_back().to_version, shop.contents()) == (FIRST, before)


@pytest.mark.parametrize("is_linked", [False, True])
def test_rollback_after_an_update_by_hand_keeps_uploads_and_stores(tmp_path, is_linked):
    shop = installed(tmp_path, is_published=False, is_linked=is_linked)
    shop.lay({"a.db": DATABASE, "a.db-wal": LOG, "outbox/1": "mail"})
    shop.back_up(FIRST)
    for name in ("lib/old.jar", "a.db-wal", "outbox/1"):
        (shop.top / name).unlink()
    since = {"upload.png": "own", "a.db": DATABASE + LOG}
    shop.lay(NEW | since | {"bin/shop": f"{SECOND} good"})
    shop.memory.boot()
    assert "lib/new.jar: may be code of the release that was installed by hand" in refusal_of_rollback(shop)
    (shop.top / "lib/new.jar").unlink()
    assert (shop.roll_back(keeps_data=True).to_version, shop.contents()) == (FIRST, OLD | since)
    assert f"missing, and only in the backup of {FIRST}: a.db-wal, outbox/1" in last_notes(shop)


def test_rollback_refuses_to_overwrite_an_edit_only_while_the_service_is_healthy(tmp_path):
    shop = installed(tmp_path)
    upgrade(shop)
    shop.lay({"page.html": "mine", "login.conf": "on"})
    assert "page.html: changed on this host, and differs between the two releases" in refusal_of_rollback(shop)
    shop.memory.running = ""
    assert (shop.roll_back().to_version, shop.contents()) == (FIRST, OLD | {"login.conf": "on"})
    assert [file.read_text() for file in shop.layout.aside.rglob("*") if file.is_file()] == ["mine"]


@pytest.mark.parametrize("mode", [0o644, 0o666])
def test_list_of_an_earlier_release_counts_if_only_root_can_write_it(tmp_path, mode):
    shop = installed(tmp_path, is_published=False)
    outside = put(tmp_path / "opt/other", "kept")
    paths = ("sha256:0", "bin", "bin/shop", "lib", *OLD, "../other", str(outside), "")
    put(shop.top / ".beehive-release", "\0".join(paths)).chmod(mode)
    upgrade(shop)
    assert (shop.contents(), outside.read_text()) == (NEW if mode == 0o644 else OLD, "kept")


def leave_renames(shop, removed):
    work = shop.top / ".beehive-upgrade"
    (work / "old").mkdir(parents=True)
    work.chmod(0o700)
    put(work / "renames.json", json.dumps({"carried": ["lib/own"], "replaced": ["lib"], "removed": removed}))
    lay_files(work / "new", {"lib/app.js": "2", "lib/own": "own"})


def test_renames_without_an_open_attempt_are_not_made(tmp_path):
    shop = installed(tmp_path)
    leave_renames(shop, ["page.html"])
    before = shop.contents()
    assert "belongs to no open attempt" in upgrade(shop).reason
    assert shop.contents() == before


@pytest.mark.parametrize("is_inner", [True, False])
def test_renames_of_an_earlier_releases_open_attempt_are_taken_back_within_the_directory(tmp_path, is_inner):
    shop = installed(tmp_path, is_published=False)
    outside = put(tmp_path / "opt/other", "kept")
    plan = shop.stage_release(SECOND, NEW)
    shop.back_up(FIRST)
    leave_renames(shop, [] if is_inner else [str(outside)])
    record = Record(plan=plan, phase=Phase.SWAP).with_section(VersionSection, companions=("none", "sha256:0"))
    result = finish(shop, executor_of(shop, attempt_key(plan.uid, 0), record))
    assert (result.ok, outside.exists()) == (is_inner, True)
    assert not is_inner or shop.contents() == OLD | {"lib/own": "own"}


@pytest.mark.parametrize("setting", ["files", "exclude"])
def test_log_goes_with_its_database_whatever_the_target_says(tmp_path, setting):
    other = "exclude" if setting == "files" else "files"
    host = Broker(tmp_path, **{setting: ("/srv/a.db",), other: ("/srv/*-wal",)})
    store = put(tmp_path / "srv/a.db", DATABASE), put(tmp_path / "srv/a.db-wal", LOG)
    host.memory.on_crash = lambda: [put(file, file.read_text() + "!") for file in store]
    assert (host.upgrade(SECOND, "crash").code, SECOND in host.memory.starts) == ("RolledBack", True)
    assert [file.read_text().endswith("!") for file in store] == [setting == "exclude"] * 2


def test_changes_during_the_soak_are_named_and_another_version_fails(tmp_path, monkeypatch):
    shop = installed(tmp_path)
    monkeypatch.setattr(verify._Health, "soak", lambda _: shop.lay({"login.conf": "on"}))
    assert (upgrade(shop).step, last_notes(shop)) == ("Upgrade", ["no longer as in the release: login.conf"])

    def update_itself(_):
        if shop.memory.running == THIRD:
            shop.lay({"bin/shop": "v9.0.0 good"})
            shop.memory.running = "v9.0.0"

    monkeypatch.setattr(verify._Health, "soak", update_itself)
    assert f"has changed from {THIRD} to v9.0.0" in upgrade(shop, THIRD).reason
    assert shop.memory.running == SECOND


@pytest.mark.parametrize("watched", [survey.MAX_WATCHED, 0])
def test_file_of_the_release_that_is_written_during_the_stop_is_not_lost(tmp_path, monkeypatch, watched):
    monkeypatch.setattr(survey, "MAX_WATCHED", watched)
    shop = installed(tmp_path)
    time.sleep(0.03)
    shop.memory.on_stop = lambda: shop.lay({"login.conf": "on"})
    assert upgrade(shop).step == "Upgrade"
    place = shop.top if watched else shop.layout.aside / f"found-{FIRST}{TOP}"
    assert ((place / "login.conf").read_text(), "login.conf" in last_notes(shop)[0]) == ("on", True)


def test_work_of_a_hook_is_no_edit(tmp_path):
    hook = Hook(run=("/bin/sh", "-c", f"echo built >> {tmp_path}{TOP}/lib/app.js"))
    shop = installed(tmp_path, hooks=Hooks(after_install=(hook,)))
    assert [upgrade(shop).step, upgrade(shop, THIRD, OLD).step] == ["Upgrade"] * 2
    assert shop.contents()["lib/app.js"] == "1built\n"


def test_further_settings_return_with_the_old_program(tmp_path):
    entry = NamedTarget(executable="/usr/bin/broker", files=("/etc/b.conf", "/srv/data"))
    config = Config(root=str(tmp_path), targets={"broker": entry})
    put(config_files_note(enabled_file(config), "broker"), '["/etc/b.conf", "/etc/removed.conf"]')
    host = Broker(tmp_path, files=entry.files, config_files=Targets(config).settings("broker").target.config_files)
    files = [put(host.layout.below(path), "old") for path in entry.files]
    host.upgrade()
    for file in files:
        put(file, "new")
    host.roll_back(keeps_data=True)
    assert [file.read_text() for file in files] == ["old", "new"]


@pytest.mark.parametrize("is_linked", [False, True])
def test_three_upgrades_and_a_rollback_keep_at_most_three_copies(tmp_path, is_linked):
    size = 200_000
    shop = installed(tmp_path, is_linked=is_linked, database="/srv/data")
    shop.lay({"plugin.js": "own"})
    put(tmp_path / "srv/data/archive", os.urandom(size))
    for minor in "123":
        assert upgrade(shop, f"v1.{minor}.0", {"lib/app.js": minor * size}).step == "Upgrade"
    assert shop.roll_back(THIRD).to_version == THIRD
    large = {
        file.stat().st_ino: file.read_bytes()[:9].isdigit()
        for file in tmp_path.rglob("*")
        if file.lstat().st_size == size
    }
    assert sum(large.values()) == 1 + (3 if is_linked else 2), "the program in use, two backups, and the last directory"
    assert len(large) - sum(large.values()) == 2, "the data in use, and one copy for both backups"


@pytest.mark.parametrize("stride", [9, pytest.param(1, marks=pytest.mark.exhaustive)])
@pytest.mark.parametrize("action", ["good", "crash", "rollback"])
@pytest.mark.timeout(900)
@pytest.mark.slow
def test_no_interruption_leaves_the_users_files_behind_the_link(tmp_path, action, stride):
    own = {"login.conf": "on", "lib/plugin.js": "own"}
    for step in range(0, 1000, stride):
        shop = installed(tmp_path / str(step), KillableFiles(), is_linked=True)
        plan = shop.stage_release(SECOND, NEW, action)
        if action == "rollback":
            run_attempt(shop, plan)
        shop.lay(own)
        if action == "rollback":
            plan = planning.rollback(shop, "back", SECOND, FIRST)
        else:
            plan = shop.stage_release(SECOND, NEW, action)
        shop.files.kill_before = len(shop.files.steps) + step
        try:
            run_attempt(shop, plan)
            break
        except Killed:
            result = run_attempt(shop, plan)
        assert (result.ok, shop.contents()) == (True, (NEW if result.to_version == SECOND else OLD) | own), step
    assert step > 50


def test_own_file_that_a_failed_release_deletes_is_named_and_outlasts_a_retry(tmp_path):
    shop = installed(tmp_path)
    shop.lay({"upload": "own"})
    shop.memory.on_crash = (shop.top / "upload").unlink
    upgrade(shop, manner="crash")
    assert (shop.contents(), last_notes(shop)[0]) == (OLD, f"missing, and only in the backup of {FIRST}: upload")
    upgrade(shop)
    assert (shop.layout.aside / f"rollback-1{TOP}/upload").read_text() == "own"
