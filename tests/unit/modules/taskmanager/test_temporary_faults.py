"""A host says as data whether a failed check may pass. The prefix in its message is only for people."""

import pytest
from msgspec.structs import replace

from beehive.api.objects.noderollout import ROLLOUT_LABEL, UID_LABEL
from beehive.api.objects.nodeupgradejob import NodeEntry
from beehive.api.objects.remarks.codes import RemarkCode
from beehive.messages.tasks import TaskSpec
from modules.taskmanager.cloud.plan.reports import merge
from modules.taskmanager.edge.reports import final
from modules.taskmanager.edge.state import Attempt
from tests.support.fakes.jobs import NEW, a_job

ATTEMPT = Attempt(job="north", uid="uid-north", attempt=1, spec=TaskSpec(version=NEW, image=""))


def merged(report):
    job = a_job("a")
    job = replace(job, metadata=replace(job.metadata, labels={ROLLOUT_LABEL: "north", UID_LABEL: "rollout"}))
    entry = merge(NodeEntry(node_name="a", phase="InProgress", attempt=1), report, job)
    return entry.phase, entry.reason_code, entry.reason


@pytest.mark.parametrize("changes", [{}, {"reason": "no registry"}], ids=["prefix", "no prefix"])
def test_temporary_fault_is_retried(changes):
    report = final(ATTEMPT, "TemporaryFailure", "no registry")

    assert (report.code, report.reason) == ("CheckFailed", "temporary fault: no registry")
    assert merged(replace(report, **changes)) == ("Skipped", "TemporaryFailure", "no registry")


def test_failure_whose_text_has_the_prefix_stays_a_failure():
    report = final(ATTEMPT, "CheckFailed", "temporary fault: said a hook")

    assert merged(report) == ("Failure", "CheckFailed", "temporary fault: said a hook")


@pytest.mark.parametrize(
    ("remark", "expected"),
    [(RemarkCode.LINK_DOWN, ("Skipped", "TemporaryFailure")), (RemarkCode.STILL_CUT_OFF, ("Failure", "RolledBack"))],
)
def test_rollback_is_temporary_only_if_neither_version_had_a_link(remark, expected):
    report = final(replace(ATTEMPT, remarks=(remark.of(),)), "RolledBack", "no link")

    assert merged(report)[:2] == expected
