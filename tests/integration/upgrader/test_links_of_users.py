"""The service's user owns its directories, and points symlinks in them at root's files. Those must not change."""

import json
import os
import shutil

import pytest

from beehive.errors import RejectedError
from modules.upgrader.config import Hook, Hooks, Probe
from modules.upgrader.host.backups import restorable
from modules.upgrader.host.files import Files
from modules.upgrader.host.pathset.disk import Disk
from modules.upgrader.kinds.configuration import location
from modules.upgrader.kinds.configuration.plan import Location
from modules.upgrader.kinds.packages.baseline import Baseline
from tests.support.upgrader.broker import FIRST, SECOND, Broker, last_notes, put

pytestmark = pytest.mark.root

USER = 1234
PROGRAM, CONFIG, SPOOL = "/opt/app/bin/broker", "/opt/app/etc/broker", "/opt/app/spool"
SETTINGS = {"executable": PROGRAM, "config": CONFIG, "files": (f"{SPOOL}/*",)}


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    for name, content in {PROGRAM: f"{FIRST} good", CONFIG: "old", f"{SPOOL}/1": "old"}.items():
        put(tmp_path / name[1:], content).chmod(0o755)
    for path in (tmp_path / "opt/app", *(tmp_path / "opt/app").rglob("*")):
        os.chown(path, USER, USER)
    return tmp_path / "opt/app"


@pytest.fixture
def private(tmp_path):
    """A file of root that has the program's name."""
    path = put(tmp_path / "etc/private/broker", f"{SECOND} good, and root's")
    path.chmod(0o600)
    return path


def state(path):
    """Return all that shows whether a file or its directory has been touched."""
    status = path.stat()
    return path.read_text(), status.st_uid, status.st_mode, status.st_ino, os.listdir(path.parent)


def link_as_user(path, destination):
    if path.is_dir():
        shutil.rmtree(path)
    path.unlink(missing_ok=True)
    path.symlink_to(destination)
    os.lchown(path, USER, USER)


def as_of_earlier_release(host):
    """Reduce the backup to what releases up to 0.4.0 have written."""
    manifest = host.layout.backup(FIRST) / "manifest.json"
    manifest.write_text(json.dumps({**json.loads(manifest.read_text()), "paths": None}))


@pytest.mark.parametrize("replaced", ["bin/broker", "bin", "etc/broker", "spool/1"])
@pytest.mark.parametrize("rollback", ["automatic", "requested"])
def test_rollback_replaces_the_symlink_and_not_its_destination(tmp_path, home, private, replaced, rollback):
    def redirect():
        link_as_user(home / replaced, private.parent if replaced == "bin" else private)

    before = state(private)
    host = Broker(tmp_path, **SETTINGS)
    host.memory.on_crash = redirect
    result = host.upgrade(SECOND, "crash" if rollback == "automatic" else "good")
    if rollback == "requested":
        redirect()
        host = Broker(tmp_path, **SETTINGS)
        if replaced == "etc/broker":
            assert f"An edit of {CONFIG} collides" in host.roll_back().reason
        result = host.roll_back()
    assert state(private) == before
    assert (result.code, host.memory.running) == ("RolledBack", FIRST), result.reason
    assert ((home / replaced).is_symlink(), (home / replaced).stat().st_uid) == (False, USER)


@pytest.mark.parametrize("replaced", ["bin/broker", "bin", "etc/broker", "etc"])
def test_backup_of_an_earlier_release_is_not_written_through_a_symlink(tmp_path, home, private, replaced):
    before = state(private)
    host = Broker(tmp_path, **SETTINGS)
    assert host.upgrade().ok
    as_of_earlier_release(host)
    link_as_user(home / replaced, private if "/" in replaced else private.parent)
    if replaced == "etc/broker":
        assert f"An edit of {CONFIG} collides" in Broker(tmp_path, **SETTINGS).roll_back().reason
    result = Broker(tmp_path, **SETTINGS).roll_back()
    assert state(private) == before
    assert (result.ok and not result.reason) == ("/" in replaced), result.reason


def test_file_of_root_that_a_pattern_reaches_is_not_rewound(tmp_path, home, private):
    link_as_user(home / "spool/2", private)
    host = Broker(tmp_path, **SETTINGS)
    assert host.upgrade().ok
    assert last_notes(host) == [f"a user's symlink to another user's files, so not followed: {SPOOL}/2"]
    put(private, "changed by root")
    assert host.roll_back().ok
    assert (private.read_text(), (home / "spool/2").is_symlink()) == ("changed by root", True)


def test_file_of_root_in_a_backup_of_0_5_0_is_not_rewound(tmp_path, home, private, monkeypatch):
    link_as_user(home / "spool/2", private)
    with monkeypatch.context() as released:
        released.setattr(Disk, "untrusted_link", lambda *_: None)
        assert Broker(tmp_path, **SETTINGS).upgrade().ok
    put(private, "changed by root")
    assert Broker(tmp_path, **SETTINGS).roll_back().ok
    assert private.read_text() == "changed by root"


