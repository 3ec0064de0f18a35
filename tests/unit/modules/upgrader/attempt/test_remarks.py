"""The remarks in keadm's record reach the cloud on every path, also from the text of earlier releases."""

import json

import msgspec
import pytest

from beehive.api.objects.remarks.codes import Remark, RemarkCode
from beehive.messages.wire.http_reports import upgrade_result
from beehive_cli.job import render, watch
from modules.upgrader.agent import status
from modules.upgrader.attempt.record import all_records, load_record, save_record
from modules.upgrader.attempt.remarks import for_cloud
from modules.upgrader.host.files import Files
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.keadm.cloud_report import body_of
from tests.support.fakes.jobs import START
from tests.support.upgrader.application import Shop
from tests.support.upgrader.broker import SECOND
from tests.support.upgrader.job_status import job_after

EDITED = tuple(f"templates/customer-{name}.html" for name in ("invoice", "letter", "receipt"))
OWN = tuple(f"uploads-of-the-year-{year}.txt" for year in (2021, 2022, 2023))
WARNING = RemarkCode.FOUND_REPLACED.of(("bin/shop", *EDITED))


@pytest.fixture
def shop(tmp_path):
    """Return a host after the first upgrade of a directory, which has overwritten three of the user's six files."""
    host = Shop(tmp_path, database="")
    host.lay(dict.fromkeys((*EDITED, *OWN), "the user's"))
    assert run_attempt(host, host.stage_release(SECOND, dict.fromkeys(EDITED, "new"))).step == "Upgrade"
    return host


def test_describe_and_watch_name_the_overwritten_files(shop):
    job = job_after(shop)

    assert f"Warning for n1: {WARNING.text()}." in " ".join(" ".join(render.described(job, START)).split())
    assert f"Warning for n1: {WARNING.text()}." in watch.final_summary(job)


def test_restarted_agent_finds_the_remarks(shop):
    (record,) = all_records(shop.layout).values()

    observed = status.observe(shop, record.plan.uid, record.plan.attempt, SECOND, START)

    assert WARNING in observed.verdict.remarks


def test_keadms_own_report_has_the_remarks(shop):
    (record,) = all_records(shop.layout).values()
    plan = msgspec.structs.replace(record.plan, job="north")

    body = body_of("n1", plan, for_cloud(shop.layout, record, record.result))

    assert WARNING in upgrade_result(msgspec.json.encode(body), START).report.remarks


def test_secret_in_an_item_stays_on_the_host(shop):
    (record,) = all_records(shop.layout).values()
    record = record.with_remarks(RemarkCode.LEFT_RUNNING.of(["worker --token=hunter22"]))

    assert "hunter22" not in repr(for_cloud(shop.layout, record, record.result))


def test_text_of_a_released_keadm_becomes_remarks(shop):
    (key,) = all_records(shop.layout)
    stored = json.loads(shop.layout.record(key).read_text())
    del stored["remarks"]
    stored["later_settings"] = "v1.0.0 ignores maxPods"
    stored["of_trees"] = ["missing, and only in the backup of v1.0.0: a, b, c and 1,200 more"]
    stored["process_remarks"] = {"volumes emptied, so recreate ": ["Pod shop/till"]}
    shop.layout.record(key).write_text(json.dumps(stored))

    assert load_record(shop.layout, key).remarks == (
        Remark("SettingsIgnored", ("maxPods",), version="v1.0.0"),
        Remark("OnlyInBackup", ("a", "b", "c"), more=1200, version="v1.0.0"),
        Remark("VolumesEmptied", ("Pod shop/till",)),
    )


@pytest.mark.parametrize("field", ["unsaved", "left"])
def test_withdrawn_remark_does_not_return_from_the_text_of_a_released_keadm(shop, field):
    (key,) = all_records(shop.layout)
    stored = json.loads(shop.layout.record(key).read_text())
    shop.layout.record(key).write_text(json.dumps(stored | {"remarks": [], field: str(WARNING)}))
    record = load_record(shop.layout, key)
    assert [remark.code for remark in record.remarks] == [WARNING.code]

    save_record(Files(), shop.layout, key, record.with_remarks(replacing=[WARNING.code]))

    assert load_record(shop.layout, key).remarks == ()
