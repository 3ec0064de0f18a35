"""Generated histories of a registry. The judge knows what was pushed when, and none of the rollout's rules."""

from random import Random

import pytest

from beehive.api.objects.noderollout import Follow
from modules.rollout.plan.model import ImageLookup, LookupResult
from tests.support.rollouts.simulation import RolloutSimulation
from tests.support.samples.noderollouts import REST

HOUR = 3600
MIN_AGE = 2 * HOUR
FIRST, MIGRATION = 22, 23
BOTH = ("amd64", "arm64")


def name_of(minor):
    return f"v1.{minor}.0"


def minor_of(version):
    return int(version.split(".")[1])


class History:
    def __init__(self, seed):
        self.random = Random(seed)
        self.sim = RolloutSimulation(2)
        self.sim.add_node("pi", architecture="arm64")
        self.sim.look_up, self.sim.on_start = self.answer, self.judge
        self.images, self.pushed_at, self.bad, self.failed = {}, {}, set(), set()
        self.newest, self.excluded = MIGRATION, None
        for minor in (FIRST, MIGRATION):
            self.push(minor, BOTH)

    def push(self, minor, architectures):
        digest = f"sha256:{len(self.pushed_at):064}"
        self.images[name_of(minor)] = dict.fromkeys(architectures, digest)
        self.pushed_at[digest] = self.sim.now, name_of(minor), architectures

    def answer(self, lookup):
        if not isinstance(lookup, ImageLookup):
            return LookupResult(versions=tuple(self.images))
        return LookupResult(
            digests=self.images.get(lookup.version), error=None if lookup.version in self.images else "no"
        )

    def judge(self, job, name):
        version = job.spec.version
        old, new = minor_of(self.sim.hosts[name].program().version), minor_of(version)
        assert old < new
        assert version != self.excluded
        assert not old < MIGRATION < new
        assert version in self.images.keys() - self.failed
        if new >= MIGRATION:
            at, pushed_as, architectures = self.pushed_at[job.spec.image_digest_gatter.digests["amd64"]]
            assert (self.sim.now - at >= MIN_AGE, pushed_as, architectures) == (True, version, BOTH)
        self.sim.failing = set(self.sim.hosts) if version in self.bad else set()
        self.failed |= {version} & self.bad

    def step(self):
        random = self.random
        event = random.choice(["release", "release", "push again", "withdraw", "late host", "leader", "range"])
        if event == "release":
            self.newest += 1
            self.push(self.newest, random.choice([BOTH, BOTH, BOTH[:1]]))
            if random.random() < 0.3:
                self.bad.add(name_of(self.newest))
        elif event == "push again":
            self.push(self.newest, BOTH)
            self.push(MIGRATION, BOTH)
        elif event == "withdraw" and self.newest > MIGRATION:
            self.images.pop(name_of(self.newest), None)
        elif event == "late host":
            self.sim.add_node(f"late-{len(self.sim.nodes)}", name_of(random.randint(FIRST - 1, self.newest)))
        elif event == "leader":
            self.sim.change_leader()
        elif event == "range" and self.newest > MIGRATION and self.sim.versions().get(name_of(self.newest), 0) < 2:
            self.excluded = name_of(self.newest)
            self.sim.edit(follow=Follow(tags=f"<{self.excluded} || >{self.excluded}", min_age_seconds=MIN_AGE))
        self.sim.run()
        self.sim.run(random.uniform(0, 3 * HOUR))


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(2, 30))])
def test_only_real_releases_are_installed_and_the_last_one_arrives(seed):
    history = History(seed)
    sim = history.sim
    stages = [{"name": "canary", "size": 1, "soakSeconds": HOUR}, REST]
    follow = {"tags": "^1", "minAgeSeconds": MIN_AGE}
    sim.apply(template={"version": name_of(FIRST)}, follow=follow, via=[name_of(MIGRATION)], stages=stages)
    for _ in range(14):
        history.step()
    history.push(history.newest + 1, BOTH)
    for _ in range(7):
        sim.run(HOUR)
    assert sim.versions() == {name_of(history.newest + 1): len(sim.hosts)}, sim.status.waiting
