"""What a host says about its data reaches the operator, also when its node succeeds."""

import pytest

from beehive.api.objects.remarks.codes import RemarkCode
from beehive_cli.job import logs, render, watch
from beehive_cli.job.node_table import message_of
from tests.support.fakes.jobs import OLD, START, a_job, a_node, result, success
from tests.support.taskmanager.planning import settled

DOWN = "broker was down for 0.1 s"


def succeeded_with(remark, count=1):
    nodes = {f"n{number}": a_node(f"n{number}") for number in range(count)}
    report = success(results=(result("Upgrade", reason=f"{remark}; {DOWN}"),))
    return settled(settled(a_job(*nodes), nodes=nodes), nodes=nodes, node_reports={"n0": report})


@pytest.mark.parametrize("count", [1, 501])
@pytest.mark.parametrize(
    "remark",
    [
        "no backup was made of v2.0.0: the disk is full",
        "not found, so not backed up: /srv/typo (files)",
        "not in the backup, so not restored: /srv/data",
        "not part of v2.0.0, so left in /opt/broker-1: notes.txt",
        "the disk was too full to keep all replaced files",
        "undid later settings, because the rollback failed with them: maxPods",
        "later settings could not be saved, and may be undone: maxPods",
    ],
)
def test_warning_about_data_is_in_the_message_and_the_summary(remark, count):
    job = succeeded_with(f"{RemarkCode.IGNORED_PROBES.heading}ready; {remark}", count)
    assert job.status.node_status[0].reason == f"{RemarkCode.IGNORED_PROBES.heading}ready; {remark}"
    assert f"Warning for n0: {remark}." in render.described(job, START)
    assert watch.final_summary(job).endswith(f"Warning for n0: {remark}.")


def test_message_says_where_the_replaced_files_are():
    job = succeeded_with("replaced files are in /var/lib/x")
    assert message_of(job.status.node_status[0], job) == f"upgraded from {OLD}; replaced files are in /var/lib/x"
    assert "Warning" not in watch.final_summary(job)
    assert watch.final_summary(job).endswith(" On n0, replaced files are in /var/lib/x.")


def test_log_has_the_whole_message_of_a_successful_step():
    lines = logs.lines(succeeded_with("kept later settings: maxPods"), [])
    assert any(line.text().endswith(f"Upgrade: kept later settings: maxPods; {DOWN}") for line in lines)
