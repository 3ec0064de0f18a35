"""An agent's inventory reaches the bus bounded and printable, and an old agent never gets a task that it misreads."""

import hashlib

import msgspec
import pytest

from beehive.api.nodes.inventory import Inventory, TargetInfo
from beehive.errors import RejectedError
from beehive.messages import wire
from beehive.messages.fleet import InventoryReported, SendToNode
from beehive.messages.host import HostDescribed
from beehive.messages.tasks import FEATURES, StartTask, TaskSpec
from beehive.messages.uplink import CloudReached
from modules.edgehub import identity
from tests.support.hub.loopback import edge, hub, raw
from tests.support.tools.waiting import until

KUBELET = TargetInfo(name="kubelet", version="v1.33.4", shown_by_node=True, kubernetes=True)


async def test_agent_reports_its_host_and_its_ca(tmp_path):
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        async with edge(await cloud.join("edge-a", tmp_path / "a"), cloud.server) as (_, peers):
            await peers.receive(CloudReached)
            peers.publish(
                HostDescribed(architecture="arm64", os="Debian", targets=(KUBELET,), default_target="kubelet")
            )
            reported = await cloud.peers.receive(InventoryReported)
            assert [one.inventory for one in (await cloud.online()).sessions] == [reported.inventory]
        found = msgspec.json.decode(reported.inventory, type=Inventory)
        assert (reported.node, found.architecture, found.target(None)) == ("edge-a", "arm64", KUBELET)
        assert (found.capabilities, found.agent_version[0], found.certificate_ends[-1]) == (FEATURES, "v", "Z")
        assert found.certificate_begins == identity.read(tmp_path / "a").begins
        assert found.trusted_cas == (hashlib.sha256(cloud.secrets.stored["beehive-ca"][1]["cadata"]).hexdigest(),)


async def test_task_with_a_target_is_kept_from_an_agent_without_that_feature(tmp_path):
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        async with await raw(cloud.server, await cloud.join("edge-a", tmp_path / "a")) as socket:
            await until(lambda: cloud.counted("sessions"), "the session starts")
            for target in ("beehive", ""):
                spec = TaskSpec(version="v1.0.0", image="image", target=target)
                task = StartTask(job="north", uid="u", attempt=len(target), spec=spec, lease_seconds=9)
                await cloud.peers.send(SendToNode(node="edge-a", body=task))
            assert wire.from_cloud(await socket.recv(decode=False)).body.attempt == 0


def received(inventory):
    return wire.inventory_in(wire.from_edge(wire.inventory_frame(inventory, "m", 0.0)).body)


def test_inventory_is_sanitised():
    targets = (
        TargetInfo(name="Not/A/Name"),
        *(TargetInfo(name=f"t{number}", version="v" * 99) for number in range(40)),
    )
    found = received(Inventory(os="a\x1b[2J\nb", targets=targets, default_target="t39", trusted_cas=("x", "a" * 64)))
    assert (found.os, found.default_target, found.trusted_cas) == ("a [2J b", "", ("a" * 64,))
    assert (len(found.targets), found.targets[0]) == (31, TargetInfo(name="t0", version="v" * 63))


@pytest.mark.parametrize("content", [Inventory(os="x" * 20_000), {"targets": 1}, None])
def test_invalid_inventory_is_rejected(content):
    with pytest.raises(RejectedError, match="an inventory"):
        received(content)
