"""A host's warning shows in every view of its node, its job and its rollout."""

import io

import pytest
from msgspec.structs import replace
from rich.console import Console

from beehive.api.objects.noderollout import Failure, RolloutWarning
from beehive.api.objects.remarks.codes import Remark, RemarkCode, meaning_of
from beehive_cli.node import render as node_render
from beehive_cli.node.summary import entries_by_node, summary
from beehive_cli.rollout import render, watch
from beehive_cli.ui.cluster import Snapshot
from beehive_cli.ui.views.jobs import job_view
from beehive_cli.ui.views.rollouts import rollout_view
from modules.notifier.notices import about_news
from modules.rules.attention import find_problems
from tests.support.fakes.jobs import START, an_entry, with_status
from tests.support.samples.attention import THEN, completed, host, job, objects_of, rollout

CODE = RemarkCode.EDITS_REPLACED
WARNINGS = (RolloutWarning(code=CODE, count=1, nodes=("a",), in_deleted_jobs=1),)
SENTENCE = f"Warning for a: {meaning_of(CODE)}."


def warned_job():
    work = job(an_entry("a", "Successful", remarks=(Remark(CODE, ("app.conf",)),)), phase="Completed")
    return with_status(work, replace(work.status, completion_time=THEN))


def test_node_and_the_page_of_its_job_show_the_warning():
    entries = entries_by_node([warned_job()])
    node = summary(host(), entries)

    assert node_render.list_rows([node], START)[1][-1] == "north: Successful (warning: EditsReplaced)"
    assert node_render.described(host(), node, entries["a"], START, None)[-1].endswith("app.conf.")
    assert "app.conf" in job_view(Snapshot(jobs={"north": warned_job()}), {"name": "north"}, START)["warnings"][0]


def test_rollout_shows_the_warning_of_a_deleted_job():
    north = completed(warnings=WARNINGS)
    output = io.StringIO()

    with watch.display(Console(file=output)) as show:
        show(north)
        show(north)

    assert output.getvalue().count(SENTENCE) == 1
    assert SENTENCE in " ".join(render.overview(north, START, None))
    assert SENTENCE in rollout_view(Snapshot(rollouts={"north": north}), {"name": "north"}, START)["warnings"][0]


@pytest.mark.parametrize("work", [warned_job(), completed(warnings=WARNINGS)])
def test_message_about_a_completion_warns(work):
    notice = about_news(objects_of(work), [], START + 1)[-1]

    assert notice.type == "warning"
    assert SENTENCE in notice.body()


def test_message_about_a_failure_has_the_warning():
    failure = Failure(stage="all", reason="CheckFailed", message="a check has failed")

    (problem,) = find_problems(objects_of(rollout(phase="Failed", failure=failure, warnings=WARNINGS)), START)

    assert SENTENCE in problem.cause
