"""Every reason for which a rollout waits, skips a node or stops, and how it ends.

A reason that ends by itself has a case: a generator that brings the cause about, yields, and then removes it without a
command. The rollout must show the reason at the `yield`, and afterwards bring every node to its version. The generator
yields the simulation, and the name that the status must mention. With None, the status is taken as it is.
"""

import re
from typing import NamedTuple

import pytest

from beehive.api.objects import noderollout as api
from beehive.api.objects.nodeupgradejob import IN_PROGRESS
from beehive.api.objects.reasons import ReasonCode
from beehive.api.objects.rollout_reasons import RolloutReason
from beehive_cli.rollout import actions
from modules.rollout.plan import model
from modules.rollout.plan.model import CheckResult, Observed
from modules.rollout.plan.nodes import classify
from modules.rollout.plan.nodes.claims import claims
from modules.rollout.plan.planner import decide, take_snapshot
from tests import TOP
from tests.support.fakes.jobs import NEW, OLD
from tests.support.rollouts import cases
from tests.support.rollouts.cases import HEALTHY, REGISTRY_DOWN, SOAK, STOPPED, broker, completed, fleet, soaking, start
from tests.support.rollouts.hosts import BROKER, CURRENT, FIRST, TOO_OLD, Program
from tests.support.rollouts.simulation import HOLD
from tests.support.samples.noderollouts import REST


class NeedsPerson(NamedTuple):
    why: str


class NoWait(NamedTuple):
    """A name that is no reason for a rollout to wait, skip or stop."""

    why: str


class EndsInJob(NamedTuple):
    """A wait within a job, which the rollout shows as `Upgrading`. The file has the tests of its end."""

    tests: str


# ---- the cases ------------------------------------------------------------------------------------------------------


def slow_host():
    sim = fleet()
    sim.slow.add("a")
    yield start(sim), "a"
    sim.slow.clear()


def slow_host_before_another():
    sim = fleet("ab")
    sim.slow = {"a", "b"}
    yield start(sim), ""
    sim.slow.clear()


def new_release_during_an_upgrade():
    sim = fleet()
    sim.slow.add("a")
    start(sim).edit_template(version="v1.24.0")
    yield sim, "a"
    sim.slow.clear()


def soak():
    yield soaking(), ""


def _prometheus(result):
    def case():
        sim = soaking(stage={"checks": [{"name": "errors", "query": "errors"}]})
        sim.prometheus = lambda _: result
        sim.run(SOAK)
        yield sim, "errors"
        sim.prometheus = lambda _: CheckResult(sim.now)

    return case


def late_slow_host():
    sim = completed()
    sim.add_node("late")
    sim.slow.add("late")
    yield sim, "late"
    sim.slow.clear()


def offline_canary():
    sim = fleet()
    sim.online.remove("a")
    yield start(sim), "a"
    sim.online.add("a")


def canary_not_ready():
    sim = fleet()
    sim.set_ready("a", False)
    yield start(sim), "a"
    sim.set_ready("a", True)


def held_canary():
    sim = fleet()
    sim.set_annotation("a", HOLD, "repair")
    yield start(sim), "a"
    sim.set_annotation("a", HOLD, None)


def hold_just_before_the_start():
    sim = fleet()
    sim.apply(template={"target": BROKER})
    sim.reconcile()
    sim.set_annotation("a", HOLD, "repair")
    for _ in range(20):
        sim.turn(reconcile=False)
    yield sim, "a"
    sim.set_annotation("a", HOLD, None)


def rejected_job():
    sim = fleet()
    sim.apply(template={"target": BROKER})
    observed = Observed(now=sim.now, nodes=sim.nodes, online=sim.online, rejection="forbidden")
    status = decide(sim.rollout, (), claims([sim.rollout], sim.nodes)["uid-north"], observed).status
    sim._store(sim.rollout, status)
    yield sim, None


def revert_with_an_offline_canary():
    sim = soaking()
    sim.online.remove("a")
    sim.edit_template(version=OLD)
    yield sim, "a"
    sim.online.add("a")


