"""Runs a released cloud and agent, and copies what they store to the release's golden files."""

import hashlib
import json
import os
import signal
from pathlib import Path

from tests.compat.formats import stored_files
from tests.compat.generate import write
from tests.compat.released import FIRST, Released
from tests.support.fakes.edge_host import NEW, OLD, program
from tests.support.fleets.mixed_versions import STAY_UP, MixedFleet
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.images import OciLayout, installation_package
from tests.support.tools.waiting import wait_until

SENSOR = {
    "executable": "/usr/local/bin/sensor", "imagePath": "/usr/local/bin/edgecore", "format": "any", "soak": "1s",
    "database": "/var/lib/sensor/schema", "config": "/etc/kubeedge/config/edgecore.yaml",
    "start": ["{executable}", "--config", "{config}", "{database}"],
    "allow": ["docker.io/kubeedge/installation-package"],
}  # fmt: skip
"""A second target, which is the same program at another path."""
_FURTHER_FILES = ("etc/beehive/pki/ca.crt", "etc/beehive/pki/node.pem", "etc/beehive/targets.yaml")


class _Recorder:
    def __init__(self, released: Released, fleet: MixedFleet) -> None:
        self.released, self.fleet, self.golden = released, fleet, released.release.golden

    def copy_disk(self, moment: str, host, *patterns: str) -> None:
        further = (path for one in (*_FURTHER_FILES, *patterns) for path in host.directory.glob(one))
        for path in (*(path for _, path in stored_files(host.directory)), *further):
            target = self.golden / "disk" / moment / path.relative_to(host.directory)
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_text(path.read_text().replace(str(self.fleet.directory), "/recorded"))

    def copy_object(self, name: str, *words: str) -> None:
        write(self.golden / f"cluster/{name}.json", json.loads(self.fleet.server.kubectl("get", *words, "-o", "json")))

    def jobs(self) -> None:
        fleet, beehive = self.fleet, self.released.beehive
        host = fleet.add_host("edge-1", beehive)
        fleet.apply_job("succeeded", NEW, checkItems=[], concurrency=2, failureTolerate="0.5")
        fleet.outcome("succeeded")
        fleet.apply_job("rolled-back", "v1.24.0")
        wait_until(host.is_upgrading, "the upgrade has begun", 60)
        fleet.cloud.process.kill()
        self.copy_disk("upgrading", host)
        self.copy_object("job-in-progress.v1alpha2", "nuj", "rolled-back")
        self.copy_object("node-cordoned", "node", "edge-1")
        outbox = host.directory / "var/lib/beehive"
        wait_until(lambda: any(b"RolledBack" in one.read_bytes() for one in outbox.rglob("report-*.json")), "end", 60)
        self.copy_disk("rolled-back", host)
        fleet.start_cloud(beehive)
        fleet.outcome("rolled-back")
        for job in ("succeeded", "rolled-back"):
            for version in ("v1alpha1", "v1alpha2"):
                self.copy_object(f"job-{job}.{version}", f"nodeupgradejobs.{version}.operations.kubeedge.io", job)

    def secrets(self) -> None:
        run, config = self.released.run, ("--config", self.fleet.cloud.config)
        token = run("beehive_cli", "token", "create", "--node", "edge-2", *config)
        write(self.golden / "cluster/join-token.json", token)
        run("beehive_cli", "edge", "revoke", "edge-9", "--reason", "stolen", *config)
        run("beehive_cli", "ca", "rotate", *config)
        self.copy_object("secrets", "secrets", "-n", "kubeedge")

    def rollout(self) -> None:
        """Record a rollout between its stages, with the second stage's image prefetched, and after its end."""
        fleet = self.fleet
        first, second = (self._sensor_host(name) for name in ("sensor-1", "sensor-2"))
        stages = [{"name": "canary", "size": 1, "soakSeconds": 5, "approval": "Manual"}, {"name": "rest"}]
        fleet.apply_rollout("sensors", NEW, stages, target="sensor", prefetch={})
        fleet.wait_for_rollout("sensors", lambda status: status["stages"][1].get("prefetched") == 1)
        fleet.wait_for_rollout("sensors", lambda status: status["phase"] == "AwaitingApproval")
        self.copy_object("rollout-waiting", "noderollouts,nuj,nodes")
        waiting = next(one for one in (first, second) if not any(one.directory.rglob("records/*.json")))
        self.copy_disk("prefetched", waiting, "etc/kubeedge/targets/sensor/upgrade/*/*")
        fleet.operate(self.released.beehive, "rollout", "approve", "sensors", "canary")
        fleet.wait_for_rollout("sensors", lambda status: status["phase"] == "Completed")
        self.copy_object("rollout-completed", "noderollouts,nuj,nodes")
        fleet.apply_job("unconfirmed", "v1.24.0", nodeNames=[first.name], target="sensor", requireConfirmation=True)
        wait_until(lambda: "WaitingConfirmation" in json.dumps(fleet.status("unconfirmed")), "the host waits", 60)
        os.kill(first.agent.pid, signal.SIGSTOP)
        self.copy_disk("unconfirmed", first)
        os.kill(first.agent.pid, signal.SIGCONT)

    def _sensor_host(self, name: str):
        host = self.fleet.add_host(name, self.released.beehive, targets={"sensor": SENSOR})
        sensor = host.directory / "usr/local/bin/sensor"
        sensor.write_bytes(program(OLD, manner=STAY_UP))
        sensor.chmod(0o755)
        (host.directory / "var/lib/sensor").mkdir()
        (host.directory / "var/lib/sensor/schema").write_text("7")
        allow = ("--detect", "--allow", "kubelet=registry.example/kubelet", "--settings", host.directory / "edge.yaml")
        self.released.run("beehive_cli", "keadm", "targets", *allow)
        self.fleet.start_agent(host, self.released.beehive)
        return host


def record_processes(released: Released, directory: Path) -> None:
    (directory / "server").mkdir()
    server = ApiServer.started(directory / "server")
    fleet = MixedFleet(server, directory, released.beehive)
    recorder = _Recorder(released, fleet)
    try:
        fleet.offer(NEW)
        fleet.offer("v1.24.0", manner="exit 1")
        if released.release != FIRST:
            fleet.install_rollouts(released.beehive)
        fleet.start_cloud(released.beehive)
        recorder.jobs()
        if released.release != FIRST:
            recorder.rollout()
        recorder.secrets()
    finally:
        fleet.end()
        server.remove()


def padded(version: str) -> bytes:
    """Return a program that compresses so badly that a patch is smaller than its layer."""
    return f"#!/bin/sh\necho KubeEdge {version}\n# {hashlib.shake_128().hexdigest(4000)}\n".encode()


def record_delta(released: Released) -> None:
    layout = OciLayout(released.release.golden / "delta")
    digests = [layout.add(version, installation_package(padded(version))) for version in (OLD, NEW)]
    released.run("beehive_cli", "image", "delta", f"oci:{layout.directory}", "--from", OLD, "--to", NEW)
    for digest in digests:
        layout.blob_path(json.loads(layout.blob_path(digest).read_bytes())["layers"][-1]["digest"]).unlink()
