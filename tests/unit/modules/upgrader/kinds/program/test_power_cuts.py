"""A power cut at any point leaves a host that recovers to a working old or new version.

The tests enumerate every disk state that a cut can leave during an upgrade, a rollback or the recovery from an earlier
cut. They boot the host from each state and check the outcome.
"""

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from beehive.journal import Journal
from modules.upgrader.attempt import hosts
from modules.upgrader.attempt.record import Plan
from modules.upgrader.attempt.request import request_of, write_request
from modules.upgrader.config import Target
from modules.upgrader.host.files import Files
from modules.upgrader.keadm import attempts, logfile, recovery
from tests.support.fakes.cut_disk import RecordingFiles, lay, read
from tests.support.fakes.memory_host import FILE, K3S, KUBELET, NEW, OLD, TREE
from tests.support.fakes.sqlite_data import OWNERS, stored_value
from tests.support.upgrader.broker import put
from tests.support.upgrader.power_cuts import (
    ALL,
    AS_BEFORE,
    CRASHING,
    DEAF,
    FEW,
    GOOD,
    HOT,
    LOGGED,
    MIGRATING,
    NONE,
    CutHost,
    CutServices,
    Sweep,
    assert_recorded,
    execute_plan,
    prepared,
    sweep,
)


@pytest.fixture
def place() -> Iterator[Path]:
    """Provide a temporary directory, in memory if possible, because thousands of small hosts are written to it."""
    memory = Path("/dev/shm")
    with tempfile.TemporaryDirectory(prefix="beehive-cuts-", dir=memory if memory.is_dir() else None) as directory:
        yield Path(directory)


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    """Disable fsync, since the recorder decides what is durable, and make the boot unit use the test's host."""
    monkeypatch.setattr("os.fsync", lambda _: None)
    for module in (hosts, recovery, attempts):
        monkeypatch.setattr(module, "host_of", lambda host, _record: host)
    monkeypatch.setattr(logfile, "capturing", lambda _: contextlib.nullcontext())  # recovery does not read the log
    caplog.set_level("CRITICAL", logger="beehive.tool")


RECORD = "var/lib/beehive/upgrader/records/6b1f-0.json"
CASES = [(MIGRATING, False), (CRASHING, False), (GOOD, True)]
NAMES = ["upgrade", "upgrade that is rolled back", "rollback"]


@pytest.mark.parametrize(("new", "rollback"), CASES, ids=NAMES)
def test_any_cut_ends_in_a_working_version(place: Path, new: str, rollback: bool) -> None:
    made = sweep(place, new, FEW, rollback=rollback)
    assert made.states > 60
    assert len(made.ends) == 1, "the same version whenever the power went"


@pytest.mark.parametrize(
    ("new", "rollback", "data"),
    [(MIGRATING, False, HOT), (CRASHING, False, LOGGED), (GOOD, True, LOGGED)],
    ids=NAMES,
)
@pytest.mark.exhaustive
def test_any_cut_preserves_the_database_rows(place: Path, new: str, rollback: bool, data: str) -> None:
    made = sweep(place, new, FEW, rollback=rollback, data=data)
    assert made.states > 60
    assert len(made.ends) == 1


@pytest.mark.exhaustive
def test_any_cut_in_a_failing_rollback_ends_where_it_began(place: Path) -> None:
    made = sweep(place, GOOD, FEW, rollback=True, wanted=f"{OLD} crash", data=LOGGED)
    assert made.states > 60
    assert set(made.ends) == {NEW}


def test_any_cut_restores_the_copy_from_a_failed_rollback(place: Path) -> None:
    made = sweep(place, GOOD, FEW, rollback=True, data=LOGGED, failed=True)
    assert made.states > 60
    assert set(made.ends) == {OLD}


@pytest.mark.parametrize(("wanted", "end"), [(f"{OLD} good", OLD), (f"{OLD} crash", AS_BEFORE)])
@pytest.mark.exhaustive
def test_any_cut_in_a_same_version_rollback_loses_nothing(place: Path, wanted: str, end: str) -> None:
    made = sweep(place, f"{OLD} good", FEW, rollback=True, wanted=wanted, data=LOGGED)
    assert made.states > 60
    assert set(made.ends) == {end}


