"""Cut a host's power at every point of an attempt, boot it from each resulting state, and check the outcome."""

import hashlib
import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path

from beehive.config import Duration
from beehive.messages.host import AttemptResult
from modules.clients.file_digests import digest_of
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Plan, Record, load_record, open_records, save_record, unreported_records
from modules.upgrader.config import Config, Target
from modules.upgrader.host.backups.backup_writer import make_backup
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import Holder, take_lock
from modules.upgrader.host.pathset.database import copy_database
from modules.upgrader.keadm import recovery
from modules.upgrader.keadm.attempts import executor_of, finish, finish_interrupted
from modules.upgrader.versions import planning
from modules.upgrader.versions.section import VersionSection
from tests.support.fakes.cut_disk import Cut, RecordingFiles, Tree, lay, read
from tests.support.fakes.memory_host import FILE, NEW, OLD, PROBING, MemoryHost, MemoryServices, data_of
from tests.support.fakes.sqlite_data import OWNERS, files_of, leave, migrate, stored_value

DEAF = f"{NEW} deaf"
GOOD, CRASHING, MIGRATING = f"{NEW} good", f"{NEW} crash", f"{NEW} migrates"
KEY = "6b1f-0"
LOCK = "etc/kubeedge/idempotency_record"
NONE, FEW, ALL = 0, 2, 99
"""Limits on the unsynced changes that a cut may lose: `FEW` in `make check`, and `ALL` in the tests marked long."""
LOGGED, HOT = "rows in the log only", "killed in a transaction"
SQLITE = {LOGGED: ("wal", False), HOT: ("delete", True)}
"""The states in which the old version may have left its database, as (journal mode, inside a transaction)."""
AS_BEFORE = "as before"
"""The outcome of a rollback to the already installed version that had to be undone."""


class CutServices(MemoryServices):
    """Fake services whose own writes count as durable, since syncing them is the target's job."""

    set_aside = Path("/nonexistent")

    def boot(self) -> None:
        super().boot()
        # SQLite also merges the log of a copy that a rollback has set aside, when keadm reads its objects.
        for database in (self.database, *self.set_aside.glob(f"**/{self.database.name}")):
            self._files.catch_up(*files_of(database))  # type: ignore[attr-defined]


class CutDisk(RecordingFiles):
    """A recording disk on which SQLite's own writes during a backup count as durable."""

    database = Path()

    def make(self, path: Path, build: Callable[[Path], None]) -> None:
        super().make(path, build)
        self.catch_up(*files_of(self.database))


class CutHost(MemoryHost):
    """A host on the files at `root` that records all further changes. Run IDs continue from `starts`."""

    def __init__(self, root: Path, starts: int = 1, target: Target = FILE) -> None:
        disk = CutDisk(root)
        self.disk = disk  # type: ignore[assignment]
        self.memory = CutServices(self.disk)
        config = Config(root=str(root), soak=Duration(0), start_timeout=Duration(1), probing=PROBING, target=target)
        Host.__init__(self, config, files=self.disk, services=self.memory)
        self.memory.executable, self.memory.database = self.layout.executable, data_of(self.layout)
        self.memory.starts = [""] * starts
        self.memory.set_aside = self.layout.aside
        disk.database = self.memory.database

    @property
    def record_of_disk(self) -> RecordingFiles:
        return self.disk  # type: ignore[return-value]


# ---- the attempt that is interrupted --------------------------------------------------------------------------------


def prepared(root: Path, new: str, target: Target, *, rollback: bool, wanted: str, data: str, failed: bool) -> Plan:
    """Prepare a host for an upgrade to `new`, or for a rollback from `new` to `wanted`, and return the plan.

    `data` may be a key of `SQLITE`. `failed` adds an earlier rollback that could not restore the data.
    """
    host = MemoryHost(root, new, target=target)
    if data in SQLITE:
        leave(host.memory.database, *SQLITE[data])
    host.files.directory(host.layout.etc)
    plan = host.plan()
    if rollback:
        host.layout.executable.write_text(wanted)
        if failed:
            leave_copy(host)
        make_backup(host.files, host.layout, OLD)
        host.layout.executable.write_text(new)
        if host.layout.database:
            migrate(host.layout.database, host.installed())
        plan = planning.rollback(host, "6b1f", host.installed(), OLD)
    return plan


def leave_copy(host: MemoryHost) -> None:
    """Simulate a failed rollback, whose copy of the database is newer than the backup."""
    assert host.layout.database
    host.files.directory(host.layout.records)
    copy_database(host.files, host.layout.database, host.layout.saved_database("0a-0"))
    before = Record(
        plan=host.plan(),
        phase=Phase.ROLLBACK_FAILED,
        number=1,
        result=AttemptResult("RollBack", False, "RollbackFailed", "disk full", OLD, OLD),
        reported=True,
    ).with_section(VersionSection, saved_database=digest_of(host.layout.saved_database("0a-0")))
    save_record(host.files, host.layout, "0a-0", before)
    migrate(host.layout.database, "a year ago")


def execute_plan(root: Path, plan: Plan, target: Target) -> CutHost:
    """Run the attempt from its current state to its result, recording all changes."""
    host = CutHost(root, target=target)
    host.memory.running, host.memory.serving, host.memory.dependent = host.installed(), True, "running"
    with take_lock(host.layout.lock, Holder()):
        finish_interrupted(host, excluding=KEY)
        finish(host, executor_of(host, KEY, load_record(host.layout, KEY) or Record(plan=plan)))
    return host