def test_named_path_that_leads_to_a_file_of_root_fails_the_check_until_root_owns_the_link(tmp_path, home, private):
    link_as_user(home / "etc/broker", private)
    host = Broker(tmp_path, **SETTINGS)
    assert f"chown -h root {CONFIG}" in host.upgrade().reason
    os.lchown(home / "etc/broker", 0, 0)
    assert host.upgrade().step == "Upgrade"


def test_users_symlinks_to_their_own_files_are_followed(tmp_path, home):
    for name in ("bin/broker", "etc/broker"):
        link_as_user(home / name, (home / name).rename(home / f"{name}-1"))
    settings = SETTINGS | {"config": "", "database": CONFIG}
    assert Broker(tmp_path, **settings).upgrade().step == "Upgrade"
    put(home / "etc/broker-1", "new")
    assert Broker(tmp_path, **settings).roll_back().ok
    assert [(home / name).read_text() for name in ("bin/broker-1", "etc/broker-1")] == [f"{FIRST} good", "old"]
    assert (home / "bin/broker").is_symlink()


@pytest.mark.parametrize("step", ["copy", "rename"])
def test_directory_that_is_swapped_during_the_restore_leads_nowhere(tmp_path, home, private, monkeypatch, step):
    real_step = getattr(Files, step)

    def swap_first(files, source, target, *more):
        is_config = source.exists() and source.read_text() == "old" and target.parent.resolve() == home / "etc"
        if is_config and not (home / "etc").is_symlink():
            (home / "etc").rename(home / "moved")
            link_as_user(home / "etc", private.parent)
        real_step(files, source, target, *more)

    before = state(private)
    host = Broker(tmp_path, **SETTINGS)
    host.memory.on_crash = lambda: (put(home / "etc/broker", "new"), monkeypatch.setattr(Files, step, swap_first))
    host.upgrade(SECOND, "crash")
    assert ((home / "moved/broker").read_text(), state(private)) == ("old", before)


def test_configuration_update_does_not_edit_a_file_of_root(tmp_path, home, private):
    link_as_user(home / "etc/broker", private)
    with pytest.raises(RejectedError, match="chown -h root"):
        location.install(Files(), put(tmp_path / "edited", "edited"), Location(path=str(home / "etc/broker")))
    assert private.read_text() != "edited"


@pytest.mark.parametrize("moment", ["before the upgrade", "afterwards"])
def test_conffile_is_not_written_through_a_symlink(tmp_path, home, private, moment):
    baseline = Baseline(Files(), tmp_path / "baseline")
    if moment == "before the upgrade":
        link_as_user(home / "etc/broker", private)
    baseline.take({}, {str(home / "etc/broker")})
    if moment == "afterwards":
        link_as_user(home / "etc", private.parent)
    put(private, "changed by root")
    before = state(private)
    baseline.restore_directories(also_existing=True)
    baseline.restore(baseline.paths)
    assert (state(private), private.parent.stat().st_uid) == (before, 0)


def test_directory_of_a_conffile_returns_with_its_owner_and_mode(tmp_path, home):
    (home / "etc").chmod(0o750)
    baseline = Baseline(Files(), tmp_path / "baseline")
    baseline.take({}, {str(home / "etc/broker")})
    shutil.rmtree(home / "etc")
    baseline.restore_directories(also_existing=False)
    baseline.restore(baseline.paths)
    status = (home / "etc").stat()
    assert (status.st_uid, status.st_mode & 0o777, (home / "etc/broker").read_text()) == (USER, 0o750, "old")


@pytest.mark.parametrize(
    ("command", "is_named"),
    [
        (("{script}",), True),
        (("sh", "-e", "{plain}"), True),
        (("sh", "-c", "timeout 3 {script} --quick"), True),
        (("{of_root_in_home}",), True),
        (("{of_root}",), False),
        (("env", "A=1", "python3", "{plain}"), True),
        (("grep", "ok", "{plain}"), False),
        (("sh", "-c", "test -x {script} && echo ok > {script}"), False),
        (("sh", "{of_root}", "{plain}"), False),
        (("runuser", "-u", "nobody", "--", "{script}"), False),
    ],
)
def test_command_that_a_user_can_change_is_named(tmp_path, home, command, is_named):
    files = {"script": home / "bin/broker", "plain": put(home / "check.sh")}
    os.chown(files["plain"], USER, USER)
    for name, path in {"of_root_in_home": home / "check", "of_root": tmp_path / "usr/bin/check"}.items():
        files[name] = put(path)
        path.chmod(0o755)
    argv = tuple(argument.format(**files) for argument in command)
    host = Broker(tmp_path, probes=(Probe(name="ready", command=argv),), hooks=Hooks(before_stop=(Hook(run=argv),)))
    remarks = list(map(str, restorable.path_remarks(host)))
    assert len(remarks) == is_named
    for remark in remarks:
        assert remark.startswith(f"runs as root, but another user can change it: probe ready (user {USER} owns {home}")
        assert "beforeStop hook" in remark
