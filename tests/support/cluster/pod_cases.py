"""One generated case of the probe `pods`: a node's workloads, a change, and what the operator is told about it."""

import contextlib
import json
import os
from dataclasses import dataclass, field

from tests.support.cluster.pod_site import IMAGE, KUBELET
from tests.support.cluster.registry import PRIVATE
from tests.support.cluster.workloads import Workload, draw_workloads
from tests.support.tools.waiting import NotInTimeError, wait_until

PATCH = ("1.34.0", "1.34.3")
MINOR = ("1.30.3", "1.31.4")
"""This step restarts every container."""
GOOD = ("patch", "minor", "reboot", "graceful reboot")
HARMFUL = ("setting in a job", "setting in a release", "lost label")
SETTINGS = {
    "maxPods": {"maxPods": 1},
    "threshold": {"evictionHard": {"nodefs.available": "99%"}},
    "reservation": {"systemReserved": {"cpu": f"{1000 * os.cpu_count() - 60}m"}},
}
_SOAK = 60
_RUN_KUBELET = "systemctl start kubelet; until systemd-inhibit --list | grep -q kubelet; do sleep 1; done"
"""A kubelet that is installed as a package runs until the reboot. This hook has the same effect."""
_BRING_SETTING = f"cp /root/harmful.json {KUBELET}; systemctl start kubelet; sleep 30; systemctl stop kubelet"
"""A starting kubelet may admit Pods by what its Node said before, so only a second start is sure to refuse them."""


@dataclass
class Outcome:
    """What has come of a case."""

    entry: dict
    """The node's entry in the job."""
    described: str
    """The output of `beehive job describe`."""
    progress: set[str]
    holds: str
    """Why the stage has not passed, although its soak is over."""
    lost: set[str] = field(default_factory=set)
    """The Pods that worked before the change, and no longer do."""