def recovered(host: CutHost, plan: Plan) -> AttemptResult:
    """Simulate a boot: run the boot unit, the target and keadm. Without a record, the step is requested again."""
    recovery.at_boot(host)
    host.memory.boot()
    record = load_record(host.layout, KEY)
    # The dependent unit is not enabled, so only keadm starts it. A cut outside the attempt is not keadm's to repair.
    host.memory.dependent = "stopped" if record and record.dependents and not record.result else "running"
    if record is None:
        assert host.installed() == plan.from_version, "nothing was begun"
    elif record.result is None:
        assert host.memory.launched[-1:] == [f"beehive-tool@{KEY}"], "somebody is left to act"
    with take_lock(host.layout.lock, Holder()):
        finish_interrupted(host, excluding=KEY)
        # A rollback's request asks for the undo each time that its unit starts.
        undo = plan.event == "Rollback" and record is not None
        return finish(host, executor_of(host, KEY, record or Record(plan=plan)), undo=undo)


# ---- invariants after recovery --------------------------------------------------------------------------------------


def assert_good(host: CutHost, plan: Plan, result: AttemptResult) -> str:
    """Check that a complete old or new version runs, that the report agrees, and that the host is not locked."""
    layout = host.layout
    assert result.ok, result
    ended, is_reverted = result.to_version, plan.event == "Rollback" and bool(result.reason)
    is_new = is_reverted or result.step == "Upgrade"
    assert host.program.digest() == (plan.new_digest if is_new else plan.old_digest)
    assert host.memory.running == ended
    assert host.memory.serving
    assert host.memory.dependent == "running"
    assert layout.config
    assert layout.config.read_text() == "kind: EdgeCore\n"
    if layout.database and (is_reverted or not is_new):
        assert stored_value(layout.database) == (f"data of {plan.from_version}" if is_reverted else OWNERS)
    report = json.loads(layout.report.read_bytes())
    assert report["success"] is not is_reverted
    assert (report["event"], report["toVersion"]) == (result.step.title(), OLD if is_reverted else ended)
    assert not open_records(layout)
    assert not unreported_records(layout)
    assert not layout.lock.exists()
    assert not list(layout.root.rglob(".*.new"))
    assert not list(layout.root.rglob(".*.previous"))
    assert is_reverted or not list(layout.records.glob("*.database"))
    if layout.link and layout.tool_link:
        assert layout.tool_link.readlink() == layout.link.readlink(), "tools start from what has proved itself"
    return AS_BEFORE if is_reverted and ended == plan.to_version else ended


def assert_recorded(host: CutHost) -> None:
    """Check that the recorder saw every change to the disk, except for the lock and the logs."""
    logs = str(host.layout.logs.relative_to(host.layout.root))
    assert _but(read(host.layout.root), logs) == _but(host.record_of_disk.now(), logs)


def _but(tree: Tree, logs: str) -> Tree:
    others = ("var/log", logs, LOCK)
    return {name: what for name, what in tree.items() if name not in others and not name.startswith(f"{logs}/")}


# ---- the sweep ---------------------------------------------------------------------------------------------------


_TIMES = re.compile(rb'"(began|stopped_at|down|mtime)": [0-9.e+-]+')


def same_but_for_times(tree: Tree, starts: int) -> bytes:
    """Hash a state without its timestamps, so that states that differ only in those count as one."""
    digest = hashlib.sha256(str(starts).encode())
    for name in sorted(tree):
        mode, content = tree[name]
        digest.update(f"{name} {mode:o} {content if isinstance(content, str | None) else ''} ".encode())
        digest.update(_TIMES.sub(b"", content) if isinstance(content, bytes) else b"")
    return digest.digest()


class Sweep:
    """A sweep that recovers from each distinct state once and counts the outcomes."""

    def __init__(self, place: Path, plan: Plan, target: Target) -> None:
        self.place, self.plan, self.target = place, plan, target
        self.seen: set[bytes] = set()
        self.ends: dict[str, int] = {}
        self.states = 0

    def cuts_of(self, host: CutHost, most: int) -> Iterator[tuple[Cut, int]]:
        """Yield the states that a cut of this host's changes can leave and that were not seen before."""
        for cut in host.record_of_disk.cuts(most):
            self.states += 1
            found = same_but_for_times(cut.tree, len(host.memory.starts))
            if found not in self.seen:
                self.seen.add(found)
                yield cut, len(host.memory.starts)

    def recover(self, cut: Cut, starts: int) -> CutHost:
        """Boot a host from this state, let keadm finish, check the outcome and return the host."""
        lay({**cut.tree, LOCK: (0o600, b'{"pid": 4711')}, self.place)
        host = CutHost(self.place, starts, self.target)
        try:
            ended = assert_good(host, self.plan, recovered(host, self.plan))
        except (AssertionError, OSError) as error:
            raise AssertionError(f"cut after {cut.after}\n{error!r}") from error
        self.ends[ended] = self.ends.get(ended, 0) + 1
        return host


def sweep(
    place: Path,
    new: str,
    most: int,
    *,
    rollback: bool = False,
    wanted: str = f"{OLD} good",
    again: int = 0,
    target: Target = FILE,
    data: str = "any file",
    failed: bool = False,
) -> Sweep:
    """Cut the power at every point of the attempt, and up to `again` more times during recovery."""
    plan = prepared(place / "host", new, target, rollback=rollback, wanted=wanted, data=data, failed=failed)
    host = execute_plan(place / "host", plan, target)
    assert_recorded(host)
    made = Sweep(place / "cut", plan, target)
    hosts = [host]
    for left in range(again, -1, -1):
        cuts = [(cut, starts) for one in hosts for cut, starts in made.cuts_of(one, most)]
        hosts = []
        for cut, starts in cuts:
            after = made.recover(cut, starts)
            if left:
                hosts.append(after)
    return made