def _absence(*, shuts_down):
    def case():
        sim = soaking()
        sim.leave("a", shuts_down=shuts_down)
        yield sim, "a"
        sim.come_back("a")

    return case


def stopped_service():
    sim = soaking()
    broker(sim).health = STOPPED
    yield sim, "a"
    broker(sim).health = HEALTHY


def crash_in_a_passed_stage():
    sim = completed()
    sim.add_node("late")
    broker(sim).crash(sim.now, restarts=True)
    yield sim, "a"


def withdrawn_release():
    sim = fleet()
    sim.look_up = lambda _: model.LookupResult(versions=(NEW,))
    sim.apply(template={"version": OLD}, follow={"channel": "acme/stable"}, stages=[{**REST, "soakSeconds": SOAK}])
    sim.run()
    offers_it, sim.look_up = sim.look_up, lambda _: model.LookupResult(versions=(OLD,))
    yield sim, NEW
    sim.look_up = offers_it


def _refusal(**report):
    def case():
        sim = fleet()
        sim.refusals["a"] = report
        yield start(sim), "a"
        sim.refusals.clear()

    return case


def _failed_preparation(code):
    def case():
        sim = fleet()
        sim.slow.add("a")
        start(sim).end_attempt("a", code)
        yield sim, "a"
        sim.slow.clear()

    return case


def power_cut_during_the_upgrade():
    sim = fleet()
    sim.slow.add("a")
    start(sim).report_progress("a")
    sim.leave("a")
    sim.run(400)
    yield sim, "a"
    sim.slow.clear()
    sim.come_back("a")


def power_cut_during_the_verification():
    sim = fleet()
    sim.slow.add("a")
    start(sim).finish_hosts(everyone=True)
    sim.publish("a")
    sim.leave("a")
    sim.run()
    sim.run(3600)
    yield sim, "a"
    sim.slow.clear()
    sim.come_back("a")


def slow_rehearsal():
    sim = cases.kubeadm_rollout(slow=["worker-1"])
    yield sim, ""
    sim.slow.clear()


def obstacle_in_the_rehearsal():
    sim = cases.kubeadm_rollout(obstacles={"worker-1": "the disk is full"})
    yield sim, "worker-1"
    sim.obstacles.clear()


def servers_first():
    sim = cases.k3s_cluster()
    cases.roll_out_k3s(sim, "agent", cases.K3S_NEW)
    cases.roll_out_k3s(sim, "server", cases.K3S_NEW)
    yield sim, "agent-1"


def servers_upgraded_by_hand():
    sim = cases.k3s_cluster()
    cases.roll_out_k3s(sim, "agent", cases.K3S_NEW)
    yield sim, "agent-1"
    sim.change_on_host("server", cases.K3S_NEW)


def own_server_is_offline():
    sim = cases.k3s_cluster()
    sim.online.remove("server")
    sim.apply(template={"version": cases.K3S_NEW})
    yield sim, "server"
    sim.online.add("server")


def two_minor_versions_behind():
    sim = cases.k3s_cluster()
    sim.change_on_host("server", cases.K3S_NEXT)
    cases.roll_out_k3s(sim, "agent", cases.K3S_NEXT)
    yield sim, "agent-1"
    sim.create_job(["agent-1", "agent-2"], cases.K3S_NEW)


def old_agent():
    sim = fleet()
    sim.hosts["a"].agent = TOO_OLD
    sim.publish("a")
    start(sim).run(3600)
    assert not sim.created, "no job asks while the agent is the same"
    yield sim, "a"
    sim.hosts["a"].agent = CURRENT


def agent_without_an_inventory():
    sim = fleet(agent=FIRST)
    start(sim, template={"target": None}).run(3600)
    assert len(sim.created) == 1, "no job asks again while the agent is the same"
    yield sim, "a"
    sim.hosts["a"].agent = CURRENT


def missing_target():
    sim = fleet()
    del sim.hosts["a"].programs[BROKER]
    sim.publish("a")
    yield start(sim), "a"
    sim.hosts["a"].programs[BROKER] = Program(OLD)


