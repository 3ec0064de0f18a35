"""An agent reports the attempt that its damaged journal has lost, even if keadm's own report has come first."""

import pytest
from msgspec.structs import replace

from beehive.api.objects.remarks.codes import RemarkCode
from beehive.api.objects.remarks.status import has_remark
from beehive.messages.host import AttemptResult, LastResultFound
from beehive.messages.tasks import TaskSpec
from modules.edgehub.outbox import Outbox
from modules.taskmanager.cloud.plan.reports import merge
from modules.taskmanager.edge.handlers import step
from modules.taskmanager.edge.state import Moment, Policy, Record
from modules.upgrader.agent.last_result import await_last_result
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.keadm.attempts import run_attempt
from tests.support.fakes.jobs import NEW, OLD, START, a_job, a_report, an_entry, rolled_back
from tests.support.fakes.memory_host import MemoryHost

JOB = a_job("n1")
DAMAGED = Record(fault="attempt.json is empty")
RESULT = AttemptResult("RollBack", True, "RolledBack", "it crashed", OLD, OLD)
LAST = LastResultFound(job="north", uid="uid-north", attempt=1, spec=TaskSpec(version=NEW, image=""), result=RESULT)


def reports(record, last=LAST):
    return [effect.body for effect in step(record, last, Moment(START, "boot", 0), Policy()).effects]


@pytest.mark.parametrize(("stored_revision", "is_replaced"), [(0, True), (5, False)])
def test_report_replaces_only_that_of_keadm(stored_revision, is_replaced):
    ended = merge(an_entry("n1", phase="InProgress", attempt=1), rolled_back(stored_revision), JOB)

    entry = merge(ended, *reports(DAMAGED), JOB)

    assert entry.reason_code == "RolledBack"
    assert entry.revision > 0
    assert has_remark(entry, RemarkCode.JOURNAL_DAMAGED) == is_replaced


def test_nothing_is_reported_once_another_attempt_has_named_the_damage():
    assert reports(Record()) == []


def test_odd_result_starts_no_rollback():
    assert reports(DAMAGED, replace(LAST, result=AttemptResult("Upgrade", False))) == []


@pytest.mark.parametrize(("unsent", "revision"), [(a_report(4), 1), (rolled_back(5), 5)])
def test_report_replaces_unsent_progress_but_no_unsent_result(unsent, revision):
    outbox = Outbox()
    outbox.put(unsent)

    outbox.put(*reports(DAMAGED))

    assert [report.revision for report in outbox.all()] == [revision]


@pytest.mark.anyio
@pytest.mark.parametrize(("job", "code"), [("north", "RolledBack"), ("", None)])
async def test_only_the_result_of_a_job_is_found(tmp_path, job, code):
    host = MemoryHost(tmp_path, f"{NEW} crash")
    run_attempt(host, replace(host.plan(), job=job))

    last = await await_last_result(Hosts(host.config, host))

    assert (last and last.result.code) == code
