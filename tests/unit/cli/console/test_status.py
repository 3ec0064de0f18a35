"""`beehive status` shows what the top of the fleet page shows."""

from msgspec.structs import replace

from beehive.api.noderollout import UID_LABEL
from beehive_cli.console.status import format_status, summarize
from beehive_cli.ui.cluster import Snapshot
from beehive_cli.ui.views.fleet import Fleet
from tests.support.fakes.jobs import NEW, OLD, START
from tests.support.samples.attention import CRASHED, HOUR, completed, ended, host, job, objects_of, rollout


def test_status_agrees_with_the_page():
    failed = ended("Failure", "RollbackFailed")
    objects = objects_of(failed, hosts=[host("a", CRASHED), host("b", version=NEW, left=0)])

    status = summarize(objects, {}, "none", START + HOUR)
    page = Fleet()(Snapshot(nodes=objects.nodes, jobs={"north": failed}), {}, START + HOUR)

    assert [item["state"] for item in status.attention] == ["RollbackFailed", "Failed"]
    assert [item["command"] for item in status.attention] == [item["command"] for item in page["attention"]]
    assert status.nodes.items() <= page["counts"].items()
    assert status.versions == {"app": {NEW: 1, OLD: 1}}


def test_work_leaves_out_what_has_ended_and_the_jobs_of_a_rollout():
    owned = job(name="owned")
    owned = replace(owned, metadata=replace(owned.metadata, labels={UID_LABEL: "north"}))
    objects = objects_of(rollout(), owned, job(name="own"), ended("Successful", name="old"), completed(name="done"))

    assert [work.name for work in summarize(objects, {}, "none", START).work] == ["north", "own"]


def test_many_problems_fit_on_one_screen():
    jobs = [job(name=f"job-{number}") for number in range(50)]

    lines = format_status(summarize(objects_of(*jobs), {}, "none", START + HOUR), START + HOUR, 80)

    assert len(lines) <= 30
    assert lines.count("  … and 47 more: beehive status -o yaml") == 2
