"""What a user or the service has done to a release's files is kept or named, in each kind of tree."""

import os
import shutil
import struct

import msgspec
import pytest

from beehive.errors import RejectedError
from modules.upgrader.attempt.record import all_records
from modules.upgrader.host.backups.backup import load_backup
from modules.upgrader.host.program.recorded import record_version, recorded_version
from modules.upgrader.host.program.tree import digest_of_all
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.keadm.commands import _rollback_details
from modules.upgrader.versions.restore_plan import Occasion, preview_rollback
from tests.support.upgrader.application import SHAPES, TOP, Shop, lay_files, shop_of
from tests.support.upgrader.application_judge import ACCESS_ACL, DEFAULT_ACL, shut_out
from tests.support.upgrader.broker import FIRST, SECOND, THIRD, last_notes, put
from tests.support.upgrader.migrations import migrating

OLD = {"lib/app.js": "1", "lib/helper": "1", "conf/sample": "1", "state.json": "seed"}
NEW = OLD | {"lib/app.js": "2", "web/page": "2"}
DATABASE = "SQLite format 3\0"


@pytest.fixture(params=SHAPES)
def shop(request, tmp_path, monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    put(tmp_path / "etc/shop/db.json", "old")
    host = shop_of(request.param, tmp_path, config="/etc/shop")
    host.lay(OLD)
    host.publish(FIRST, OLD)
    return host


def upgrade(host, files=NEW, manner="good"):
    result = run_attempt(host, host.stage_release(SECOND, files, manner))
    assert (result.ok, result.to_version) == (True, SECOND if manner == "good" else FIRST), result.reason


def access(path):
    return path.stat().st_uid, path.stat().st_mode & 0o7777


def details(host):
    record = list(all_records(host.layout).values())[-1]
    return _rollback_details(host, record.plan, record)


@pytest.mark.root(reason="it changes owners")
def test_owners_and_modes_are_taken_over(shop):
    given = {"": (1000, 0o750), "conf": (1001, 0o700), "state.json": (1001, 0o660), "lib/app.js": (0, 0o600)}
    for path, (user, mode) in given.items():
        os.chown(shop.top / path, user, user)
        (shop.top / path).chmod(mode)
    upgrade(shop)
    assert {path: access(shop.top / path) for path in given} == given
    assert (access(shop.top / "web"), last_notes(shop)) == ((1000, 0o755), [])
    (shop.top / "conf/sample").chmod(0o600)
    assert shop.roll_back().to_version == FIRST
    assert {path: access(shop.top / path) for path in given} == given
    assert "permissions not carried over: " + named(shop, "conf/sample") in last_notes(shop)


def named(shop, *paths):
    return ", ".join(f"shop/{path}" if shop.layout.companions else path for path in paths)


@pytest.mark.root(reason="it sets a capability")
def test_privileges_are_named_and_never_given_to_new_code(shop):
    os.setxattr(shop.top / "lib/helper", "security.capability", struct.pack("<5I", 0x2000001, 1024, 0, 0, 0))
    (shop.top / "lib/app.js").chmod(0o4750)
    plan = shop.stage_release(SECOND, NEW)
    next(shop.layout.upgrade(SECOND).rglob("sample")).chmod(0o600)
    run_attempt(shop, plan)
    assert [access(shop.top / path)[1] for path in ("lib/app.js", "conf/sample")] == [0o640, 0o600]
    assert "security.capability" not in os.listxattr(shop.top / "lib/helper")
    lost = named(shop, "conf/sample", "lib/app.js", "lib/helper")
    assert last_notes(shop) == [f"permissions not carried over: {lost}"]


@pytest.mark.parametrize("running", [SECOND, ""])
def test_keeping_the_data_keeps_every_database(shop, running):
    config = shop.layout.config
    put(config / "a.db", DATABASE)
    upgrade(shop, NEW | {"web/s.db": DATABASE, "unwritten.db": DATABASE})
    stores = [config / "a.db", config / "a.db-wal", config / "new/b.db", shop.top / "web/s.db"]
    for store in stores:
        put(store, DATABASE + "rows")
    shop.memory.running = running
    assert shop.roll_back(keeps_data=True).to_version == FIRST
    assert {store.read_text() for store in stores} == {DATABASE + "rows"}
    assert shop.contents().keys() == {*OLD, "web/s.db"}
    assert "Its data was kept." in details(shop)


def test_keeping_the_data_names_what_it_rewinds(shop):
    with migrating(lambda: lay_files(shop.layout.config, {"db.json": "new", "more": "new"})):
        upgrade(shop)
    assert shop.roll_back(keeps_data=True).to_version == FIRST
    remark = "changed since the backup, and rewound as configuration: /etc/shop/db.json, /etc/shop/more"
    assert (remark in last_notes(shop), "Its data was kept" in details(shop)) == (True, False)


def test_only_the_releases_code_decides_the_recorded_version(shop):
    upgrade(shop)
    layout = shop.layout
    record_version(shop.files, layout, SECOND)
    shop.lay({"my.ini": "own", "lib/plugin.js": "own", "state.json": "written"})
    assert recorded_version(layout, layout.executable) == SECOND
    shop.lay({"lib/app.js": "deployed by hand"})
    assert recorded_version(layout, layout.executable).startswith("v0.0.0+")


@pytest.mark.parametrize("shop", ["link", "companions"], indirect=True)
def test_version_that_an_earlier_release_recorded_is_recognised(shop):
    upgrade(shop)
    layout = shop.layout
    digest = digest_of_all([(layout.link or layout.executable).resolve(), *layout.companions])
    put(layout.recorded_versions, msgspec.json.encode({digest: "v2.90"}))
    assert recorded_version(layout, layout.executable) == "v2.90"


def test_upgrade_keeps_a_deletion_and_a_rollback_names_the_file_that_returns(shop):
    (shop.top / "state.json").unlink()
    upgrade(shop)
    assert last_notes(shop) == [f"changed on this host, and kept: {named(shop, 'state.json')}"]
    assert not (shop.top / "state.json").exists()

    (shop.top / "lib/helper").unlink()
    shop.roll_back()
    assert f"deleted on this host, and put back: {named(shop, 'lib/helper')}" in last_notes(shop)


@pytest.mark.parametrize("damage", [{}, {"state.json": "ruined"}])
def test_failed_upgrade_keeps_what_the_old_version_wrote_as_it_stopped(shop, damage):
    shop.memory.on_stop = lambda: shop.lay({"state.json": "flushed"})
    shop.memory.on_crash = lambda: shop.lay(damage)
    upgrade(shop, manner="crash")
    assert shop.contents() == OLD | {"state.json": "flushed"}
    assert any("replaced by the release" in note for note in last_notes(shop)) == bool(damage)


def test_acl_that_leaves_the_mode_alone_is_taken_over_or_named(shop):
    given = {"lib": ACCESS_ACL, "conf": DEFAULT_ACL}
    for path, kind in given.items():
        shut_out(shop.top / path, kind)
    upgrade(shop)
    assert all(kind in os.listxattr(shop.top / path) for path, kind in given.items())
    shut_out(shop.top / "lib/app.js", ACCESS_ACL)
    assert shop.roll_back().to_version == FIRST
    assert "permissions not carried over: " + named(shop, "lib/app.js") in last_notes(shop)


@pytest.mark.parametrize("kind", ["absolute", "relative", "hard"])
def test_two_names_of_a_file_stay_one_file(shop, kind):
    site, enabled = put(shop.top / "conf/site", "own"), shop.top / "enabled"
    if kind == "hard":
        enabled.hardlink_to(site)
    elif kind == "absolute":
        enabled.symlink_to(shop.layout.origin(site.resolve()))
    else:
        enabled.symlink_to(f"../{shop.top.resolve().name}/conf/site")
    for step in (upgrade, Shop.roll_back):
        step(shop)
        assert site.samefile(shop.layout.below(os.readlink(enabled)) if kind == "absolute" else enabled)


def test_deleted_directory_does_not_return(shop):
    shop.lay({"calendars/team/event": "own", "conf/lock/pid": "own"})
    (shop.top / "calendars/empty").mkdir()
    upgrade(shop)
    for path in ("calendars/team", "conf/lock"):
        shutil.rmtree(shop.top / path)
    assert shop.roll_back(keeps_data=True).to_version == FIRST
    assert (os.listdir(shop.top / "calendars"), os.listdir(shop.top / "conf")) == (["empty"], ["sample"])


@pytest.mark.parametrize(("installed", "expected"), [("1", "2"), ("edited", "edited")])
def test_copy_that_an_earlier_agent_made_of_a_symlink_is_no_edit(shop, installed, expected):
    links = {"lib/first": "-> second", "lib/second": "-> app.js"}
    shop.lay({"lib/first": installed, "lib/second": "1"})
    shop.publish(FIRST, OLD | links)
    upgrade(shop, NEW | links)
    assert (shop.top / "lib/first").read_text() == expected


def test_chain_of_symlinks_that_the_image_has_shortened_is_no_edit(shop):
    shop.lay({"lib/first": "-> second", "lib/second": "-> app.js"})
    shop.publish(FIRST, OLD | {"lib/first": "-> app.js", "lib/second": "-> app.js"})
    upgrade(shop, NEW | {"lib/first": "-> helper"})
    assert (shop.top / "lib/first").readlink().name == "helper"


def test_unlisted_worker_stops_only_the_rollback_of_a_healthy_service(shop, monkeypatch):
    upgrade(shop)
    monkeypatch.setattr("modules.upgrader.host.health.preflight.sharing_services", lambda _: ["worker"])
    backup = load_backup(shop.layout, FIRST)
    with pytest.raises(RejectedError, match=r"alsoRestart: \[worker\]"):
        preview_rollback(shop, backup, Occasion.REQUEST)
    monkeypatch.setattr(shop, "is_healthy", lambda: False)
    warnings = preview_rollback(shop, backup, Occasion.REQUEST).warnings
    assert "worker would go on running the replaced version" in warnings


SAMPLES = {"apps/docs/index": "1", "apps/docs/lib/a.jar": "1", "apps/manager/index": "1"}


@pytest.mark.parametrize("manner", ["good", "crash"])
def test_deleted_folders_stay_deleted(shop, manner):
    shop.lay({"apps/mine": "own"})
    shop.publish(FIRST, OLD | SAMPLES)

    upgrade(shop, NEW | SAMPLES | {"apps/manager/added": "2"}, manner)
    if manner == "good":
        assert os.listdir(shop.top / "apps") == ["mine"]
        assert f"changed on this host, and kept: {named(shop, 'apps/docs', 'apps/manager')}" in last_notes(shop)
        shop.roll_back()

    assert os.listdir(shop.top / "apps") == ["mine"]
    assert last_notes(shop) == []


def test_file_that_was_deleted_and_then_written_again_stays_in_a_rollback(shop):
    shop.publish(FIRST, OLD | SAMPLES)
    upgrade(shop, NEW | SAMPLES)
    shop.lay({"apps/docs/index": "mine"})

    shop.roll_back()

    assert shop.contents() == OLD | {"apps/docs/index": "mine"}


@pytest.mark.parametrize(
    ("path", "is_kept"),
    [
        *((path, True) for path in ("conf/users.xml", "app.ini", ".env", "settings.json", "shop.yaml")),
        *((path, False) for path in ("package.json", "pyproject.toml", "config/routes.js", "locale/en.yaml")),
        *((path, False) for path in ("views/settings.html", "locales/en/settings.json", "version.properties")),
    ],
)
def test_first_upgrade_keeps_a_differing_file_only_if_it_looks_like_settings(tmp_path, path, is_kept):
    shop = shop_of("directory", tmp_path)
    shop.lay(OLD | {path: "of this host"})

    upgrade(shop, NEW | {path: "of the release"})

    assert (shop.top / path).read_text() == ("of this host" if is_kept else "of the release")


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize(
    ("excluded", "own", "is_published"),
    [
        (("apps/docs", "apps/manager"), {"apps/mine": "own"}, True),
        (("apps/docs", "apps/manager"), {}, False),
        (("apps/*",), {}, True),
        (("apps",), {"apps/mine": "own"}, True),
    ],
)
def test_what_is_deleted_and_excluded_stays_away(tmp_path, monkeypatch, shape, excluded, own, is_published):
    monkeypatch.setattr("os.fsync", lambda _: None)
    shop = shop_of(shape, tmp_path, exclude=tuple(f"{TOP}/{path}" for path in excluded))
    shop.lay(OLD | own)
    if is_published:
        shop.publish(FIRST, OLD | SAMPLES)

    for version in (SECOND, THIRD):
        result = run_attempt(shop, shop.stage_release(version, NEW | SAMPLES | {f"apps/docs/{version}.jar": "2"}))

        assert result.to_version == version, result.reason
        assert shop.contents() == NEW | own
        assert "apps/docs" not in str(last_notes(shop))


def test_pattern_withholds_no_file_that_is_new_in_the_release(tmp_path):
    shop = shop_of("directory", tmp_path, exclude=(f"{TOP}/lib/log*",))
    shop.lay(OLD)
    shop.publish(FIRST, OLD)

    upgrade(shop, NEW | {"lib/logger.js": "2"})

    assert "lib/logger.js" in shop.contents()


@pytest.mark.parametrize("config", ["conf/sample", "conf"])
@pytest.mark.parametrize("way_back", ["crash", "rollback", "keep"])
def test_settings_below_a_link_move_on_and_return(tmp_path, monkeypatch, config, way_back):
    monkeypatch.setattr("os.fsync", lambda _: None)
    shop = shop_of("link", tmp_path, config=f"{TOP}/{config}")
    own = {"conf/sample": "my password"}
    shop.lay(OLD | own)
    shop.memory.on_crash = lambda: shop.lay({"conf/sample": "migrated"})

    upgrade(shop, NEW | {"conf/sample": "2"}, "crash" if way_back == "crash" else "good")
    if way_back != "crash":
        assert shop.contents() == NEW | own
        shop.lay({"conf/sample": "migrated"})
        assert shop.roll_back(keeps_data=way_back == "keep").to_version == FIRST

    assert shop.contents() == OLD | own
    assert [copy.read_text() for copy in shop.layout.aside.rglob("sample")] == ["migrated"]
    assert ("rewound as configuration" in str(last_notes(shop))) == (way_back == "keep")
    assert "not restored" not in str(last_notes(shop))
