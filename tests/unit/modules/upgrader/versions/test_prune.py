"""A finished attempt keeps two binaries, two backups and whatever another attempt still needs."""

import os
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record, save_record
from modules.upgrader.host.backups.backup import load_backup
from modules.upgrader.host.backups.backup_writer import make_backup
from modules.upgrader.keadm.attempts import executor_of, finish
from modules.upgrader.versions.prune import KEPT_VERSIONS, versions_to_delete
from tests.support.fakes.memory_host import NEW, OLD, MemoryHost

versions = st.lists(st.sampled_from([f"v1.{n}.0" for n in range(8)]), unique=True)


@given(there=versions, needed=st.sets(st.sampled_from([f"v1.{n}.0" for n in range(8)])))
def test_needed_and_newest_versions_are_kept(there: list[str], needed: set[str]) -> None:
    gone = versions_to_delete(there, needed)
    stays = [version for version in there if version not in gone]
    assert not needed & set(gone)
    assert set(stays) >= needed & set(there)
    assert len(stays) <= max(KEPT_VERSIONS, len(needed & set(there)))
    assert len(stays) >= min(KEPT_VERSIONS, len(there)), "there is always one to go back to"
    others = [version for version in there if version not in needed]
    assert others[len(others) - len(gone) :] == gone, "the oldest go"


def history(host: MemoryHost, older: int) -> None:
    """Create backups and binaries for this many earlier versions, oldest first."""
    for number in range(older):
        version = f"v1.{number}.0"
        make_backup(host.disk, host.layout, version)
        program = host.layout.artefact(version)
        program.parent.mkdir(parents=True)
        program.write_text(f"{version} good")
        for directory in (host.layout.backup(version), program.parent):
            (directory / "manifest.json").touch()
            os.utime(directory / "manifest.json", ns=(number, number))
    (host.layout.artefact(NEW).parent / "manifest.json").touch()


def directories(place: Path) -> list[str]:
    return sorted(path.name for path in place.iterdir())


def test_finished_attempt_keeps_two_and_its_backup(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path)
    history(host, 5)
    (host.layout.backups / "v1.9.9").mkdir()  # made by KubeEdge's keadm, without a manifest
    result = finish(host, executor_of(host, "6b1f-0", host.record()))
    assert result.step == "Upgrade"
    assert directories(host.layout.backups) == [OLD, "v1.4.0", "v1.9.9"]
    assert directories(host.layout.upgrades) == [NEW, "v1.4.0"]
    assert load_backup(host.layout, OLD).version == OLD


def test_files_of_an_unfinished_attempt_are_kept(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path)
    history(host, 5)
    other = replace(host.plan(), uid="other", from_version="v1.0.0", to_version="v1.1.0", backup="v1.0.0")
    save_record(host.disk, host.layout, "other-0", Record(plan=other, phase=Phase.VERIFY))
    finish(host, executor_of(host, "6b1f-0", host.record()))
    assert {OLD, "v1.0.0", "v1.1.0"} == set(directories(host.layout.backups))
    assert {NEW, "v1.0.0", "v1.1.0"} == set(directories(host.layout.upgrades))


def test_failed_pruning_does_not_affect_the_result(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    host = MemoryHost(tmp_path)
    history(host, 5)

    def refuse(path: Path) -> None:
        raise OSError(5, "Input/output error", str(path))

    tool = executor_of(host, "6b1f-0", host.record())
    tool.run()
    monkeypatch.setattr(host.disk, "remove_tree", refuse)
    assert finish(host, tool).step == "Upgrade"
    assert len(directories(host.layout.backups)) == 6, "nothing half is left: they are all there"
