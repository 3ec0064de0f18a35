"""A kubelet dates its Node's readiness by the host's clock, and no verdict on a release depends on that clock."""

import pytest

from tests.support.fakes.jobs import NEW
from tests.support.rollouts.cases import SOAK, fleet, start
from tests.support.rollouts.hosts import UPSTREAM
from tests.support.samples.noderollouts import CANARY, REST

DAY = 86400
EDGECORE = {"target": None}
MAY_BE_UNREADY = {**EDGECORE, "allowNotReady": True, "verify": {"node": "None"}}


@pytest.fixture(params=[-DAY, 0, DAY], ids=["behind", "right", "ahead"])
def sim(request):
    """A fleet with the canaries a and b. They have only EdgeCore, so each lapse counts."""
    sim = fleet("ab", agent=UPSTREAM)
    sim.clock_errors["b"] = request.param
    return sim


def upgrade_canaries_by_hand(sim):
    for name in "ab":
        sim.change_on_host(name, NEW)


def test_canary_that_had_the_version_and_was_not_ready_before_says_nothing(sim):
    upgrade_canaries_by_hand(sim)
    sim.set_ready("b", False)
    sim.run(60)

    start(sim, template=EDGECORE)
    sim.run(SOAK)

    assert sim.status.phase == "Completed"


def test_canary_that_had_the_version_must_stay_ready(sim):
    upgrade_canaries_by_hand(sim)
    sim.run(60)
    start(sim, template=EDGECORE)

    sim.set_ready("b", False)
    sim.run(60)

    assert sim.status.failure.reason == "NodesUnhealthy"


def test_node_that_may_start_unready_and_stays_so_says_nothing(sim):
    sim.set_ready("b", False)
    sim.run(60)

    start(sim, template=MAY_BE_UNREADY)
    sim.run(SOAK)

    assert sim.status.stages[0].phase == "Passed"


def test_node_that_may_start_unready_must_stay_ready_if_it_was(sim):
    start(sim, template=MAY_BE_UNREADY)

    sim.set_ready("b", False)
    sim.run(60)

    assert sim.status.failure.reason == "NodesUnhealthy"


@pytest.mark.parametrize("becomes_ready_again", [False, True])
def test_failed_node_with_the_version_recovers_only_by_becoming_ready(sim, becomes_ready_again):
    sim.set_ready("b", False)
    sim.set_ready("b", True)
    sim.refusals["b"] = {"code": "RollbackFailed", "to_version": NEW}
    sim.on_start = lambda _, name: name == "b" and sim.change_on_host(name, NEW)
    sim.apply(template={"failureTolerate": "50%"}, stages=[{**CANARY, "soakSeconds": SOAK}, REST])
    sim.run()

    if becomes_ready_again:
        sim.set_ready("b", False)
        sim.now += 60
        sim.set_ready("b", True)
    sim.run()

    assert sim.status.failed == (0 if becomes_ready_again else 1)
