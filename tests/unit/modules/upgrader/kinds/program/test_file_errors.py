"""A path that cannot be written any more leaves one whole version and a true result, whenever that begins.

Each change of a file in turn fails, and so does every later change of that path. A rollback may then fail only if it
needs that path in order to restore or to protect something, and must work once the path can be written again.
After an upgrade that has succeeded, the same holds for `keadm rollback`, while that path is still broken.
"""

import argparse
import contextlib
import errno
import shutil
from fnmatch import fnmatchcase
from types import SimpleNamespace
from unittest import mock

import pytest

from beehive.errors import BeehiveError
from modules.upgrader.attempt import executor
from modules.upgrader.attempt.record import Record
from modules.upgrader.host.application import contents
from modules.upgrader.host.names import attempt_key
from modules.upgrader.keadm import commands
from modules.upgrader.keadm.attempts import executor_of, finish, finish_interrupted, run_attempt
from modules.upgrader.versions import planning
from tests.support.fakes.failing_disk import FailingFiles
from tests.support.upgrader.application import SHAPES, shop_of
from tests.support.upgrader.broker import FIRST, SECOND, last_notes, put

RELEASES = {
    FIRST: {"lib/app.js": "1", "dropped/a.js": "1", "page": "1"},
    SECOND: {"lib/app.js": "2", "added/a.js": "2", "page": "2"},
}
OWN = {"lib/plugins/mine.js": "own"}
ERRORS = (errno.ENOSPC, errno.EROFS, errno.EXDEV, errno.EPERM)
RESTORED = ("opt", "opt/*", "usr/bin*", "srv*")
NOT_RESTORED = ("*.beehive-upgrade*", "*.previous", "opt/*v1.1.0-*")
PROTECTING = ("var/lib/beehive/upgrader", "var/lib/beehive/upgrader/targets*")
"""Where the directories for the copies of replaced data are made."""
WAY_BACK = ("etc/kubeedge/targets/broker/backup*", "var/lib/beehive/upgrader/records*")
"""A requested rollback does not begin without its record, and without a backup of what it replaces."""
FOR_RECOVERY = ("etc/kubeedge/idempotency_record", "var/lib/beehive/upgrader/requests*")
"""Nor does the command begin without the host's lock, and the request by which a boot would finish it."""
LOGS = ("var/log*",)


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    monkeypatch.setattr(executor, "_SAVE_RETRY_DELAY", 0)


@pytest.fixture(autouse=True)
def settled_files(monkeypatch):
    """A file that is milliseconds old is surveyed again. That adds steps, and so would shift the one that fails."""
    monkeypatch.setattr(contents, "_TICK_NS", 0)


@contextlib.contextmanager
def printing_errors(shop):
    """keadm prints such an error, and exits."""
    try:
        with shop.files.watching(shop.layout.root):
            yield
    except BeehiveError:
        pass
    except OSError as error:
        shop.files.errors.append(error)


class Case:
    """A host just before a `good` upgrade, one that will `crash`, or a `rollback`."""

    def __init__(self, directory, shape, action):
        self.directory = directory
        self.shape = shape
        self.action = action
        shop = shop_of(shape, directory / "template", database="/srv/data")
        put(shop.layout.database, FIRST)
        shop.lay(RELEASES[FIRST] | OWN)
        shop.publish(FIRST, RELEASES[FIRST])
        self.plan = shop.stage_release(SECOND, RELEASES[SECOND], action)
        if action == "rollback":
            run_attempt(shop, self.plan)
            put(shop.layout.database, SECOND)
            self.plan = planning.rollback(shop, "back", SECOND, FIRST)

    def run(self, fail_at=None, number=0):
        """Run the attempt on a copy of the host. Return that, and the result unless the attempt could not begin."""
        root = self.directory / "host"
        shutil.rmtree(root, ignore_errors=True)
        shutil.copytree(self.directory / "template", root, symlinks=True)
        shop = shop_of(self.shape, root, FailingFiles(), database="/srv/data")
        shop.memory.on_crash = lambda: put(shop.layout.database, "ruined")
        shop.files.fail_at = fail_at
        shop.files.number = number
        attempt = executor_of(shop, attempt_key(self.plan.uid, 0), Record(plan=self.plan))
        with printing_errors(shop):
            finish(shop, attempt)
        return shop, attempt.record.result

    def roll_back_by_hand(self, shop):
        """Run the command, which also takes the lock and finishes what the last keadm has left."""
        flags = {"keep_data": False, "for_restore": False, "dry_run": False, "pre_run": None, "post_run": None}
        flags["restore_data"] = True
        with mock.patch.object(commands, "Host", return_value=shop), printing_errors(shop):
            commands.rollback(argparse.Namespace(historical_version=FIRST, **flags), shop.config)

    def assert_whole(self, shop, version):
        files = {path: text for path, text in shop.contents().items() if "/." not in f"/{path}"}
        assert files == RELEASES[version] | OWN
        assert shop.installed() == shop.memory.running == version
        assert shop.layout.database.read_text() == (version if self.action == "rollback" else FIRST)

    def judge(self, shop, result):
        def is_among(patterns):
            return any(fnmatchcase(str(shop.files.broken), f"{shop.layout.root}/{pattern}") for pattern in patterns)

        is_needed = is_among(PROTECTING) or (is_among(RESTORED) and not is_among(NOT_RESTORED))
        if result is None or result.ok:
            version = result.to_version if result else self.plan.from_version
            self.assert_whole(shop, version)
            if self.action == "rollback" and version != FIRST:
                assert is_needed or is_among(WAY_BACK), "the rollback was given up without need"
                assert result is None or result.reason
            if self.action == "good" and version == SECOND:
                self.roll_back_by_hand(shop)
                is_back = shop.memory.running == FIRST
                assert is_back or is_needed or is_among(WAY_BACK + FOR_RECOVERY), (
                    "the command has given up without need"
                )
            assert all(error.filename for error in shop.files.errors), "an error names no file"
            assert not (shop.files.errors and is_among(LOGS)), "the log has ended a run of keadm"
            return
        assert is_needed, "the rollback has failed without need"
        assert result.to_version == shop.installed()
        if self.action == "good":  # Only a path that was changed before it broke has anything to be restored.
            changed = [path for _, path in shop.files.changes[: shop.files.fail_at]]
            assert any(shop.files.broken in (path, path.parent) for path in changed), "the failed step was needed"
        shop.files.broken = None
        finish_interrupted(shop)
        assert shop.roll_back().ok
        self.assert_whole(shop, FIRST)