def newer_canary():
    sim = fleet()
    sim.hosts["a"].programs[BROKER] = Program("v1.24.0")
    sim.publish("a")
    yield start(sim), "a"
    sim.hosts["a"].programs[BROKER] = Program(OLD)


def canary_taken_to_a_newer_version():
    sim = soaking()
    sim.change_on_host("a", "v1.24.0", BROKER)
    yield sim, "a"
    del sim.nodes["a"]
    sim.set_label("edge-00", "canary", "true")


def edit_closes_a_job():
    sim = fleet("ab")
    sim.slow = {"a", "b"}
    start(sim).edit_template(timeout_seconds=900)
    sim.run()
    sim.slow.clear()
    yield sim, ""


def tolerance_of_a_job_is_used_up():
    sim = fleet("ab")
    sim.slow = {"a", "b"}
    start(sim).end_attempt(sim.started[0].node, ReasonCode.DRAIN_FAILED)
    sim.manage_jobs()
    sim.slow.clear()
    yield sim, ""


def conflict():
    sim = fleet()
    sim.apply("east", template={"target": BROKER}, suspend=True)
    yield start(sim), "a"
    del sim.rollouts["east"]


def undo_with_an_offline_node():
    sim = soaking()
    sim.online.remove("a")
    sim.annotate(actions.undo(sim.rollout))
    yield sim, "a"
    sim.online.add("a")
    sim.run()
    assert sim.status.phase == "RolledBack"
    sim.edit_template(version="v1.24.0")


# ---- the tables -----------------------------------------------------------------------------------------------------

EVIDENCE = NeedsPerson("It is evidence against the release, and only a person can publish a better one or overrule it.")
DECISION = NeedsPerson("A person has decided this, and a rollout does not overrule people.")
BAD_SPEC = NeedsPerson("The spec is wrong, and Beehive never edits it.")
BAD_HOST = NeedsPerson("Repeating it would disturb the host, or hide a fault of its set-up. Nothing is rolled back.")
OTHER_KIND = NoWait("Only other kinds of job have it.")

REASONS = {
    RolloutReason.UPGRADING: slow_host,
    RolloutReason.FINISHING: new_release_during_an_upgrade,
    RolloutReason.SOAKING: soak,
    RolloutReason.CHECKING: _prometheus(CheckResult(0.0)),
    RolloutReason.CHECK_UNAVAILABLE: _prometheus(CheckResult(0.0, error="connection refused")),
    RolloutReason.CATCHING_UP: late_slow_host,
    RolloutReason.NO_NODE_UPGRADED: offline_canary,
    RolloutReason.JOB_REJECTED: rejected_job,
    RolloutReason.NODES_NOT_RETURNED: revert_with_an_offline_canary,
    RolloutReason.HEALTH_UNKNOWN: _absence(shuts_down=False),
    RolloutReason.NODES_AWAY: _absence(shuts_down=True),
    RolloutReason.TARGETS_DOWN: stopped_service,
    RolloutReason.NODES_RECOVERING: crash_in_a_passed_stage,
    RolloutReason.RELEASE_WITHDRAWN: withdrawn_release,
    RolloutReason.RETRYING: _refusal(**REGISTRY_DOWN),
    RolloutReason.WAITING_FOR_SERVERS: servers_first,
    RolloutReason.REHEARSING: slow_rehearsal,
    RolloutReason.OBSTACLES_FOUND: obstacle_in_the_rehearsal,
    RolloutReason.VERSION_SKEW: servers_upgraded_by_hand,
    RolloutReason.ROLLBACK_INCOMPLETE: undo_with_an_offline_node,
    api.CONFLICT: conflict,
    RolloutReason.AWAITING_APPROVAL: NeedsPerson("The stage asks for one."),
    RolloutReason.RESTORED: NeedsPerson("A restored copy may be older than an undo, which only a person knows."),
    api.SUSPENDED: DECISION,
    RolloutReason.JOB_ABORTED: DECISION,
    RolloutReason.UNDONE: DECISION,
    RolloutReason.NODES_CHANGED: DECISION,
    api.INVALID: BAD_SPEC,
    RolloutReason.JOB_INVALID: BAD_SPEC,
    RolloutReason.TOO_MANY_FAILURES: EVIDENCE,
    RolloutReason.NODES_UNHEALTHY: EVIDENCE,
    api.CHECK_FAILED: EVIDENCE,
    RolloutReason.ROLLED_BACK: EVIDENCE,
    RolloutReason.STAGE_PASSED: NoWait("The next stage follows in the same pass."),
    RolloutReason.UP_TO_DATE: NoWait("All stages have passed."),
}
"""By `status.reason`, or by condition."""

