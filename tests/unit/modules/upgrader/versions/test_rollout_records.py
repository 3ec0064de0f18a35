"""What a real host keeps for rollouts: who installed its version, the backup for an undo, and the job's one build."""

import uuid

import pytest
from msgspec.structs import replace

from beehive.api.nodes.installed_release import Installation
from modules.upgrader.agent.inventory import Describer
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.attempt.kind import PREFETCH
from tests.support.fakes.edge_host import NEW, OLD, program
from tests.support.fakes.peers import alone
from tests.support.upgrader.driver import done, upgrader


async def run(peers, version, **spec):
    """Run an attempt, and return whether it succeeded."""
    uid = str(uuid.uuid4())
    for step in ("Check", "BackUp", "Upgrade"):
        ended = await done(peers, step, uid=uid, version=version, **spec)
    return ended.ok


def reported(host):
    (target,) = Describer(Hosts(host.config)).describe().targets
    return target


async def test_host_keeps_the_backup_from_before_abandoned_releases_and_says_who_changed_it(edge):
    host, origin = edge(), Installation(rollout="north", release="abc", version=NEW)
    async with alone(upgrader(host)) as peers:
        assert (reported(host).backups, reported(host).installation) == ((), None)
        assert await run(peers, NEW, origin=origin)
        assert reported(host).installation == replace(origin, from_version=OLD, runs=NEW, result="Succeeded")

        for version in ("v1.24.0", "v1.25.0", "v1.26.0"):
            host.offer(program(version), version)
            assert await run(peers, version, origin=replace(origin, version=version, previous=OLD))
        host.offer(program("v1.27.0", suits="9"), "v1.27.0")
        assert not await run(peers, "v1.27.0", origin=replace(origin, version="v1.27.0", previous=OLD))
        target = reported(host)
        assert (target.installation.runs, target.withdrawn) == ("v1.26.0", "")
        assert OLD in target.backups
        assert NEW not in target.backups

        assert await run(peers, OLD, rollback=True)
        assert (host.starts()[-1], reported(host).withdrawn) == (OLD, "v1.26.0")


@pytest.mark.parametrize("is_prefetched", [False, True])
async def test_check_stages_the_bound_build_although_the_tag_has_moved(edge, is_prefetched):
    host = edge()
    async with alone(upgrader(host)) as peers:
        bound = (await done(peers, "Check")).build
        host.offer(program(NEW, note="pushed later"))
        moved = (await done(peers, "Check", attempt=1)).build
        assert moved.program != bound.program
        if is_prefetched:
            assert (await done(peers, PREFETCH, builds=(bound,))).ok
        assert (await done(peers, "Check", attempt=2, builds=(bound,))).build == bound


async def test_check_accepts_the_bound_program_under_any_digest_and_no_other_program(edge):
    host, elsewhere = edge(), "sha256:" + "e" * 64
    async with alone(upgrader(host)) as peers:
        converted = replace((await done(peers, "Check")).build, manifest=elsewhere, index="")
        assert (await done(peers, "Check", attempt=1, builds=(converted,))).ok
        refused = await done(peers, "Check", attempt=2, builds=(replace(converted, program=elsewhere),))
    assert (refused.code, host.starts()) == ("CheckFailed", [OLD])
    assert "The tag has moved, or a mirror is out of date" in refused.reason
