"""A rollout counts the warnings of its hosts, and keeps them when its jobs are deleted."""

import pytest
from msgspec.structs import replace

from beehive.api.objects.noderollout import UNDO
from beehive.api.objects.remarks.codes import RemarkCode
from beehive.api.objects.rollout_revisions import request_value
from tests.support.rollouts.simulation import RolloutSimulation

REMARKS = (RemarkCode.EDITS_REPLACED.of(["app.conf"]), RemarkCode.EDITS_KEPT.of(["notes"]))


class WarningFleet(RolloutSimulation):
    remarks = REMARKS

    def _run_task(self, job, entry):
        return replace(super()._run_task(job, entry), remarks=self.remarks)


def rolled_out(count, **spec):
    fleet = WarningFleet(count)
    fleet.apply(template={"concurrency": 10}, **spec)
    fleet.run()
    return fleet


def test_warnings_are_counted_and_notes_are_not():
    fleet = rolled_out(5)

    (warning,) = fleet.status.warnings
    assert warning.code == "EditsReplaced"
    assert warning.describe().endswith(" and 2 more: files that were changed on the host were replaced.")
    assert sum(warning.jobs.values()) == 5


@pytest.mark.parametrize("count", [3, 19, 30])
def test_count_outlives_the_jobs_and_grows_with_late_nodes(count):
    fleet = rolled_out(count)

    for number in range(4):
        fleet.delete_finished_jobs()
        fleet.change_leader()
        fleet.add_node(f"late-{number}")
        fleet.run(600)

    (warning,) = fleet.status.warnings
    assert warning.count == count + 4
    assert len(warning.jobs) == 1


@pytest.mark.parametrize("count", [3, 30])
def test_node_that_warns_again_in_an_undo_counts_once(count):
    fleet = rolled_out(count)

    fleet.annotate({"metadata": {"annotations": {UNDO: request_value(fleet.status)}}})
    fleet.run()

    assert fleet.status.phase == "RolledBack"
    assert fleet.status.warnings[0].count == count


def test_next_revision_begins_without_warnings():
    fleet = rolled_out(3)
    fleet.remarks = ()

    fleet.edit_template(version="v1.99.0")
    fleet.run()

    assert fleet.status.warnings is None
