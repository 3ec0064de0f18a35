"""An inconclusive failure is never hidden. Each rule meets a bad release and ordinary life."""

from asyncio import gather, sleep

import pytest
from msgspec.structs import replace

from beehive.api.objects import noderollout as api
from beehive_cli.rollout import actions, render
from tests.support.year import pasts
from tests.support.year.generated import OLD
from tests.support.year.host import DAY, HOUR
from tests.support.year.scripted import SOAK
from tests.support.year.year import NAME

pytestmark = pytest.mark.slow

COMPLETED = "Rollout fleet to v1.1.0 has completed"
HELD_UP = "Rollout fleet to v1.1.0 is held up"
UNSTEADY = "Rollout fleet to v1.1.0 has made hosts unsteady"
UNDO = "beehive rollout undo fleet"
PROMOTE = "beehive rollout promote fleet"


async def crash_in_a_loop(fleet, hosts):
    await gather(*(pasts.crash_in_a_loop(host, 600) for host in hosts))
    await sleep(2 * DAY)


def promote(fleet):
    patch = actions.promote(fleet.cloud.rollouts[NAME])
    fleet.cloud.annotate(NAME, {api.PROMOTE: patch["metadata"]["annotations"][api.PROMOTE]})


# ---- no failure is hidden -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("old_crashes", [0, 3])
def test_completion_warns_of_a_failure_within_the_tolerance(play, old_crashes):
    @play
    async def _(fleet):
        await fleet.cause("crash", fleet.hosts, times=old_crashes, pause=2 * HOUR)
        canaries = await fleet.release({"failureTolerate": "50%"}, size=2)

        await fleet.cause("crash", canaries[:1])
        await sleep(2 * SOAK)

        assert fleet.received[COMPLETED].type == "warning"


def test_describe_shows_what_was_counted_and_what_it_was_compared_with(play):
    @play
    async def _(fleet):
        await fleet.cause("crash", fleet.hosts, times=3, pause=2 * HOUR)
        (canary,) = await fleet.release()

        await fleet.cause("crash", [canary])

        lines = render.overview(fleet.cloud.rollouts[NAME], fleet.cloud.environment.now(), None)
        assert (
            f"  Inconclusive: {canary.name} has had 1 crash since its upgrade. In the 10 days before, it had 3 crashes."
        ) in lines


def test_describe_does_not_call_a_failure_inconclusive_that_a_retry_has_forgiven(play):
    @play
    async def _(fleet):
        def verdicts():
            return [line.partition(":")[0] for line in render.compared_failures(fleet.cloud.rollouts[NAME])]

        canaries = await fleet.release({"failureTolerate": "50%"}, size=2)
        await fleet.cause("crash", canaries[:1], pause=30)
        assert verdicts() == [], "the comparison is under way, which the rollout's wait says"
        await sleep(600)
        assert verdicts() == ["Bad"]

        rollout = fleet.cloud.rollouts[NAME]  # The command asks for a failed node, and the annotation does not.
        failed = replace(rollout, status=replace(rollout.status, failed=1))
        fleet.cloud.annotate(NAME, actions.retry(failed)["metadata"]["annotations"])
        await sleep(600)

        assert verdicts() == ["Before the retry"]


# ---- a failure that the host has had before -------------------------------------------------------------------------


@pytest.mark.parametrize("old_crashes", [1, 2, 150])
@pytest.mark.parametrize("crashes", [1, 8])
def test_crash_after_earlier_ones_waits_for_a_person_and_is_not_rolled_back(play, old_crashes, crashes):
    @play
    async def _(fleet):
        await fleet.cause("crash", fleet.hosts, times=old_crashes, pause=1.1 * HOUR)
        canaries = await fleet.release()

        await fleet.cause("crash", canaries, times=crashes, pause=1.5 * HOUR)
        await sleep(DAY)

        assert (fleet.status.updated, fleet.status.failure) == (1, None)
        assert UNDO in fleet.received[HELD_UP].body


def test_earlier_crashes_of_other_hosts_excuse_nothing(play):
    @play
    async def _(fleet):
        fleet.label_canary(fleet.hosts[0])
        await fleet.cause("crash", fleet.hosts[1:], times=5, pause=3 * HOUR)
        canaries = await fleet.release(selector=fleet.CANARY)

        await fleet.cause("crash", canaries)

        assert fleet.status.phase == "RolledBack"


