"""Generated histories of a source, through the real rollout, task manager and digests modules in virtual time.

The registry's answers and the hosts' upgrades are scripted. The judge knows what was published when, and what each host
was told to install. `tests/integration/rollout/test_follow_registry.py` has a real registry.
"""

import asyncio
import json
from collections import Counter
from random import Random

import pytest

from modules.clients.oci import INDEX
from modules.clients.oci.reference import content_digest
from modules.clients.oci.registry import ImageNotFoundError
from modules.digests.config import Config as DigestsConfig
from modules.digests.manifest import RegistryResponse
from modules.digests.module import DigestsModule
from modules.rollout.config import Config
from modules.rollout.module import RolloutModule
from tests.support.fakes.jobs import a_report
from tests.support.fakes.virtual_time import virtual_environment
from tests.support.samples.noderollouts import REST, decoded, manifest
from tests.support.year.agent import TARGET
from tests.support.year.cloud import Cloud
from tests.support.year.host import DAY, HOUR, Build, Host
from tests.support.year.year import run_in_virtual_time

REGISTRY = "registry.example"
STEP = 20 * 60
"""The source changes at most this often, which is a little more than the interval of the lookups."""
MIN_AGE = 6 * STEP
FIRST, MIGRATION = 22, 23
EVENTS = ("release", "release", "push again", "withdraw", "withdraw and fix", "late host", "leader")


def name_of(minor):
    return f"v1.{minor}.0"


def minor_of(version):
    return int(version.split(".")[1])


class FollowingCloud(Cloud):
    def _rollout_modules(self):
        return {
            "rollout": RolloutModule(Config(), self.environment, read_channel=self.channel),
            "digests": DigestsModule(DigestsConfig(hosts=(REGISTRY,))),
        }


class JudgedHost(Host):
    async def _check(self, task):
        self.world.judge(self.program.version, task.spec)
        if minor_of(task.spec.version) in self.world.bad:
            self._finish(a_report(final=True, code="CheckFailed", job=task.job, uid=task.uid, attempt=task.attempt))
        else:
            await super()._check(task)


class History:
    is_registry_up = True
    idle_interval = DAY

    def __init__(self, seed, directory):
        self.random, self.directory = Random(seed), directory
        self.follow = {"channel": "stable"} if seed % 2 else {"tags": "^1"}
        self.channel_ignores_tags = seed % 4 == 3
        self.faults, self.bad, self.failed, self.violations = {}, set(), set(), []
        self.tags, self.bodies, self.ages, self.withdrawn = {}, {}, Counter(), set()
        self.newest = MIGRATION
        for minor in (FIRST, MIGRATION):
            self.push(minor)

    def push(self, minor, architectures=("amd64", "arm64")):
        entries = [{"platform": {"os": "linux", "architecture": name}} for name in architectures]
        body = json.dumps({"manifests": entries, "minor": minor, "build": len(self.bodies)}).encode()
        self.tags[name_of(minor)] = content_digest(body)
        self.bodies[content_digest(body)] = body

    async def read_channel(self, name):
        return name_of(self.newest) if self.channel_ignores_tags else max(self.tags, key=minor_of)

    async def fetch_tags(self, *_):
        return list(self.tags)

    async def fetch_manifest(self, host, repository, reference, *_):
        digest = self.tags.get(reference, reference)
        if digest not in self.bodies:
            raise ImageNotFoundError(f"there is no {reference}")
        return RegistryResponse(INDEX, digest, self.bodies[digest])

    def note_install(self, host, origin):
        pass

    def judge(self, running, spec):
        old, new = minor_of(running), minor_of(spec.version)
        digest = spec.digests["amd64"]
        wrongs = {
            "goes down": new < old,
            "jumps": old < MIGRATION < new,
            "has failed": new in self.failed,
            "is withdrawn": digest in self.withdrawn,
            "is too young": new > MIGRATION and self.ages[digest] < MIN_AGE,
            "is another release": json.loads(self.bodies[digest])["minor"] != new,
        }
        self.violations += [(wrong, old, new) for wrong, applies in wrongs.items() if applies]
        self.failed |= {new} & self.bad

    def add_host(self, minor):
        name = f"edge-{len(self.cloud.hosts)}"
        self.cloud.register_node(name)
        self.cloud.hosts[name] = JudgedHost(name, self, Build(), Random(name), name_of(minor))
        self.cloud.hosts[name].power_on()

    async def wait(self, steps):
        for _ in range(steps):
            self.ages.update(dict.fromkeys(self.tags.values(), STEP))
            await asyncio.sleep(STEP)

    async def play(self, event):
        random = self.random
        if "withdraw" in event and self.newest > MIGRATION:
            digest = self.tags.pop(name_of(self.newest), None)
            await self.wait(1)
            self.withdrawn.add(digest)
        if event in ("release", "withdraw and fix"):
            self.newest += 1
            if random.random() < 0.2:
                self.bad.add(self.newest)
            if random.random() < 0.3:
                self.push(self.newest, ["arm64"])
                await self.wait(random.randint(1, 9))
            self.push(self.newest)
        elif event == "push again":
            self.push(self.newest)
        elif event == "late host":
            self.add_host(random.randint(FIRST - 1, self.newest))
        elif event == "leader":
            await self.cloud.kill_leader()
            await self.cloud.start_leader()
        await self.wait(random.choice([1, 3, 7, 8, 12]))

    async def live(self):
        self.cloud = FollowingCloud(virtual_environment())
        self.cloud.channel = self.read_channel
        for _ in range(3):
            self.add_host(FIRST)
        await self.cloud.start_leader()
        pins = {"registryAPI": {"host": REGISTRY, "token": ""}}
        template = {"version": name_of(FIRST), "target": TARGET, "image": f"{REGISTRY}/a/b", "imageDigestGatter": pins}
        stages = [{"name": "canary", "size": 1, "soakSeconds": int(HOUR)}, REST]
        follow = self.follow | {"minAgeSeconds": MIN_AGE}
        self.cloud.create_rollout(
            decoded(manifest(template=template, follow=follow, via=[name_of(MIGRATION)], stages=stages))
        )
        for event in self.random.choices(EVENTS, k=14):
            await self.play(event)
        self.newest += 1
        self.push(self.newest)
        await self.wait(24)
        await self.cloud.kill_leader()


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(2, 15))])
def test_hosts_get_only_real_releases_and_the_last_one_arrives(seed, tmp_path, monkeypatch):
    history = History(seed, tmp_path)
    monkeypatch.setattr("modules.digests.module.fetch_tags", history.fetch_tags)
    monkeypatch.setattr("modules.digests.module.fetch_manifest", history.fetch_manifest)
    run_in_virtual_time(history.live())
    assert history.violations == []
    versions = {host.program.version for host in history.cloud.hosts.values()}
    assert versions == {name_of(history.newest)}, history.cloud.rollouts["north"].status
