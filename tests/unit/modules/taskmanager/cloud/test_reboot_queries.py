"""A host whose inventory shows no pending reboot is asked at its turn, before it is cordoned and drained."""

import pytest
from msgspec.structs import replace

from beehive.api.nodes.inventory import INVENTORY, Inventory, encoded
from beehive.api.objects.kinds import REBOOTS, decode_spec
from beehive.api.objects.noderebootpolicy import CLEARED, HALTED
from beehive.environment import rfc3339
from beehive.messages.drain import CheckDrainAccess, ListNodePods, NodePods
from beehive.messages.kubernetes import OtherJobChanged, Rejected
from beehive.messages.tasks import PrefetchReport, PrefetchTask
from modules.taskmanager.cloud.features.rehearsal.queries import TIMEOUT_SECONDS
from tests.support.fakes.jobs import AGENT, phases, success
from tests.support.taskmanager.controller import ControllerHarness

pytestmark = pytest.mark.virtual_time


class Rebooting(ControllerHarness):
    def __init__(self, environment):
        super().__init__(environment, "a", "b")
        self.connect("a", "b")
        self.inventory = {INVENTORY: encoded(Inventory(agent_version=AGENT, allows_reboot=True))}
        self.drained = []

    def serve(self):
        self.peers.answer(CheckDrainAccess, lambda _: None)
        self.peers.answer(ListNodePods, lambda request: self.drained.append(request.node) or NodePods(()))

    async def begin(self, **more):
        self.serve()
        for name in ("a", "b"):
            self.change_node(name, annotations=self.inventory)
        fields = {"nodeNames": ["a", "b"], "ifRequired": True, "drain": {}, "timeoutSeconds": 20}
        spec = decode_spec(REBOOTS, fields | more)
        self.peers.publish(OtherJobChanged(job=self.store.add_job("north", spec)))
        await self.advance(5)

    async def block_drain(self):
        self.peers.answer(ListNodePods, lambda _: Rejected("not now"))
        await self.answer("a", "Done")

    def clear(self, value):
        job = self.store.jobs["north"]
        meta = replace(job.metadata, annotations={CLEARED: value}, resource_version=self.store.next())
        self.store.jobs["north"] = replace(job, metadata=meta)
        self.peers.publish(OtherJobChanged(job=self.store.jobs["north"]))

    def asked(self):
        self.collect_sent()
        return [node for node, body in self.sent_to_nodes if isinstance(body, PrefetchTask)]

    async def answer(self, node, result, **more):
        await self.deliver(node, PrefetchReport(job="north", uid="uid-of-north", result=result, **more))
        await self.advance(5)


async def test_only_the_host_that_needs_a_reboot_is_drained_also_after_a_leader_change(environment):
    cluster = Rebooting(environment)
    async with cluster.run_controller():
        await cluster.begin()
        assert (cluster.asked(), cluster.is_cordoned("a")) == (["a"], False)
    async with cluster.run_controller():
        cluster.serve()
        await cluster.advance(5)
        await cluster.answer("a", "Failed", code="RebootNotRequired")
        await cluster.answer("b", "Done")
        assert phases(cluster.status()) == {"a": "Skipped/RebootNotRequired", "b": "InProgress"}
        assert (cluster.asked(), cluster.drained, cluster.started()) == (["a", "a", "b"], ["b"], ["b#1"])


@pytest.mark.parametrize("is_silent", [False, True])
async def test_host_that_cannot_tell_is_started(environment, is_silent):
    cluster = Rebooting(environment)
    async with cluster.run_controller():
        await cluster.begin()
        await (cluster.advance(TIMEOUT_SECONDS) if is_silent else cluster.answer("a", "Failed", code="CheckFailed"))
        assert (cluster.drained, cluster.started()) == (["a"], ["a#1"])


@pytest.mark.parametrize("is_new_leader", [False, True])
@pytest.mark.parametrize(("value", "expected"), [(HALTED, (False, [])), ("", (True, ["a#1"]))])
async def test_draining_host_loses_its_turn_to_a_halt_but_not_to_a_pause(environment, value, expected, is_new_leader):
    cluster = Rebooting(environment)
    if is_new_leader:
        cluster.open_since = environment.now()
    async with cluster.run_controller():
        await cluster.begin(timeoutSeconds=300)
        await cluster.block_drain()
        cluster.clear(value)
        cluster.serve()
        await cluster.advance(400 if value and is_new_leader else 10)
        assert (cluster.is_cordoned("a"), cluster.started()) == expected
        cluster.clear("0")
        await cluster.advance(5)
        await cluster.answer("a", "Done")
        assert cluster.started() == ["a#1"]


async def test_host_whose_drain_outlasts_a_window_goes_last_in_the_next(environment):
    cluster = Rebooting(environment)
    times = [rfc3339(environment.now() + seconds)[11:16] for seconds in (0, 120, 240, 480)]
    async with cluster.run_controller():
        await cluster.begin(windows=[{"start": times[0], "end": times[1]}, {"start": times[2], "end": times[3]}])
        await cluster.block_drain()
        await cluster.advance(240)
        assert phases(cluster.status()) == {"a": "Pending", "b": "InProgress"}


async def test_next_host_waits_until_the_policy_has_judged_the_last(environment):
    cluster = Rebooting(environment)
    async with cluster.run_controller():
        await cluster.begin(ifRequired=False, verify={"node": "None"})
        cluster.clear("0")
        await cluster.deliver(
            "a", success(uid=cluster.store.jobs["north"].metadata.uid, from_version="", to_version="")
        )
        await cluster.advance(60)
        assert phases(cluster.status()) == {"a": "Successful", "b": "Pending"}
        cluster.clear("1")
        await cluster.advance(5)
        await cluster.answer("b", "Done")
        assert "b#1" in cluster.started()


async def test_renewal_skips_a_host_that_reports_no_certificate(environment):
    cluster = Rebooting(environment)

    async with cluster.run_controller():
        await cluster.begin(ifRequired=False, renewCertificates=True)

        assert set(phases(cluster.status()).values()) == {"Skipped/RebootNotRequired"}
