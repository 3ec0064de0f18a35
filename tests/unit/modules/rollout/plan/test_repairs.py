"""A source offers one release after another, and nobody watches."""

import pytest

from modules.rollout.plan.model import LookupResult
from tests.support.fakes.jobs import OLD
from tests.support.rollouts.cases import SOAK, broker
from tests.support.rollouts.hosts import BROKER
from tests.support.rollouts.simulation import HOLD, RolloutSimulation
from tests.support.samples.noderollouts import CANARY, REST

BAD, FIX = ("v1.23.0", "v1.24.0", "v1.25.0"), "v1.26.0"


def offer(sim, version):
    sim.look_up = lambda _: LookupResult(versions=(version,))
    sim.run()


def following(canary=None):
    sim = RolloutSimulation(4)
    sim.checks_cache = True
    sim.set_label("edge-00", "canary", "true")
    stages = [{**(canary or {"name": "canary", "size": 1}), "soakSeconds": SOAK}, REST]
    sim.apply(template={"target": BROKER, "version": OLD}, follow={"channel": "acme/stable"}, stages=stages)
    offer(sim, OLD)
    offer(sim, BAD[0])
    return sim, sim.started[0].node


@pytest.mark.parametrize("canary", [None, CANARY])
def test_crashing_releases_in_a_row_cost_one_host(canary):
    sim, first = following(canary)
    for version in BAD:
        offer(sim, version)
        assert broker(sim, first).version == version
        broker(sim, first).crash(sim.now)
        sim.run()
        sim.run(3 * SOAK)
    assert ({start.node for start in sim.started}, sim.status.reason) == ({first}, "TargetsDown")
    offer(sim, FIX)
    sim.run(SOAK)
    assert (sim.status.phase, sim.versions(BROKER)) == ("Completed", {FIX: 4})


@pytest.mark.parametrize("way", ["crashes", "fails its upgrade"])
def test_host_that_stays_broken_does_not_fail_the_fix(way):
    sim, first = following()
    broker(sim, first).crash(sim.now)
    sim.failing = set() if way == "crashes" else {first}
    offer(sim, FIX)
    broker(sim, first).crash(sim.now)
    sim.run()
    assert (sim.status.version, sim.status.failure, len(sim.started)) == (FIX, None, 2)
    assert sim.status.waiting.endswith(f"beehive node hold {first}")
    sim.set_annotation(first, HOLD, "its data is damaged")
    sim.run()
    sim.run(SOAK)
    assert sim.status.phase == "Completed"


def test_node_that_a_release_has_left_not_ready_is_repaired():
    sim, first = following()
    broker(sim, first).crash(sim.now)
    sim.set_ready(first, False)
    offer(sim, FIX)
    assert (broker(sim, first).version, len(sim.started)) == (FIX, 2)


def test_canary_in_a_boot_loop_is_not_replaced_while_it_is_off():
    sim, first = following()
    broker(sim, first).health |= {"repeating": "shutdown"}
    sim.run()
    sim.run(30 * SOAK)
    sim.leave(first, shuts_down=True)
    sim.run()
    sim.run(4 * SOAK)
    offer(sim, FIX)
    assert (sim.status.version, len(sim.started)) == (FIX, 1)
    sim.come_back(first)
    sim.run()
    assert broker(sim, first).version == FIX


def test_release_that_cuts_off_its_canary_takes_no_second_one():
    sim, first = following()
    sim.leave(first)
    offer(sim, BAD[1])
    sim.run(3 * SOAK)
    assert (sim.status.version, sim.status.reason, len(sim.started)) == (BAD[1], "TargetsDown", 1)


@pytest.mark.parametrize("is_doubt", [True, False])
def test_offer_replaces_a_revision_whose_doubt_lasts_but_not_one_whose_canary_is_off_for_the_night(is_doubt):
    sim, first = following()
    offer(sim, FIX)
    if not is_doubt:
        sim.leave(first, shuts_down=True)
    for _ in range(6):
        if is_doubt and sim.status.version != FIX:
            sim.leave(first)
            sim.come_back(first)
        sim.run()
        sim.run(SOAK / 2)
    assert (sim.status.version, broker(sim, first).version) == (FIX if is_doubt else BAD[0],) * 2
