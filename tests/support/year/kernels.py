"""Small fleets with generated habits, which two reboot policies or one take to a good or a bad kernel.

Nothing here knows a threshold of the product. The judge is this file's own record of the reboots and their effects.

    python -m tests.support.year.kernels COUNT
"""

import asyncio
import json
import sys
import tempfile
from collections import Counter
from pathlib import Path
from random import Random

from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import LabelSelector
from beehive_cli.reboot_policy.client import resume_patch, suspend_patch
from tests.support.year import generated
from tests.support.year.generated import NEW, GeneratedFleet, spread
from tests.support.year.host import DAY, HOUR
from tests.support.year.unattended import Unattended
from tests.support.year.year import Score

EFFECTS = (*generated.EFFECTS, "kubelet")


class RebootedFleet(GeneratedFleet):
    """All hosts get a kernel with this effect. With None it is good, and two policies share the hosts.

    Each host is a member of a storage cluster, which needs time after each reboot. Some hosts' sentinels lie.
    """

    first_version = NEW

    def __init__(self, seed, directory, effect=None):
        super().__init__(seed, directory, effect)
        self.canaries = max(2, self.canaries)
        self.score = Score()
        self.reboots = Counter()
        self.despite_harm, self.despite_effect, self.during_recovery = [], [], []
        """The hosts that were rebooted although another was harmed, had shown any effect, or had yet to catch up."""
        self._recovering = set()

    def _add_host(self, name):
        super()._add_host(name)
        node = self.cloud.store.nodes[name]
        half = "0" if self.fault else str(len(self.cloud.hosts) % 2)
        labels = {**node.metadata.labels, "half": half}
        self.cloud.store.nodes[name] = replace(node, metadata=replace(node.metadata, labels=labels))
        if len(self.cloud.hosts) == 1:
            self._create_policies()

    def _create_policies(self):
        self.unattended = Unattended(self)
        policy = self.unattended.policies.pop("monthly")
        template = {"pauseSeconds": self.soak, "waitFor": [{"name": "storage", "query": "storage_degraded > 0"}]}
        for half in "0" if self.fault else "01":
            spec = replace(policy.spec, selector=LabelSelector(match_labels={"half": half}), template=template)
            meta = replace(policy.metadata, name=f"half-{half}", uid=f"uid-{half}")
            self.unattended.policies[meta.name] = replace(policy, metadata=meta, spec=spec)
        self.cloud.further_modules = self.unattended.modules
        self.cloud.query = self._query

    async def _query(self, _):
        return ("storage_degraded",) if self._recovering else ()

    async def roll_out(self):
        hosts = list(self.cloud.hosts.values())
        for host in hosts:
            self.start(self._run_sentinel(host, self.random.choice(["true", "true", "always", "flaps"])))
        began = self.cloud.environment.now()
        for _ in range(int((6 * self.soak + HOUR if self.fault else 7 * DAY) / 600)):
            await asyncio.sleep(600)
            self._patch_policies(suspend_patch)
            self._patch_policies(resume_patch)
            if not self.forgotten:
                break
        self.waiting = [policy.status.waiting for policy in self.unattended.policies.values()]
        self.days = (self.cloud.environment.now() - began) / DAY

    def _patch_policies(self, command):
        """Apply an operator's command. A suspension that is ended at once must change nothing."""
        for name, policy in self.unattended.policies.items():
            changes = {part: replace(getattr(policy, part), **fields) for part, fields in command(policy).items()}
            self.unattended.policies[name] = replace(policy, **changes)

    @property
    def forgotten(self):
        """The hosts that were neither rebooted, nor named as having booted in vain after a power cut in their turn.

        The habits of a host without a past may hold up the others, if a person is told.
        """
        is_in_doubt = any(", resume the policy" in message for message in self.score.messages)  # Unlike a failure.
        if not self.outcome.has_past and is_in_doubt:
            return []
        told = " ".join(message for message in self.score.messages if "cannot reboot" in message)
        return [name for name in self.cloud.hosts if name not in self.reboots and name not in told]

    async def _run_sentinel(self, host, kind):
        """Ask until the policy has rebooted the host. A false sentinel goes on, steadily or now and then."""
        random = Random(f"{self.seed} {host.name}")
        while kind != "true" or not self.reboots[host.name]:
            asks = kind != "flaps" or not self.reboots[host.name] or random.random() < 0.5
            host.keeps_asking = kind == "always" or not self.reboots[host.name]
            if asks != host.is_reboot_pending:
                host.is_reboot_pending = asks
                host._notice()
            await asyncio.sleep(spread(random, 300, HOUR))
        host.keeps_asking = host.is_reboot_pending = False

    def note_reboot(self, host, *, has_booted):
        others = [self.cloud.hosts[name] for name in self.reboots if name != host.name]
        if any(other.caused["kubelet"] or other.is_harmed(self.soak) for other in others):
            self.despite_harm.append(host.name)
        if any(other.caused.total() for other in others):
            self.despite_effect.append(host.name)
        if self._recovering - {host.name}:
            self.during_recovery.append(host.name)
        self.reboots[host.name] += 1
        self.start(self._recover(host))
        if self.reboots[host.name] == 1:
            host.ran_before = host.ran
            if self.fault:
                self.start(self._show_fault(host))

    async def _recover(self, host):
        self._recovering.add(host.name)
        await host.run_for(spread(self.random, 60, 2 * HOUR))
        self._recovering.discard(host.name)

    async def _show_fault(self, host):
        if self.fault.effect != "kubelet":
            return await host.show_fault(self.fault, Random(f"{self.seed} {host.name}"))
        await host.run_for(self.fault.delay)
        host.caused["kubelet"] += 1
        return host.break_kubelet()


def run_case(seed, *, is_bad):
    with tempfile.TemporaryDirectory() as name:
        fleet = RebootedFleet(seed, Path(name), EFFECTS[seed % len(EFFECTS)] if is_bad else None)
        fleet.run()
    return fleet


def measure(seeds):
    """Run a bad and a good kernel for each seed, and return the seeds by what has happened."""
    found = {}
    for seed in seeds:
        bad, good = run_case(seed, is_bad=True), run_case(seed, is_bad=False)
        results = {
            "bad kernel has shown": any(host.caused.total() for host in bad.cloud.hosts.values()),
            "went on despite harm": bad.despite_harm,
            "went on despite any effect": bad.despite_effect,
            "storage lost two": bad.during_recovery or good.during_recovery,
            "good kernel failed": any("find the cause" in message.lower() for message in good.score.messages),
            "good kernel incomplete": good.forgotten,
            "rebooted too often": max(good.reboots.values(), default=0) > 1 + 4 * good.days,
        }
        for name, has_happened in results.items():
            found.setdefault(name, []).extend([seed] if has_happened else [])
    return found


if __name__ == "__main__":
    print(json.dumps(measure(range(int(sys.argv[1])))))  # noqa: T201