@pytest.mark.exhaustive
@pytest.mark.timeout(2400)  # tens of thousands of hosts, on a machine that may be busy
@pytest.mark.parametrize(("new", "rollback"), CASES, ids=NAMES)
def test_second_cut_during_recovery(place: Path, new: str, rollback: bool) -> None:
    """A rollback has too many pairs of cuts with any number of unsynced changes, so only one cut has those."""
    if rollback:
        assert len(sweep(place / "single", new, ALL, rollback=True).ends) == 1
    made = sweep(place, new, FEW if rollback else ALL, rollback=rollback, again=1)
    assert made.states > 1000
    assert len(made.ends) == 1


@pytest.mark.exhaustive
@pytest.mark.timeout(600)  # thousands of hosts
@pytest.mark.parametrize("target", [TREE, K3S], ids=["a tree behind a symlink", "K3s' agent"])
@pytest.mark.parametrize("new", [GOOD, CRASHING], ids=["upgrade", "upgrade that is rolled back"])
def test_any_cut_with_other_targets(place: Path, new: str, target: Target) -> None:
    made = sweep(place, new, ALL, target=target)
    assert made.states > (200 if target is TREE else 100)
    assert set(made.ends) == {NEW if new == GOOD else OLD}


@pytest.mark.timeout(600)
@pytest.mark.parametrize("target", [TREE, K3S], ids=["to a tree", "of K3s' agent"])
@pytest.mark.exhaustive
def test_any_cut_in_a_rollback_with_other_targets(place: Path, target: Target) -> None:
    made = sweep(place, GOOD, FEW, rollback=True, target=target)
    assert made.states > (100 if target is TREE else 60)
    assert set(made.ends) == {OLD}


@pytest.mark.exhaustive
@pytest.mark.timeout(600)  # thousands of hosts
def test_repeated_cuts_end_in_a_rollback(place: Path) -> None:
    made = sweep(place, GOOD, NONE, again=3)
    assert set(made.ends) == {OLD, NEW}, "three boots in vain are enough"


def test_recorder_covers_every_file_operation() -> None:
    """No cut would be tried for an operation that the recorder does not override."""
    composed = {"directory", "replace", "replace_with", "discard", "beside", "install", "build"}
    composed |= {"replace_tree", "discard_tree"}
    steps = {name for kind in Files.__mro__[:-1] for name in vars(kind) if not name.startswith("_")} - composed
    assert steps == {name for name in vars(RecordingFiles) if not name.startswith("_")} & steps


# ---- the journal -------------------------------------------------------------------------------------------------


def test_journal_record_is_atomic_under_any_cut(place: Path) -> None:
    (place / "disk").mkdir()
    files = RecordingFiles(place / "disk")
    journal = Journal(place / "disk" / "lib" / "journal" / "taskmanager", files)
    acknowledged = []
    for number in range(3):
        journal.save(
            "attempt", Plan(uid=str(number), from_version="", to_version="", old_digest="", new_digest="", backup="")
        )
        acknowledged.append(len(files.changes))
    journal.forget("attempt")
    acknowledged.append(len(files.changes))
    tried = 0
    for cut in files.cuts():
        lay(cut.tree, place / "cut")
        found = Journal(place / "cut" / "lib" / "journal" / "taskmanager").load("attempt", Plan)
        end = int(cut.after.partition(":")[0])
        stands = sum(end >= at for at in acknowledged)
        allowed = ({"none", "0"}, {"0", "1"}, {"1", "2"}, {"2", "none"}, {"none"})[stands]
        assert (found.uid if found else "none") in allowed, f"cut after {cut.after}"
        assert not list((place / "cut").rglob("*.bad"))
        tried += 1
    assert tried > 30


def test_no_cut_lets_a_version_pass_that_never_serves(place: Path) -> None:
    made = sweep(place, DEAF, FEW)
    assert made.states > 60
    assert set(made.ends) == {OLD}