@dataclass
class PodCase:
    name: str
    change: str
    workloads: list[Workload]
    setting: str = ""

    @classmethod
    def draw(cls, seed, dice):
        """Consecutive seeds take the changes in turn."""
        changes = (*GOOD, *HARMFUL, "minor", "setting in a release")
        change = changes[seed % len(changes)]
        setting = dice.choice(sorted(SETTINGS)) if change.startswith("setting") else ""
        return cls(f"case-{seed}", change, draw_workloads(dice), setting)

    def play(self, site, soak=_SOAK):
        """Make the change on a node of its own, and return its outcome."""
        old, new = MINOR if self.change == "minor" else PATCH
        site.publish_kubelet(new)
        graceful = {"shutdownGracePeriod": "20s"} if self.change == "graceful reboot" else {}
        upgrader = {"targets": {"kubelet": self._target()}, "probing": {"timeout": "45s"}}
        with site.node(self.name, old, graceful, upgrader) as node:
            judge = site.run(node, self.workloads)
            before = judge.signs()
            self._arm(site, node)
            outcome = self._follow(site, node, self._begin(site, new, soak))
            signs = {file: time for file, time in judge.signs().items() if file in before}
            with contextlib.suppress(NotInTimeError):  # A worker may be waiting for its restart.
                wait_until(lambda: not judge.silent_since(signs), "all Pods work", self._patience, pause=1)
            outcome.lost = judge.silent_since(signs)
            return outcome

    @property
    def _patience(self):
        return 200 if any(workload.role in ("worker", "crashing-client") for workload in self.workloads) else 30

    def _target(self):
        target = {"allow": [IMAGE], "soak": "10s", "configFields": ["maxPods", "evictionHard", "systemReserved"]}
        if self.change.endswith("reboot"):
            target["reboot"] = "Always"
        script = {"graceful reboot": _RUN_KUBELET, "setting in a release": _BRING_SETTING}
        if self.change in script:
            target["hooks"] = {"afterInstall": [{"run": ["/bin/sh", "-ec", script[self.change]]}]}
        return target

    def _arm(self, site, node):
        """Prepare what takes effect when the kubelet next starts."""
        node.machine.path("/root/armed").mkdir()
        for workload in self.workloads:
            if workload.role == "pulls":
                site.publish_workload(f"{self.name}:{2 if workload.owner == 'Static' else 1}", is_slow=True)
            if workload.role == "pulls" and workload.owner == "Static":
                manifest = workload.manifest(self.name, self.name, f"{PRIVATE}/{self.name}:2")
                node.write(f"/root/armed/{workload.name}.json", json.dumps(manifest))
        settings = json.loads(node.machine.path(KUBELET).read_text())
        node.write("/root/harmful.json", json.dumps(settings | SETTINGS.get(self.setting, {})))
        if self.change == "lost label":
            site.cluster.api.kubectl("label", "node", self.name, "has-")

    def _begin(self, site, version, soak):
        """Create the job or the rollout, and return the kind of the job."""
        metadata = {"name": self.name}
        spec = {"target": "kubelet", "onOffline": "Wait", "timeoutSeconds": 400}
        if self.change == "setting in a job":
            ((name, value),) = SETTINGS[self.setting].items()
            fields = {f'{name}["{key}"]': text for key, text in value.items()} if name != "maxPods" else {name: "1"}
            kind = {"apiVersion": "operations.kubeedge.io/v1alpha2", "kind": "ConfigUpdateJob"}
            spec |= {"nodeNames": [self.name], "updateFields": fields}
            site.cluster.api.apply({**kind, "metadata": metadata, "spec": spec})
            return "configupdatejobs"
        rollout = {
            "selector": {"matchLabels": {"kubernetes.io/hostname": self.name}},
            "template": spec | {"version": f"v{version}", "image": IMAGE, "skipDrain": True},
            "stages": [{"name": "all", "soakSeconds": soak}],
        }
        kind = {"apiVersion": "beehive.kubeedge.io/v1alpha1", "kind": "NodeRollout"}
        site.cluster.api.apply({**kind, "metadata": metadata, "spec": rollout})
        return "nodeupgradejobs"

    def _follow(self, site, node, kind):
        api = site.cluster.api
        progress = set()

        def ended():
            if node.machine.has_gone_down():
                node.machine.until_it_reboots()
                node.machine.boot()
            for job in api.get(kind)["items"]:
                for entry in job.get("status", {}).get("nodeStatus", ()):
                    if entry["nodeName"] == self.name:
                        progress.add(entry.get("reason", ""))
                        if job["status"]["phase"] in ("Completed", "Failure"):
                            return job["metadata"]["name"], entry
            return None

        job, entry = wait_until(ended, f"the job of {self.name} ends", 1500, pause=10, seen=lambda: str(progress))
        described = site.cloud.run("job", "describe", f"{kind}/{job}")
        is_soaking = kind == "nodeupgradejobs" and entry["phase"] == "Successful"
        return Outcome(entry, described, progress, self._holds(api) if is_soaking else "")

    def _holds(self, api):
        def status():
            return api.get("noderollout", self.name)["status"]

        with contextlib.suppress(NotInTimeError):
            wait_until(lambda: status()["phase"] == "Completed", "the stage passes", _SOAK + 240, pause=10)
            return ""
        return json.dumps(status())


def check(case, outcome):
    """Raise AssertionError unless the change was blamed for what it has done, and for nothing else."""
    entry = outcome.entry
    told = json.dumps(entry)
    seen = f"{case}\n{outcome}"
    is_successful = entry["phase"] == "Successful"
    if case.change in GOOD:
        assert is_successful, f"a good change has failed: {seen}"
        assert not outcome.holds, f"a good change holds its stage: {seen}"
    elif case.change == "setting in a release":
        assert not (is_successful and outcome.lost), f"a harmful release is Successful: {seen}"
    else:
        assert not outcome.lost, f"harm that could be foreseen was done: {seen}"
    unnamed = {name for name in outcome.lost if f"{case.name}/{name}" not in told}
    assert not unnamed, f"{unnamed} ended without being named: {seen}"
