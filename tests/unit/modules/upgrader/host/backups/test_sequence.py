"""Backups and records are ordered by sequence number, because a host's clock may be set back or start in 1970."""

import json
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
from msgspec.structs import replace

from modules.upgrader.attempt.executor import Executor
from modules.upgrader.attempt.record import Record, all_records, load_record, prune_records, save_record
from modules.upgrader.host.backups.backup_writer import make_backup
from modules.upgrader.host.backups.sequence import next_number, sort_key
from modules.upgrader.keadm.attempts import executor_of, finish
from modules.upgrader.kinds.table import workflow_of
from modules.upgrader.versions import planning
from tests.support.fakes.memory_host import NEW, OLD, MemoryHost


def back_up(host: MemoryHost, version: str, written: int) -> None:
    """Create a backup whose modification time is `written`."""
    host.layout.executable.write_text(f"{version} good")
    made = make_backup(host.disk, host.layout, version)
    assert made.version == version
    os.utime(host.layout.backup(version) / "manifest.json", (written, written))


def without_number(host: MemoryHost, version: str, written: int) -> None:
    """Create a backup without a sequence number, as earlier builds did."""
    back_up(host, version, written)
    manifest = host.layout.backup(version) / "manifest.json"
    manifest_fields = json.loads(manifest.read_bytes())
    del manifest_fields["number"]
    manifest.write_text(json.dumps(manifest_fields))
    os.utime(manifest, (written, written))


@pytest.mark.parametrize(
    ("save", "first", "second", "last", "then"),
    [
        (back_up, ("v1.20.0", 1_700_000_000), ("v1.21.0", 60), "v1.21.0", ("v1.20.0", 30)),
        (without_number, ("v1.19.0", 1_600_000_000), ("v1.18.0", 1_500_000_000), "v1.19.0", ("v1.17.0", 60)),
    ],
    ids=["though the clock fell back to 1970", "and those without a number, by their time, come before all others"],
)
def test_last_backup_is_the_one_made_last(
    tmp_path: Path,
    save: Callable[[MemoryHost, str, int], None],
    first: tuple[str, int],
    second: tuple[str, int],
    last: str,
    then: tuple[str, int],
) -> None:
    host = MemoryHost(tmp_path)
    save(host, *first)
    save(host, *second)
    assert planning.last_backup(host, OLD) == last
    back_up(host, *then)
    assert planning.last_backup(host, OLD) == then[0], "saved again, it is the newest"


def test_binary_is_compared_with_the_latest_backup(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path)
    back_up(host, "v1.20.0", 1_700_000_000)
    back_up(host, "v1.21.0", 60)
    assert planning.matches_latest_backup(host, "v1.21.0")


def test_pruning_ignores_a_clock_set_back(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path)
    for number in range(4):
        version, written = f"v1.{number}.0", 1_700_000_000 - 1000 * number
        back_up(host, version, written)
        program = host.layout.artefact(version)
        program.parent.mkdir(parents=True)
        program.write_text(f"{version} good")
        manifest = program.parent / "manifest.json"
        manifest.write_text(json.dumps({"version": version, "number": number + 1}))
        os.utime(manifest, (written, written))
    host.layout.executable.write_text(f"{OLD} good")
    (host.layout.artefact(NEW).parent / "manifest.json").touch()
    assert finish(host, executor_of(host, "6b1f-0", host.record())).ok
    assert sorted(path.name for path in host.layout.backups.iterdir()) == [OLD, "v1.3.0"]
    assert sorted(path.name for path in host.layout.upgrades.iterdir()) == [NEW, "v1.3.0"]


def test_latest_record_is_kept_after_a_clock_set_back(tmp_path: Path) -> None:
    """The agent has not read the result yet, so pruning its record would lose the report."""
    host = MemoryHost(tmp_path)
    for number, now in enumerate((2e9, 1.9e9, 60.0)):
        host.layout.executable.write_text(f"{OLD} good")
        plan = replace(host.plan(), uid=f"u{number}")
        Executor(host, f"u{number}-0", Record(plan=plan), workflow_of, now=partial(float, now)).run()
        host.memory.stop(host.service)
        host.memory.boot()
    assert list(all_records(host.layout)) == ["u0-0", "u1-0", "u2-0"]
    prune_records(host.disk, host.layout, 1)
    assert list(all_records(host.layout)) == ["u2-0"]


def test_attempt_keeps_its_number_when_keadm_restarts(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path)
    save_record(host.disk, host.layout, "before-0", replace(host.record(), number=4))
    tool = executor_of(host, "6b1f-0", host.record())
    for _ in range(2):
        tool._resume(False)
        found = load_record(host.layout, "6b1f-0")
        assert found
        assert found.number == 5


@pytest.mark.parametrize("content", [b"", b"{", b'{"number": "many"}', b"[]"])
def test_unreadable_file_counts_as_oldest(tmp_path: Path, content: bytes) -> None:
    bad, good = tmp_path / "bad", tmp_path / "good"
    bad.write_bytes(content)
    good.write_text('{"number": 1}')
    os.utime(good, (60, 60))
    assert sort_key(bad) < sort_key(good)
    assert sort_key(tmp_path / "absent") == (0, 0)
    assert next_number([bad, good, tmp_path / "absent"]) == 2
    assert next_number([]) == 1
