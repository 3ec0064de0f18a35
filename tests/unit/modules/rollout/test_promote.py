"""`beehive rollout promote` shortens the waiting, and nothing else."""

import pytest

from beehive.api.objects import noderollout as api
from beehive.errors import RejectedError
from beehive_cli.rollout import actions, render
from modules.rollout.plan.model import CheckResult
from tests.support.rollouts.cases import SOAK, broker, completed, soaking
from tests.support.samples.noderollouts import REST

LATER = ({"name": "early", "size": 1, "soakSeconds": SOAK, "approval": "Manual"}, {**REST, "soakSeconds": SOAK})


def promote(sim, **options):
    sim.annotate(actions.promote(sim.rollout, **options))
    sim.run()


def test_promotion_ends_only_the_current_soak_and_names_its_user():
    sim = soaking(later=LATER)
    value = actions.promote(sim.rollout)["metadata"]["annotations"][api.PROMOTE]
    sim.annotate({"metadata": {"annotations": {api.PROMOTED_BY: f"{value} alice"}}})
    promote(sim)
    assert sim.stage_phases() == ["Passed", "Soaking", "Pending"]
    promote(sim)
    assert sim.status.phase == "AwaitingApproval"
    table = "\n".join(render.overview(sim.rollout, sim.now, None))
    assert ("(promoted by alice)" in table, "(promoted)" in table) == (True, True)


def test_full_promotion_skips_the_soaks_and_approvals_of_this_revision():
    sim = soaking(later=LATER)
    promote(sim, full=True)
    assert sim.status.phase == "Completed"
    sim.edit_template(version="v1.24.0")
    sim.run()
    assert sim.stage_phases() == ["Soaking", "Pending", "Pending"]


def test_promotion_outlasts_an_edit_of_a_limit_and_is_not_narrowed_by_another():
    sim = soaking(later=LATER)
    sim.annotate(actions.promote(sim.rollout, full=True))
    assert actions.promote(sim.rollout) == {}
    sim.edit_template(concurrency=2)
    sim.run()
    assert sim.status.phase == "Completed"


def test_failure_cancels_the_promotion():
    sim = soaking(later=LATER)
    broker(sim).crash(sim.now, restarts=True)
    promote(sim, full=True)
    assert sim.status.phase == "RolledBack"
    with pytest.raises(RejectedError, match="has stopped"):
        actions.promote(sim.rollout, full=True)
    sim.annotate(actions.retry(sim.rollout))
    sim.run()
    assert sim.stage_phases() == ["Soaking", "Pending", "Pending"]


def test_promoted_stage_needs_a_new_result_of_its_checks_and_its_hosts_answers():
    sim = soaking(stage={"checks": [{"name": "errors", "query": "errors"}]})
    before = CheckResult(sim.now - 1)
    sim.prometheus = lambda _: before
    sim.turn()
    sim.silent.add("a")
    promote(sim, full=True)
    assert sim.status.waiting == "waiting for the checks errors"
    sim.prometheus = lambda _: CheckResult(sim.now)
    sim.run()
    sim.run(100)
    assert (sim.status.reason, sim.started_in("rest")) == ("HealthUnknown", [])
    sim.silent.clear()
    sim.run()
    assert sim.status.phase == "Completed"


def test_promoted_rollout_keeps_to_its_window():
    sim = soaking(template={"windows": [{"start": "00:00", "end": "00:10"}]})
    sim.run(600)
    promote(sim, full=True)
    assert (sim.stage_phases(), sim.started_in("rest")) == (["Passed", "Upgrading"], [])


def test_promotion_that_would_do_nothing_or_something_else_is_refused():
    with pytest.raises(RejectedError, match="all of its stages have passed"):
        actions.promote(completed().rollout)
    sim = soaking(stage={"approval": "Manual"})
    with pytest.raises(RejectedError, match="is at revision 1, not 2"):
        actions.promote(sim.rollout, 2)
    sim.run(SOAK)
    with pytest.raises(RejectedError, match="beehive rollout approve north canary"):
        actions.promote(sim.rollout)
    sim.slow = set(sim.nodes)
    sim.annotate(actions.approve(sim.rollout, "canary"))
    sim.run()
    with pytest.raises(RejectedError, match="Stage rest has no soak"):
        actions.promote(sim.rollout)