def sweep(case, number, is_chosen):
    changes = case.run()[0].files.changes
    steps = [step for step, change in enumerate(changes) if is_chosen(*change)]
    failures = []
    for step in steps:
        shop, result = case.run(step, number)
        try:
            case.judge(shop, result)
        except AssertionError as error:
            failures.append(f"from {step}, {changes[step]}: {result}: {error}")
    assert steps
    assert not failures, "\n".join(failures)


@pytest.mark.slow
@pytest.mark.parametrize(("shape", "action"), [("directory", "good"), ("link", "crash"), ("companions", "rollback")])
def test_any_rename_may_fail(tmp_path, shape, action):
    def is_chosen(operation, path):
        return operation == "rename" and path.parent.name != "records"

    sweep(Case(tmp_path, shape, action), errno.EXDEV, is_chosen)


@pytest.mark.parametrize("action", ["good", "rollback"])
def test_full_disk_of_the_log_fails_nothing(tmp_path, action):
    logs = tmp_path / "host/var/log"

    sweep(Case(tmp_path, "directory", action), errno.ENOSPC, lambda _, path: path.is_relative_to(logs))


def test_report_that_cannot_be_written_prevents_no_rollback(tmp_path):
    sweep(Case(tmp_path, "directory", "good"), errno.EPERM, lambda _, path: "upgrade_report" in path.name)


@pytest.mark.exhaustive
@pytest.mark.timeout(900)
@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("action", ["good", "crash", "rollback"])
@pytest.mark.parametrize("number", ERRORS, ids=errno.errorcode.get)
def test_any_change_may_fail(tmp_path, shape, action, number):
    sweep(Case(tmp_path, shape, action), number, lambda *_: True)


@pytest.mark.parametrize("shape", SHAPES)
def test_steps_have_the_same_numbers_on_a_fast_and_a_slow_machine(tmp_path, monkeypatch, shape):
    case = Case(tmp_path, shape, "good")
    copy = tmp_path / "host"

    def operations_after(nanoseconds):
        with monkeypatch.context() as patch:
            patch.setattr(contents, "time", SimpleNamespace(time_ns=lambda: copy.stat().st_ctime_ns + nanoseconds))
            return [operation for operation, _ in case.run()[0].files.changes]

    assert operations_after(0) == operations_after(60 * 10**9)


def test_failed_swap_is_taken_back_without_a_copy(tmp_path):
    case = Case(tmp_path, "directory", "good")
    shop, _ = case.run()
    step = shop.files.changes.index(("rename", shop.top / "page"))

    shop, result = case.run(step, errno.EPERM)

    assert result.code == "RolledBack"
    case.assert_whole(shop, FIRST)
    assert not [
        path for operation, path in shop.files.changes[step:] if operation == "copy" and shop.top in path.parents
    ]
    assert last_notes(shop) == []


def test_advised_rollback_removes_what_the_failed_one_had_to_leave(tmp_path, monkeypatch):
    case = Case(tmp_path, "directory", "crash")
    with monkeypatch.context() as patch:
        patch.setattr("os.access", lambda path, _mode: not str(path).endswith("/added"))
        shop, result = case.run()
    assert result.code == "RollbackFailed"

    assert shop.roll_back().ok

    case.assert_whole(shop, FIRST)
