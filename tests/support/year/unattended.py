"""The year's reboot policy and notifier, and the kernel updates that give them work."""

import asyncio

from msgspec.structs import replace

from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.noderebootpolicy import NodeRebootPolicy, RebootPolicySpec
from beehive.api.objects.nodeupgradejob import LabelSelector
from beehive.messages.kubernetes import Conflict, GetConfigMap, Patched, PatchObject
from beehive.messages.reboot_policies import (
    ListRebootPolicies,
    PutRebootPolicyStatus,
    RebootPolicies,
    RebootPoliciesChanged,
)
from modules.notifier.config import Config
from modules.notifier.module import Notifier
from modules.rebootpolicy.module import RebootPolicyModule
from tests.support.year.host import HOUR

KERNELS = 12
_PERIOD = 900.0
"""Seconds between two passes of the policy and the notifier without an event. Their own periods would take most of the
year's CPU time."""


class Unattended:
    """One policy with the default limits, the notifier's record, and a chat that takes every message.

    It is also the bus module that answers the informer's requests for those objects.
    """

    accepts = (ListRebootPolicies, PutRebootPolicyStatus, GetConfigMap, PatchObject)
    sends = (RebootPoliciesChanged,)
    asks = ()

    def __init__(self, year):
        self._year = year
        self._config_map = {}
        self._urls = year.directory / "urls"
        self._urls.write_text("chat")
        meta = ObjectMeta(name="monthly", uid="uid-monthly", generation=1, resource_version="0")
        spec = RebootPolicySpec(selector=LabelSelector(), template={"pauseSeconds": 0})
        self.policies = {meta.name: NodeRebootPolicy(metadata=meta, spec=spec)}

    def modules(self):
        """Return the modules that a new leader runs."""
        environment = self._year.cloud.environment
        policies = RebootPolicyModule(environment)
        notifier = Notifier(Config(urls_file=str(self._urls)), environment, send=self._send)
        for module in (policies, notifier):
            module._loop._period = _PERIOD
        return {"objects": self, "rebootpolicy": policies, "notifier": notifier}

    def _send(self, _url, title, body, *_):
        self._year.score.messages.append(f"{title}: {body}")
        return True

    async def run(self, endpoint):
        endpoint.ready()
        async for envelope in endpoint.messages():
            endpoint.reply(envelope, self._answer(endpoint, envelope.body))

    def _answer(self, endpoint, request):
        if isinstance(request, ListRebootPolicies):
            return RebootPolicies(tuple(self.policies.values()))
        if isinstance(request, GetConfigMap):
            return dict(self._config_map)
        if isinstance(request, PatchObject) and "data" not in request.patch:
            policy = self.policies[request.path.rpartition("/")[2]]
            meta = replace(
                policy.metadata,
                annotations=(policy.metadata.annotations or {}) | request.patch["metadata"]["annotations"],
            )
            self.policies[meta.name] = replace(policy, metadata=meta)
            return Patched()
        if isinstance(request, PatchObject):
            self._config_map |= request.patch["data"]
            return Patched()
        policy = self.policies[request.name]
        if request.resource_version != policy.metadata.resource_version:
            return Conflict(None)
        meta = replace(policy.metadata, resource_version=self._year.cloud.store.next())
        self.policies[request.name] = replace(policy, metadata=meta, status=request.status)
        endpoint.publish(RebootPoliciesChanged())
        return Patched()


async def kernel_updates(year, random):
    """Every host installs a kernel once a month, and one of those kernels does not boot.

    Its fix comes half a month later. Only then does somebody go and repair the hosts that it has cost.
    """
    kernels = KERNELS * year.years
    month = year.calm_from / kernels
    bad_number = random.randrange(1, kernels - 1)
    for number in range(kernels):
        await asyncio.sleep(number * month + random.uniform(2 * HOUR, month / 4) - year.now)
        for host in year.hosts:
            host.install_kernel(is_bootable=number != bad_number)
        if number == bad_number:
            await asyncio.sleep(month / 2)
            for host in year.hosts:
                host.install_kernel(is_bootable=True)
                host.repair()
