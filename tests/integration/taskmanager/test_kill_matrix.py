"""Kill the cloud before and after every API write and every message of a job with twenty nodes.

The hosts' records and the stored objects must match those of an undisturbed run. These tests run the real informer and
planner on the embedded API server, in memory and in virtual time. `test_kill_sample.py` repeats a sample of the kill
points on a real kube-apiserver.
"""

import asyncio
import itertools
import sys
from collections import Counter

import pytest

from beehive.environment import Environment
from tests.support.contracts.api_fixture import JOBS, NODES
from tests.support.fakes.edges import names
from tests.support.fakes.jobs import NEW, OLD
from tests.support.fakes.killable_cloud import CloudHarness, EffectLog, Timing
from tests.support.fakes.virtual_time import VirtualLoop, virtual_environment
from tests.support.taskmanager.kill_points import FAILING, HISTORY, TWENTY, assert_consistent

_KINDS = ("nodeupgradejobs/north/status", "nodeupgradejobs", "nodes", "leases", "events", "pods", "secrets")


async def played(environment: Environment, kind: str, kill_at: int, after: bool) -> tuple[CloudHarness, EffectLog]:
    """Run a job, kill its first cloud around operation number `kill_at` of this kind, and let a second cloud finish."""
    harness = CloudHarness(environment, TWENTY, FAILING)
    await harness.furnish(concurrency=7)
    effects = EffectLog(kill_at, after, lambda effect: kind_of(effect) == kind)
    successor = EffectLog(0, False)
    assert await harness.life(effects) or await harness.life(successor)
    for life in (effects, successor):  # a host drops a duplicate start, so it would not show one
        starts = [effect for effect in life.done if kind_of(effect) == "StartTask"]
        assert len(starts) == len(set(starts)), "only a new leader tells a node again"
    return harness, effects


def play(kind: str, kill_at: int, after: bool) -> EffectLog:
    """Run and check one scenario on a new event loop. Return the first cloud's operations."""

    async def whole() -> EffectLog:
        harness, effects = await played(virtual_environment(), kind, kill_at, after)
        await assert_consistent(harness, f"killed {'after' if after else 'before'} {effects.done[-1]} ({kill_at})")
        return effects

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(whole())


@pytest.mark.exhaustive
@pytest.mark.timeout(400)
@pytest.mark.parametrize("after", [False, True], ids=["before", "after"])
def test_kill_around_every_write_and_message(after: bool) -> None:
    effects = play("", 0, False).done
    kinds = Counter(one.split()[0] for one in effects)
    assert kinds["StartTask"] == kinds["ReportAck"] == 20
    assert sum("/nodes/" in one for one in effects) == 40, "a cordon and its undoing for each"
    cut: Counter[str] = Counter()
    for kind in sorted({kind_of(effect) for effect in effects}):
        for kill_at in itertools.count(1):  # runs differ in length, so stop at the first that ends before the kill
            if not play(kind, kill_at, after).killed.is_set():
                break
            cut[kind] += 1
    sys.stdout.write(table("after" if after else "before", cut))
    assert min(cut["StartTask"], cut["ReportAck"]) >= 20
    assert cut["PATCH nodes"] >= 40
    assert set(cut) == {kind_of(effect) for effect in effects}, "every kind of effect was cut"


LATE = Timing(late=30.0, offline_after=10.0)


def play_late(kill_at: int, after: bool) -> EffectLog:
    """Run two nodes, of which the second reports long after its timeout. The kill points start at that report."""

    async def whole() -> EffectLog:
        harness = CloudHarness(virtual_environment(), names(2), pace=LATE)
        await harness.furnish(concurrency=2, failureTolerate="50%", timeoutSeconds=5)
        last = harness.hosts[names(2)[1]]
        effects = EffectLog(kill_at, after, lambda effect: bool(last.final_reports) and "leases" not in effect)
        over = await harness.life(effects)
        assert over or await harness.life(EffectLog(0, False))
        where = f"killed {'after' if after else 'before'} {effects.done[-1]} ({kill_at})"
        status = (await harness.get(f"{JOBS}/north"))["status"]
        assert (status["phase"], status["done"], status.get("successful")) == ("Completed", "2/2", 2), where
        assert status["completionTime"] < status["nodeStatus"][1]["since"], f"{where}: it was late"
        assert [len(host.runs) for host in harness.hosts.values()] == [1, 1], f"{where}: each ran once"
        assert not harness.early, f"{where}: started or acknowledged before it was stored"
        for node in (await harness.get(NODES))["items"]:
            history = node["metadata"]["annotations"][HISTORY]
            assert (history, node["spec"].get("unschedulable")) == (f"{OLD}->{NEW}", None), where
        return effects

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(whole())


@pytest.mark.parametrize("after", [False, True], ids=["before", "after"])
def test_kill_around_every_effect_of_late_success(after: bool) -> None:
    for kill_at in itertools.count(1):
        if not play_late(kill_at, after).killed.is_set():
            assert kill_at > 3, "its status, its acknowledgement, its line of history"
            return


def kind_of(effect: str) -> str:
    """Return the kind of an operation, such as `PATCH nodes` for a write or `StartTask` for a message."""
    verb, _, rest = effect.partition(" ")
    if not rest.startswith("/"):
        return verb
    return f"{verb} " + next(one for one in _KINDS if f"/{one}" in rest)


def table(when: str, cut: Counter[str]) -> str:
    """Format the kill points that were tested, for `pytest -s` to show."""
    rows = [
        f"  {number:>4}  {kind:<32} each host ran once, every report is stored" for kind, number in sorted(cut.items())
    ]
    return "\n".join([f"\nkilled {when}, {cut.total()} plays:", *rows, ""])
