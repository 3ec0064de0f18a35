"""The translation of keadm's record. tests/compat compares its stored form with that of the releases."""

import json

import pytest
from msgspec.structs import replace

from modules.upgrader.attempt.operation import Operation
from modules.upgrader.attempt.record import Fallback, Record, load_record, save_record
from modules.upgrader.attempt.stored import flatten
from modules.upgrader.versions.section import VersionSection
from tests.support.fakes.memory_host import MemoryHost


def test_record_with_a_section_and_a_fallback_is_read_as_it_was_saved(tmp_path):
    host = MemoryHost(tmp_path)
    record = Record(plan=host.plan(), fallback=Fallback(directory="v1", first=host.plan(), error="down"))
    record = record.with_section(VersionSection, restored=("v2",))
    save_record(host.files, host.layout, "a-0", record)
    assert load_record(host.layout, "a-0") == record
    assert json.loads(host.layout.record("a-0").read_bytes())["restored"] == ["v2"]


@pytest.mark.parametrize(
    ("of_record", "of_plan"),
    [
        ({"order": 7}, {}),
        ({"order": "work"}, {}),
        ({"fallback": {"error": ""}}, {}),
        ({"restored": "v2"}, {}),
        ({}, {"config": {"fields": {}}}),
        ({}, {"reboot": "no"}),
    ],
)
def test_damaged_record_counts_as_lost(tmp_path, of_record, of_plan):
    host = MemoryHost(tmp_path)
    stored = flatten(host.record())
    host.files.directory(host.layout.records)
    host.layout.record("a-0").write_text(json.dumps(stored | {"order": stored["order"] | of_plan} | of_record))
    assert load_record(host.layout, "a-0") is None


@pytest.mark.parametrize("operation", Operation)
def test_operation_is_stored_as_the_flags_that_releases_read(tmp_path, operation):
    host = MemoryHost(tmp_path)
    record = Record(plan=replace(host.plan(), operation=operation))
    save_record(host.files, host.layout, "a-0", record)
    stored = json.loads(host.layout.record("a-0").read_bytes())["order"]
    assert stored["event"] == ("Upgrade" if operation is Operation.UPGRADE else "Rollback")
    assert stored["turned"] is operation.name.startswith("REVERT")
    assert stored["as_upgrade"] is operation.name.endswith("_JOB")
    assert stored["for_restore"] is operation.name.endswith("_FOR_RESTORE")
    assert not {"operation", "odd_flags"} & set(stored)
    assert load_record(host.layout, "a-0") == record


def test_rollback_that_an_earlier_release_stored_as_work_keeps_the_data(tmp_path):
    host = MemoryHost(tmp_path)
    stored = flatten(Record(plan=host.plan()))
    stored["order"] |= {"work": "RollbackKeepingData", "reboot": None}
    host.files.directory(host.layout.records)
    host.layout.record("a-0").write_text(json.dumps({"wrapped": stored, "number": 0}))

    assert load_record(host.layout, "a-0").plan == replace(host.plan(), keeps_data=True)