@pytest.mark.parametrize(("tolerance", "stage"), [("10%", "second"), ("50%", None)])
def test_such_a_crash_in_a_passed_stage_waits_for_a_person_only_beyond_the_tolerance(play, tolerance, stage):
    @play
    async def _(fleet):
        await fleet.cause("crash", fleet.hosts, times=2, pause=7 * DAY)
        second = {"name": "second", "size": 1, "soakSeconds": 2 * SOAK}
        canaries = await fleet.release({"failureTolerate": tolerance}, then=[second])
        await sleep(1.5 * SOAK)

        await fleet.cause("crash", canaries, pause=DAY)

        assert (fleet.status.stage or None, fleet.status.failure) == (stage, None)
        assert (HELD_UP in fleet.messages) == bool(stage)


def test_promotion_accepts_the_first_crash_and_later_ones_are_told(play):
    @play
    async def _(fleet):
        await crash_in_a_loop(fleet, fleet.hosts)
        canaries = await fleet.release()
        await fleet.cause("crash", canaries, pause=3 * HOUR)

        promote(fleet)
        await sleep(900)
        assert fleet.received[COMPLETED].type == "warning"

        await fleet.cause("crash", fleet.hosts, times=7, pause=3 * HOUR)
        assert UNSTEADY in fleet.messages


def test_old_crash_loop_does_not_delay_a_good_release(play):
    @play
    async def _(fleet):
        await crash_in_a_loop(fleet, fleet.hosts)

        await fleet.release()
        await sleep(SOAK + 300)

        assert fleet.received[COMPLETED].type == "success"


# ---- a harmful release is no habit ----------------------------------------------------------------------------------


@pytest.mark.parametrize(("crashes", "phase"), [(1, "RolledBack"), (0, "Completed")])
def test_fix_is_not_excused_by_the_crashes_of_its_predecessor(play, crashes, phase):
    @play
    async def _(fleet):
        for host in fleet.hosts:
            pasts.install(host, "v0.9.0", OLD)
        await sleep(HOUR)
        await fleet.cause("crash", fleet.hosts, times=12, pause=4 * HOUR)
        canaries = await fleet.release()

        await fleet.cause("crash", canaries, times=crashes)
        await sleep(3 * SOAK)

        assert fleet.status.phase == phase


def test_promotion_of_the_fix_makes_those_crashes_a_habit_on_all_hosts(play):
    @play
    async def _(fleet):
        for host in fleet.hosts:
            pasts.install(host, "v0.9.0", OLD)
        await sleep(HOUR)
        await fleet.cause("crash", fleet.hosts, times=40, pause=6 * HOUR)
        await fleet.release()
        promote(fleet)
        await sleep(900)
        assert fleet.status.phase == "Completed"
        fleet.messages.clear()

        await fleet.cause("crash", fleet.hosts, times=12, pause=6 * HOUR)

        assert [title for title in fleet.messages if not title.startswith("Resolved")] == []


# ---- a failure that hits all hosts ----------------------------------------------------------------------------------


def test_outage_after_the_canarys_upgrade_names_the_canary_and_offers_undo_first(play):
    @play
    async def _(fleet):
        for host in fleet.hosts:
            fleet.note_earlier_job(host)
        (canary,) = await fleet.release()

        await fleet.cause("probe", fleet.hosts, length=4 * HOUR, pause=0)

        broken = fleet.received["4 hosts are broken"].body
        assert "job earlier" not in broken
        assert f"after rollout fleet upgraded {canary.name} at 20" in broken
        assert "it began at 20" in broken
        for body in (broken, fleet.received[HELD_UP].body):
            assert 0 < body.find(UNDO) < body.find(PROMOTE)


def test_second_outage_holds_the_stage_until_a_person_decides(play):
    @play
    async def _(fleet):
        await fleet.release()

        await fleet.cause("probe", fleet.hosts, length=120, times=2, pause=88 * 60)
        await fleet.change_leader()
        await sleep(DAY)
        assert fleet.status.updated == 1
        assert fleet.status.failure is None
        assert UNDO in fleet.received[HELD_UP].body

        promote(fleet)
        await sleep(900)
        assert fleet.received[COMPLETED].type == "warning"


def test_second_outage_holds_a_later_stage_whatever_the_tolerance(play):
    @play
    async def _(fleet):
        second = {"name": "second", "size": 1, "soakSeconds": 4 * SOAK}
        await fleet.release({"failureTolerate": "50%"}, then=[second])

        await fleet.cause("probe", fleet.hosts, length=120, times=2, pause=3 * SOAK)
        await sleep(DAY)
        assert fleet.status.stage == "second"

        promote(fleet)
        await sleep(900)
        assert fleet.status.phase == "Completed"
