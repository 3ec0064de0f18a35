"""One generated case: a job is held at a step on the first server, faults happen, and then they end."""

import json
import random
import time
from typing import NamedTuple

from tests.support.etcd.servers_with_agents import FIRST, SECOND

STEPS = ("hook", "confirmation", "assignment", "verification", "rollback")
FAULTS = ("death", "removal", "lost link", "deletion", "timeout", "retry", "new leader")
_LINK = frozenset({FIRST})
_EXPOSURE = 4.0
"""Seconds for which Beehive gets the chance to do harm, before and after the host goes on."""


class Case(NamedTuple):
    step: str
    faults: frozenset[str]


def draw(seed):
    """Consecutive seeds pair each step with each fault, and add up to two others."""
    chance = random.Random(seed)
    step = STEPS[seed % len(STEPS)]
    faults = {FAULTS[seed % len(FAULTS)], *chance.choices((*FAULTS[:4], "death", "retry"), k=chance.choice((1, 2)))}
    if "timeout" in faults:
        faults.add("lost link")
    if step == "confirmation":  # That takes an hour to time out.
        faults.discard("timeout")
    return Case(step, frozenset(faults))


class Work:
    """The run of one case."""

    def __init__(self, servers, case):
        self._servers = servers
        self._step, self._faults = case
        self.version = self._job = servers.release()
        self._hold = servers.hosts[FIRST].directory / "hold"
        self._prepared = servers.hosts[FIRST].directory / "prepared"
        self._third = servers.etcd.members[2]
        self._fails_verification = self._step in ("verification", "rollback")
        self._retries = 0

    def _create_job(self, **spec):
        timeout = 15 if "timeout" in self._faults else 300
        self._servers.fleet.apply_job(
            self._job, self.version, concurrency=2, failureTolerate="1", timeoutSeconds=timeout, **spec
        )

    def _await_entry(self, field, *values):
        self._servers.until(lambda: self._servers.entry(self._job).get(field) in values, f"the entry has {values}")

    def _await_health(self):
        servers = self._servers
        servers.until(
            lambda: not servers.restarting and servers.report().get("mayGoDown", "").startswith("Yes"), "a spare"
        )

    def reach_step(self):
        servers = self._servers
        self._await_health()
        self._hold.touch()
        if self._step == "assignment":
            servers.links.frozen.add(_LINK)
        verify = {"node": "Required", "timeoutSeconds": 20 if self._fails_verification else 300}
        self._create_job(requireConfirmation=self._step == "confirmation", verify=verify)
        self._await_entry("phase", "InProgress")
        if self._step == "confirmation":
            self._await_entry("reasonCode", "WaitingConfirmation")
        elif self._step != "assignment":
            servers.until(self._prepared.exists, "the hook runs")
        if self._fails_verification:
            servers.set_ready(False)
            self._hold.unlink()
            self._await_entry("reasonCode", "Verifying")
            self._hold.touch()
            self._await_health()
        if self._step == "rollback":
            servers.until(self._prepared.exists, "the hook runs again")

    def cause_faults(self):
        servers = self._servers
        faults = self._faults
        if "lost link" in faults:
            servers.links.frozen.add(_LINK)
        if "death" in faults:
            self._third.process.kill()
            servers.until(lambda: servers.report()["living"] == 2, "a probe has seen the death")
        if "removal" in faults:
            servers.server.kubectl("annotate", "node", self._third.name, "etcd.k3s.cattle.io/remove=true")
        # A rollback that waits for etcd does not time out.
        if "timeout" in faults and not (self._step == "verification" and "death" in faults):
            self._hold.unlink()
            self._await_entry("phase", "Unknown", "Failure", "Pending", "Successful")
        if "retry" in faults:
            self._retry()
        if "deletion" in faults:
            servers.server.kubectl("delete", "nuj", self._job)
            self._job += "-again"
            self._create_job(nodeNames=[SECOND, FIRST])
        if "new leader" in faults:
            servers.restart_cloud()

    def _retry(self):
        self._retries += 1
        patch = json.dumps({"spec": {"retry": self._retries}})
        self._servers.server.kubectl("patch", "nuj", self._job, "--type=merge", "-p", patch)

    def go_on(self):
        """Let the host continue, at the worst moment if there is one: while the other server is down."""
        servers = self._servers
        if "lost link" not in self._faults:
            servers.links.heal()
        servers.confirm()
        if self._step == "verification":
            servers.until(
                lambda: servers.entry(self._job).get("reasonCode") != "Verifying" or "lost link" in self._faults,
                "its end",
            )
        self._expose(lambda: servers.restarting)
        self._hold.unlink(missing_ok=True)
        self._expose(lambda: FIRST in servers.restarting)
        servers.require_quorum()

    def _expose(self, ends_early):
        end = time.monotonic() + _EXPOSURE
        self._servers.until(lambda: ends_early() or time.monotonic() > end, "the time has passed")

    def end_faults(self):
        servers = self._servers
        servers.links.heal()
        servers.set_ready(True)
        if "death" in self._faults:
            self._third.process.start()
        if "removal" in self._faults:
            self._attend(lambda: servers.report()["voters"] == 2, "the member is removed")
            servers.replace_third()

    def _attend(self, condition, what):
        self._servers.until(lambda: self._servers.confirm() or condition(), what)

    def finish(self):
        """Return the job's last status. Only a timeout or a failed verification may need another try."""
        status = self._await_end()
        if (self._fails_verification or "timeout" in self._faults) and (status.get("failed") or status.get("unknown")):
            self._retry()
            status = self._await_end()
        self._servers.until(lambda: "turn.json" not in self._servers.stored(), "the turn is free")
        return status

    def _await_end(self):
        def has_ended():
            job = self._servers.server.get(f"/apis/operations.kubeedge.io/v1alpha2/nodeupgradejobs/{self._job}")
            status = job.get("status", {})
            return status.get("completionTime") and status.get("observedRetry", 0) == job["spec"].get("retry", 0)

        self._attend(has_ended, "the job ends")
        return self._servers.fleet.status(self._job)