STATES = {
    classify.DUE: revert_with_an_offline_canary,
    classify.QUEUED: slow_host_before_another,
    classify.IN_PROGRESS: slow_host,
    classify.OFFLINE: offline_canary,
    classify.HELD: held_canary,
    classify.SILENT: power_cut_during_the_upgrade,
    classify.RETRYING: _refusal(**REGISTRY_DOWN),
    classify.AFTER_SERVERS: servers_first,
    classify.OUT_OF_REACH: two_minor_versions_behind,
    classify.DECLINED: old_agent,
    classify.NO_TARGET: missing_target,
    classify.NEWER: newer_canary,
    classify.SUPERSEDED: canary_taken_to_a_newer_version,
    classify.FAILED: EVIDENCE,
    classify.RETURNED: EVIDENCE,
    classify.CHANGED: DECISION,
    classify.UPDATED: NoWait("The node has the version."),
    classify.UNSELECTED: NoWait("The node is not the rollout's."),
}
"""By state of a node."""

CODES = {
    ReasonCode.NOT_CONNECTED: offline_canary,
    ReasonCode.NOT_READY: canary_not_ready,
    ReasonCode.NODE_HELD: hold_just_before_the_start,
    ReasonCode.TEMPORARY_FAILURE: _refusal(**REGISTRY_DOWN),
    ReasonCode.NEWER: _refusal(code="Newer"),
    ReasonCode.NO_SUCH_TARGET: _refusal(code="NoSuchTarget"),
    ReasonCode.BUSY: _refusal(code="Busy", final=False),
    ReasonCode.DEFERRED: _refusal(code="Busy", final=False, wait_seconds=300),
    ReasonCode.CORDON_FAILED: _failed_preparation(ReasonCode.CORDON_FAILED),
    ReasonCode.DRAIN_FAILED: _failed_preparation(ReasonCode.DRAIN_FAILED),
    ReasonCode.TIMED_OUT: power_cut_during_the_upgrade,
    ReasonCode.NODE_UNHEALTHY: power_cut_during_the_verification,
    ReasonCode.VERSION_SKEW: own_server_is_offline,
    ReasonCode.AGENT_TOO_OLD: agent_without_an_inventory,
    ReasonCode.ABORTED: edit_closes_a_job,
    ReasonCode.BUDGET_EXCEEDED: tolerance_of_a_job_is_used_up,
    ReasonCode.QUORUM_AT_RISK: EndsInJob("tests/unit/modules/taskmanager/cloud/test_quorum.py"),
    ReasonCode.CANCELLING: EndsInJob("tests/unit/modules/taskmanager/cloud/plan/test_scheduler.py"),
    ReasonCode.CHECK_FAILED: NeedsPerson("A bad signature, digest or policy stays as it is."),
    ReasonCode.UPGRADE_FAILED: EVIDENCE,
    ReasonCode.ROLLED_BACK: EVIDENCE,
    ReasonCode.ROLLBACK_FAILED: EVIDENCE,
    ReasonCode.INTERRUPTED: EVIDENCE,
    ReasonCode.CONTROL_PLANE_HALTED: EVIDENCE,
    ReasonCode.UNHEALTHY: NoWait("Only a job without an owner has it."),
    ReasonCode.REBOOT_FAILED: EVIDENCE,
    ReasonCode.RENEWAL_FAILED: OTHER_KIND,
    ReasonCode.NOT_RENEWED: OTHER_KIND,
    ReasonCode.UNEXPLAINED: EVIDENCE,
    ReasonCode.BACK_UP_FAILED: BAD_HOST,
    ReasonCode.HOOK_FAILED: BAD_HOST,
    ReasonCode.DUPLICATE_IDENTITY: BAD_HOST,
    ReasonCode.WAITING_CONFIRMATION_FAILED: BAD_HOST,
    ReasonCode.CONFIRMATION_EXPIRED: NeedsPerson("The template asks for the confirmation of the host's administrator."),
    ReasonCode.ROLLBACK_UNSUPPORTED: NeedsPerson("Only somebody on the host can roll KubeEdge's EdgeCore back."),
    ReasonCode.CONTROL_PLANE_KEPT: NeedsPerson("kubeadm has no way back, so it takes a corrected release."),
    ReasonCode.REJECTED: DECISION,
    ReasonCode.CHANGED_BY_HAND: DECISION,
    ReasonCode.ALREADY_AT_VERSION: NoWait("The node has the version."),
    ReasonCode.NOT_FOUND: NoWait("A rollout selects only Nodes that exist."),
    ReasonCode.NOT_AN_EDGE_NODE: NoWait("A rollout does not select such a Node."),
    ReasonCode.NO_LONGER_SELECTED: NoWait("A rollout's jobs have names, and no selector."),
    ReasonCode.UNCHANGED: OTHER_KIND,
    ReasonCode.PULL_FAILED: OTHER_KIND,
    ReasonCode.PULL_SECRET_UNUSABLE: OTHER_KIND,
    ReasonCode.REBOOT_NOT_ALLOWED: OTHER_KIND,
    ReasonCode.REBOOT_NOT_REQUIRED: OTHER_KIND,
}
"""By reason code of a node's entry in a job, unless the node is still in progress."""


