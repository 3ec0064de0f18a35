"""The quorum gate against etcd itself under generated faults: first its verdict alone, then with real jobs."""

import asyncio
import contextlib
import os
import random

import pytest

from beehive_demo.children import COMMAND
from tests.compat.released import RELEASES, Released
from tests.support.etcd.faults import FaultyCluster
from tests.support.etcd.gate import open_gate
from tests.support.etcd.generated_work import Case, Work, draw
from tests.support.etcd.k3s_layout import K3sCluster
from tests.support.etcd.servers_with_agents import Servers
from tests.support.servers.build import ETCD, OLD_ETCD, build

NEED_A_SOUND_CLUSTER = ("restore_older", "restore_apart", "force_new_cluster", "learner", "alarm")
OTHERS = ("slow_link", "sufficient_link", "partition", "cut_one_link", "firewall", "pause", "kill")
CERTIFICATES = ("expire", "expire_peer", "foreign_peer")
FAULTS = (*NEED_A_SOUND_CLUSTER, *OTHERS, *CERTIFICATES)
UNANSWERED = ("slow_hash", "failing_hash", "slow_metrics", "failing_metrics")
HARD_TO_SEE = ("freeze_one_link", "cut_one_link", "pause", "restore_older", "foreign_peer", "sufficient_link", "kill")
SETUPS = ((FaultyCluster, ETCD), (K3sCluster, OLD_ETCD), (FaultyCluster, OLD_ETCD), (K3sCluster, ETCD))
QUICK = (6,)
PLAIN = 60
"""The seeds from here on pair each setup with each fault that is hard to see, and leave some checks unanswered."""
SEEDS = range(PLAIN + len(SETUPS) * len(HARD_TO_SEE))


def generate(seed):
    """Return the size of a cluster and its faults. Consecutive seeds begin with each fault in turn."""
    chance = random.Random(seed)
    if seed >= PLAIN:
        unanswered = chance.choices(UNANSWERED, k=chance.choice((0, 0, 1, 2)))
        return chance, chance.choice((3, 3, 5)), [HARD_TO_SEE[seed % len(HARD_TO_SEE)], *unanswered]
    turn, first = divmod(seed, len(FAULTS))
    size = 5 if turn % 2 else 3
    faults = [FAULTS[first], *chance.choices((*OTHERS, *OTHERS, *CERTIFICATES), k=turn // 2)]
    return chance, size, faults


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=() if seed in QUICK else pytest.mark.exhaustive) for seed in SEEDS]
)
@pytest.mark.exhaustive
async def test_etcd_survives_every_restart_that_the_gate_allows(seed, tmp_path, record_property):
    chance, size, faults = generate(seed)
    layout, program = SETUPS[seed % len(SETUPS) if seed >= PLAIN else 0]
    with layout(tmp_path, size, build(program)) as cluster:
        async with open_gate(cluster) as gate:
            names = cluster.settle()
            applied = list(zip(faults, chance.sample(names, len(faults)), strict=True))
            record_property("faults", f"{applied} with the leader {names[0]} of {size}")
            for fault, name in applied:
                getattr(cluster, fault)(name)
            with cluster.writing():
                # The gate does not promise to see a fault before etcd has, or a frozen link within a period.
                await asyncio.sleep(15 if "freeze_one_link" in faults else 3)
                refused = []
                for name in (names[0], *chance.sample(names[1:], 2)):
                    if name in await gate.counted():
                        refused.append(name)
                        continue
                    problem = cluster.restart(name)
                    record_property("false yes" if problem else "right yes", name)
                    assert not problem, f"the gate let {name} go down after {applied}, and {problem}"
                    await asyncio.sleep(1)
                # One refusal is tried too. A needless one is counted in the test report, but is no failure.
                name = chance.choice(refused or names)
                if seed not in QUICK and (why := (await gate.counted()).get(name)):
                    record_property("right no" if cluster.restart(name) else "needless no", f"{name}: {why}")
            cluster.heal()
            with cluster.writing():
                await gate.opens()


# ---- real jobs and membership changes -------------------------------------------------------------------------------

RELEASE = os.environ.get("BEEHIVE_RELEASE")
FIRST_SEED = int(os.environ.get("BEEHIVE_SEED", "0"))
DRAWN = [draw(seed) for seed in range(FIRST_SEED, FIRST_SEED + int(os.environ.get("BEEHIVE_CASES", "50")))]
KEPT = [Case("hook", frozenset({"death", "deletion"})), Case("confirmation", frozenset({"removal"}))]
BATCH = 5
"""This many cases share a fleet, which takes as long to start as a case takes."""
BATCHES = [
    pytest.param(DRAWN[index : index + BATCH], id=f"seed-{FIRST_SEED + index}", marks=pytest.mark.exhaustive)
    for index in range(0, len(DRAWN), BATCH)
]


@pytest.fixture
def servers(own_apiserver, tmp_path, monkeypatch):
    release = {str(release): release for release in RELEASES}[RELEASE] if RELEASE else None
    beehive = Released(release, tmp_path / "released").beehive if release else COMMAND
    for variable in ("BEEHIVE_RELEASE", "BEEHIVE_SEED", "BEEHIVE_CASES"):  # Beehive would take them for settings.
        monkeypatch.delenv(variable, raising=False)
    with contextlib.ExitStack() as stack:
        yield Servers(own_apiserver, tmp_path, beehive, stack)


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("cases", [pytest.param(KEPT, id="kept"), *BATCHES])
def test_jobs_and_removals_keep_the_quorum_and_end_once_the_faults_do(servers, cases):
    for case in cases:
        print(case, flush=True)  # noqa: T201 - a failure's output must name its case
        work = Work(servers, case)
        work.reach_step()

        work.cause_faults()
        work.go_on()
        work.end_faults()
        status = work.finish()

        assert {entry["phase"] for entry in status["nodeStatus"]} <= {"Successful", "Skipped"}, status
        for host in servers.hosts.values():
            assert host.starts()[-1] == work.version, status
            assert not (host.directory / "prepared").exists(), "its hook is reversed"