@pytest.mark.parametrize("field", ["revert", "from_backup"])
@pytest.mark.exhaustive
def test_any_cut_in_a_rollback_that_the_cloud_requested_restores_the_backup(place: Path, field: str) -> None:
    plan = prepared(place / "host", MIGRATING, FILE, rollback=False, wanted="", data="any file", failed=False)
    execute_plan(place / "host", plan, FILE)
    host = CutHost(place / "host")
    host.memory.running, host.memory.serving = NEW, True
    request = replace(request_of(plan, host.config), undo=True, revert=True)
    if field == "from_backup":
        request = replace(request, attempt=1, undo=False, revert=False, from_backup=True, to_version=OLD)
        request = replace(request, from_version=NEW)
    write_request(host.files, host.layout, request)
    expected = attempts.run_request(host, request)
    assert (expected.ok, expected.to_version, expected.code) == (True, OLD, "RolledBack" if request.revert else "")
    cuts = list(host.record_of_disk.cuts(FEW))
    assert len(cuts) > 30
    for cut in cuts:
        lay(cut.tree, place / "cut")
        after = CutHost(place / "cut")
        recovery.at_boot(after)
        after.memory.boot()
        result = replace(attempts.run_request(after, request), log=expected.log)  # a power cut may lose the log
        assert result == expected, cut.after
        assert (after.memory.running, stored_value(after.layout.database)) == (OLD, OWNERS), cut.after


@pytest.mark.parametrize(("new", "end"), [(GOOD, NEW), (DEAF, OLD)])
@pytest.mark.exhaustive
def test_any_cut_with_a_target_that_is_replaced_while_it_runs(place: Path, new: str, end: str) -> None:
    made = sweep(place, new, FEW, target=KUBELET)
    assert made.states > 60
    assert set(made.ends) == {end}


@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("most", [1, pytest.param(4, marks=pytest.mark.exhaustive)])
@pytest.mark.parametrize("requested", [False, True], ids=["automatic", "requested"])
def test_any_cut_restores_a_directory(place, monkeypatch, most, requested):
    target, boot, stop = replace(FILE, files=("/spool",)), CutServices.boot, CutServices.stop
    for name in ("changed", "flushed", "deep/deleted", "becomes-a-directory"):
        put(place / "host/spool" / name, "old")
    expected = read(place / "host/spool")

    def damage(files, spool):
        if (spool / "deep/deleted").exists():
            files.write(spool / "changed", b"migrated", expected["changed"][0])
            files.discard(spool / "deep/deleted")
            files.remove_directory(spool / "deep")
            files.discard(spool / "becomes-a-directory")
            files.directory(spool / "becomes-a-directory")
            files.write(spool / "becomes-a-directory/added", b"new", 0o600)
            files.sync(spool / "becomes-a-directory")

    def damaging(services):
        boot(services)
        if services.starts[-1] == NEW:
            damage(services._files, services._files.root / "spool")

    def flushing(services, service):
        if services.running == OLD and not requested:
            services._files.catch_up(put(services._files.root / "spool/flushed", "old"), put(services.database, OWNERS))
        return stop(services, service)

    new = GOOD if requested else CRASHING
    plan = prepared(place / "host", new, target, rollback=requested, wanted=f"{OLD} good", data="", failed=False)
    # A service that the cut has ended will not be stopped again, so it counts as having written these just before.
    flushed = {name: read(place / "host")[name] for name in ("spool/flushed", "var/lib/kubeedge/edgecore.db")}
    if requested:
        damage(Files(), place / "host/spool")
    else:
        for name in flushed:
            put(place / "host" / name, "not yet")
    monkeypatch.setattr(CutServices, "boot", damaging)
    monkeypatch.setattr(CutServices, "stop", flushing)
    host, made = execute_plan(place / "host", plan, target), Sweep(place / "cut", plan, target)
    assert_recorded(host)
    for cut, starts in made.cuts_of(host, most):
        is_stopping = b'"phase": "stop"' in cut.tree.get(RECORD, (0, b""))[1]
        made.recover(cut._replace(tree={**cut.tree, **flushed}) if is_stopping else cut, starts)
        assert read(place / "cut/spool") == expected, cut.after
    assert made.ends.keys() == {OLD}
    assert made.ends[OLD] > 50
