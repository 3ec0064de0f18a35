"""No limit between a host and the job's status loses a warning."""

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.api.objects.remarks.codes import Remark, RemarkCode
from beehive.api.objects.remarks.status import as_bits, remarks_of, warnings_of
from beehive.api.objects.remarks.text import MAX_MESSAGE, read_remarks, write_message
from beehive.api.validation.size import MAX_OBJECT_SIZE, json_size
from beehive_cli.job.node_table import host_warnings
from modules.taskmanager.cloud.plan.reports import merge
from modules.taskmanager.cloud.plan.size import fitted, size
from tests.support.fakes.jobs import a_job, a_node, an_entry, result, rolled_back, success
from tests.support.taskmanager.planning import settled
from tests.support.upgrader.messages import find_warnings

JOB = a_job("n1")
STARTED = an_entry("n1", phase="InProgress", attempt=1)
PATHS = st.text("ab/.é<", min_size=1, max_size=300)
CAUSES = st.integers(0, 60).map(lambda count: "why " * count + "failed")
SHARES = st.one_of(st.integers(190, 1000), st.just(10**6))


def remark(code, items):
    return code.of(items if code.has_items else (), "v1.0.0" if "{" in code.heading else "")


def sets_of_remarks(item):
    items = st.lists(item, min_size=1, max_size=30, unique=True)
    remarks = st.builds(remark, st.sampled_from(RemarkCode), items)
    return st.lists(remarks, unique_by=lambda remark: remark.code).map(tuple)


def warning_codes(remarks):
    return {remark.code for remark in remarks if remark.warns}


def stored(report, share=10**6):
    entry = fitted(merge(STARTED, report, JOB), JOB, MAX_OBJECT_SIZE // share, share)
    assert size(entry) <= share
    return entry


@given(sets_of_remarks(st.text(min_size=1) | PATHS), CAUSES, SHARES, st.sampled_from([success, rolled_back]))
def test_no_set_of_remarks_loses_a_code(remarks, cause, share, report):
    entry = stored(report(reason=cause, remarks=remarks), share)

    assert {remark.code for remark in remarks_of(entry)} == {remark.code for remark in remarks}
    assert len(host_warnings([entry])) == len(warning_codes(remarks))


@given(sets_of_remarks(PATHS), SHARES)
def test_items_that_are_left_out_are_counted(remarks, share):
    counts = {remark.code: len(remark.items) for remark in remarks}

    for kept in stored(success(remarks=remarks), share).remarks or ():
        assert len(kept.items) + kept.more == counts[kept.code]


@given(sets_of_remarks(PATHS), CAUSES, SHARES, st.booleans())
def test_uncut_text_of_a_released_agent_loses_no_warning(remarks, cause, share, succeeds):
    text = "; ".join((cause, *map(str, remarks), "broker was down for 0.1 s"))
    report = success(results=(result("Upgrade", reason=text),)) if succeeds else rolled_back(reason=text)

    assert warning_codes(warnings_of(stored(report, share))) == warning_codes(remarks)


@given(sets_of_remarks(PATHS), CAUSES, st.booleans())
def test_message_for_a_released_cloud_fits_and_warns(remarks, cause, keeps_cause):
    message = write_message(cause, remarks, "detail " * 20, "broker was down for 0.1 s", keeps_cause=keeps_cause)

    assert len(message) <= MAX_MESSAGE
    assert bool(find_warnings(message)) == bool(warning_codes(remarks))
    assert warning_codes(read_remarks(message)) <= warning_codes(remarks)


@pytest.mark.parametrize(
    "codes",
    [
        pytest.param((RemarkCode.VOLUMES_EMPTIED, RemarkCode.EDITS_REPLACED, RemarkCode.REPLACED_FILES), id="three"),
        pytest.param(RemarkCode, id="all", marks=pytest.mark.exhaustive),
    ],
)
def test_job_of_5000_nodes_that_all_warn_fits(codes):
    nodes = {name: a_node(name) for name in (f"edge-{number:04}.example.org" for number in range(5000))}
    remarks = tuple(remark(code, ["/opt/shop/settings.json"]) for code in codes)
    started = settled(a_job(*nodes, concurrency=5000), nodes=nodes)

    job = settled(started, nodes=nodes, node_reports=dict.fromkeys(nodes, success(remarks=remarks)))

    assert json_size(job) < MAX_OBJECT_SIZE
    assert job.status.warnings == dict.fromkeys(warning_codes(remarks), 5000)
    lines = host_warnings(job.status.node_status)
    assert len(lines) == len(job.status.warnings)
    assert any(line.endswith("must be recreated; keadm's log on the host names them.") for line in lines)


def test_stored_positions_of_the_codes_do_not_move():
    codes = (RemarkCode.OTHER, RemarkCode.EDITS_REPLACED, RemarkCode.VOLUMES_EMPTIED, RemarkCode.JOURNAL_DAMAGED)

    assert as_bits(code.of() for code in codes) == "201000200001"


def test_code_of_a_later_release_warns():
    entry = stored(success(remarks=(Remark("DiskWorn\x1b", ("sda",), more=-1),)))

    assert host_warnings([entry]) == ["Warning for n1: a newer agent remarks: DiskWorn  sda."]


@pytest.mark.parametrize("bits", ["1" + "0" * 40, "no number"])
def test_unreadable_bits_warn(bits):
    assert warnings_of(msgspec.structs.replace(STARTED, remark_bits=bits)) == (Remark("Other"),)


def test_file_that_is_named_like_a_warning_is_none():
    note = RemarkCode.EDITS_KEPT.of(["a; device twins were rewound"])

    assert not warnings_of(stored(success(results=(result("Upgrade", reason=str(note)),), remarks=(note,))))
