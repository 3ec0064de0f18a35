"""A probe that has ever passed on a host is required. The services and the probes are real processes."""

import pytest
from msgspec.structs import replace

from beehive.config import Duration
from beehive.messages.host import GetHostState, HostDescribed
from beehive.messages.uplink import CloudReached
from modules.upgrader.config import Probe, Probing
from tests.support.fakes.edge_host import NEW, OLD, SCRIPT, program
from tests.support.fakes.peers import alone
from tests.support.upgrader.driver import done, upgrader

FIX = "v1.24.0"
PROBING = Probing(timeout=Duration(1), period=Duration(0.02), failure_threshold=2)
BACK = {"attempt": 2, "version": OLD, "rollback": True}


@pytest.fixture
def flags(tmp_path):
    """The files whose absence fails the probes `ready` and `other`."""
    paths = tmp_path / "ready", tmp_path / "other"
    for path in paths:
        path.touch()
    return paths


def probed(edge, flags, new=":", fix=":"):
    probes = tuple(Probe(name=flag.name, command=("test", "-e", str(flag))) for flag in flags)
    host = edge(program(NEW, manner=new), target=replace(SCRIPT, probes=probes), probing=PROBING)
    host.offer(program(FIX, manner=fix), FIX)
    return host


async def changed(host, **spec):
    """Run an attempt as the cloud would after any deferral, and return the end of its last step."""
    async with alone(upgrader(host)) as peers:
        await done(peers, "Check", **spec)
        assert (await done(peers, "BackUp", **spec)).ok
        return await done(peers, "Upgrade", **spec)


async def settled_health(host):
    async with alone(upgrader(host)) as peers:
        peers.publish(CloudReached(url=""))
        while (health := (await peers.receive(HostDescribed, 60)).targets[0].health).state == "Unknown":
            pass
    return health.state


def warnings(ended):
    return {remark.code: remark.items for remark in ended.remarks if remark.warns}


@pytest.mark.parametrize("stored_by", ["this release", "0.9.0"])
async def test_release_that_does_not_repair_the_probe_stays_and_is_no_success(edge, flags, stored_by):
    host = probed(edge, flags)
    await changed(host)
    flags[0].unlink()
    if stored_by == "0.9.0":
        host.layout.passed_probes.unlink()

    ended = await changed(host, attempt=1, version=FIX)

    assert warnings(ended) == {"StillFailing": ("ready",)}
    assert host.runs() == FIX
    async with alone(upgrader(host)) as peers:
        assert (await peers.ask(GetHostState(), 30)).last.result == "upgrade_failed"
    assert await settled_health(host) == "Unhealthy"


async def test_release_that_repairs_the_probe_succeeds_without_a_warning(edge, flags):
    host = probed(edge, flags, fix=f"touch {flags[0]}")
    await changed(host)
    flags[0].unlink()

    ended = await changed(host, attempt=1, version=FIX)

    assert (ended.ok, warnings(ended), host.runs()) == (True, {}, FIX)


async def test_release_that_also_fails_another_probe_is_rolled_back(edge, flags):
    host = probed(edge, flags, new=f"touch {flags[1]}", fix=f"rm {flags[1]}")
    await changed(host)
    flags[0].unlink()

    ended = await changed(host, attempt=1, version=FIX)

    assert (ended.code, host.runs()) == ("RolledBack", NEW)


async def test_service_that_is_down_before_the_change_must_pass_its_probes_too(edge, flags):
    host = probed(edge, flags, fix=f"rm {flags[0]}")
    await changed(host)
    host.host.services.stop(host.host.service)

    assert warnings(await changed(host, attempt=1, version=FIX)) == {"StillFailing": ("ready",)}


async def test_rollback_needs_no_probe_that_only_the_later_version_has_passed(edge, flags):
    host = probed(edge, flags, new=f"touch {flags[0]}")
    host.host.services.stop(host.host.service)
    host.install(program(OLD, manner=f"rm -f {flags[0]}"))
    host.start()
    await changed(host)

    ended = await changed(host, **BACK)

    assert (ended.ok, ended.code, warnings(ended), host.runs()) == (True, "", {}, OLD)


async def test_rollback_that_does_not_repair_a_probe_of_its_version_stays_and_is_no_success(edge, flags):
    host = probed(edge, flags)
    await changed(host)
    flags[0].unlink()

    ended = await changed(host, **BACK)

    assert (warnings(ended), host.runs()) == ({"StillFailing": ("ready",)}, OLD)
