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
from tests.support.contracts.place import JOBS, NODES
from tests.support.fakes.edges import names
from tests.support.fakes.jobs import NEW, OLD
from tests.support.fakes.killable_cloud import Deeds, Pace, Theatre
from tests.support.fakes.virtual_time import VirtualLoop, virtual_world
from tests.support.taskmanager.kill_points import FAILING, HISTORY, TWENTY, must_be_right

pytestmark = pytest.mark.exhaustive


_KINDS = ("nodeupgradejobs/north/status", "nodeupgradejobs", "nodes", "leases", "events", "pods", "secrets")


async def played(world: Environment, kind: str, kill_at: int, after: bool) -> tuple[Theatre, Deeds]:
    """Run a job, kill its first cloud around operation number `kill_at` of this kind, and let a second cloud finish."""
    theatre = Theatre(world, TWENTY, FAILING)
    await theatre.furnish(concurrency=7)
    deeds = Deeds(kill_at, after, lambda deed: kind_of(deed) == kind)
    successor = Deeds(0, False)
    assert await theatre.life(deeds) or await theatre.life(successor)
    for life in (deeds, successor):  # a host drops a duplicate start, so it would not show one
        starts = [deed for deed in life.done if kind_of(deed) == "StartTask"]
        assert len(starts) == len(set(starts)), "only a new leader tells a node again"
    return theatre, deeds


def play(kind: str, kill_at: int, after: bool) -> Deeds:
    """Run and check one scenario on a new event loop. Return the first cloud's operations."""

    async def whole() -> Deeds:
        theatre, deeds = await played(virtual_world(), kind, kill_at, after)
        await must_be_right(theatre, f"killed {'after' if after else 'before'} {deeds.done[-1]} ({kill_at})")
        return deeds

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(whole())


@pytest.mark.timeout(400)
@pytest.mark.parametrize("after", [False, True], ids=["before", "after"])
def test_kill_around_every_write_and_message(after: bool) -> None:
    deeds = play("", 0, False).done
    kinds = Counter(one.split()[0] for one in deeds)
    assert kinds["StartTask"] == kinds["ReportAck"] == 20
    assert sum("/nodes/" in one for one in deeds) == 40, "a cordon and its undoing for each"
    cut: Counter[str] = Counter()
    for kind in sorted({kind_of(deed) for deed in deeds}):
        for kill_at in itertools.count(1):  # runs differ in length, so stop at the first that ends before the kill
            if not play(kind, kill_at, after).killed.is_set():
                break
            cut[kind] += 1
    sys.stdout.write(table("after" if after else "before", cut))
    assert min(cut["StartTask"], cut["ReportAck"]) >= 20
    assert cut["PATCH nodes"] >= 40
    assert set(cut) == {kind_of(deed) for deed in deeds}, "every kind of deed was cut"


LATE = Pace(late=30.0, offline_after=10.0)


def play_late(kill_at: int, after: bool) -> Deeds:
    """Run two nodes, of which the second reports long after its timeout. The kill points start at that report."""

    async def whole() -> Deeds:
        theatre = Theatre(virtual_world(), names(2), pace=LATE)
        await theatre.furnish(concurrency=2, failureTolerate="50%", timeoutSeconds=5)
        last = theatre.hosts[names(2)[1]]
        deeds = Deeds(kill_at, after, lambda deed: bool(last.said) and "leases" not in deed)
        over = await theatre.life(deeds)
        assert over or await theatre.life(Deeds(0, False))
        where = f"killed {'after' if after else 'before'} {deeds.done[-1]} ({kill_at})"
        status = (await theatre.get(f"{JOBS}/north"))["status"]
        assert (status["phase"], status["done"], status.get("successful")) == ("Completed", "2/2", 2), where
        assert status["completionTime"] < status["nodeStatus"][1]["since"], f"{where}: it was late"
        assert [len(host.runs) for host in theatre.hosts.values()] == [1, 1], f"{where}: each ran once"
        assert not theatre.early, f"{where}: started or acknowledged before it stood"
        for node in (await theatre.get(NODES))["items"]:
            told = node["metadata"]["annotations"][HISTORY]
            assert (told, node["spec"].get("unschedulable")) == (f"{OLD}->{NEW}", None), where
        return deeds

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(whole())


@pytest.mark.parametrize("after", [False, True], ids=["before", "after"])
def test_kill_around_every_effect_of_late_success(after: bool) -> None:
    for kill_at in itertools.count(1):
        if not play_late(kill_at, after).killed.is_set():
            assert kill_at > 3, "its status, its acknowledgement, its line of history"
            return


def kind_of(deed: str) -> str:
    """Return the kind of an operation, such as `PATCH nodes` for a write or `StartTask` for a message."""
    verb, _, rest = deed.partition(" ")
    if not rest.startswith("/"):
        return verb
    return f"{verb} " + next(one for one in _KINDS if f"/{one}" in rest)


def table(when: str, cut: Counter[str]) -> str:
    """Format the kill points that were tested, for `pytest -s` to show."""
    rows = [f"  {number:>4}  {kind:<32} each host ran once, every word stands" for kind, number in sorted(cut.items())]
    return "\n".join([f"\nkilled {when}, {cut.total()} plays:", *rows, ""])