def _constants(module):
    return {value for name, value in vars(module).items() if name.isupper() and type(value) is str}


def test_every_reason_has_a_row():
    assert set(REASONS) == {*RolloutReason, api.CONFLICT}
    assert set(STATES) == _constants(classify)
    assert set(CODES) == {code for code in ReasonCode if code.phase != IN_PROGRESS}
    for code, row in CODES.items():
        if isinstance(row, EndsInJob):
            assert code.value in (TOP / row.tests).read_text()


def test_manual_explains_every_reason_that_ends_by_itself():
    manual = "".join((TOP / "docs" / page).read_text() for page in ("reference/reasons.md", "run/troubleshooting.md"))
    assert [reason for reason, row in REASONS.items() if callable(row) and f"`{reason}`" not in manual] == []


def _reasons(sim):
    return {sim.status.reason, *sim.conditions()}


def _states(sim):
    claim = claims(sim.rollouts.values(), sim.nodes)[sim.rollout.metadata.uid]
    observed = Observed(now=sim.now, nodes=sim.nodes, online=sim.online, reported=sim.reported)
    return set(+take_snapshot(sim.rollout, list(sim.jobs.values()), claim, observed).count())


def _codes(sim):
    return {entry.reason_code for job in sim.jobs.values() for entry in job.status.node_status or ()}


ROWS = [
    pytest.param(shown, name, case, id=f"{shown.__name__[1:]}: {name}")
    for shown, table in ((_reasons, REASONS), (_states, STATES), (_codes, CODES))
    for name, case in table.items()
    if callable(case)
]


@pytest.mark.parametrize(("shown", "name", "case"), ROWS)
def test_rollout_goes_on_when_the_cause_has_ended(shown, name, case):
    steps = case()
    sim, subject = next(steps)
    if subject is not None:
        sim.run()
        assert subject in ("", *re.split(r"[ ,:;()]", sim.status.waiting)), "the status names the node or the check"
    assert name in shown(sim), sim.status.waiting
    assert next(steps, None) is None
    for _ in range(4):
        sim.run()
        sim.run(SOAK)
    status = sim.status
    assert (status.phase, status.updated, status.attempt) == ("Completed", status.total, 1), status.waiting
