"""Writes `golden/` with the code of the released commit: `python -m tests.compat.generate` (needs `make servers`).

Run it only to record something more. A failing compatibility test is never fixed by changing a golden file.

* `samples/`, `wire.json`, `python-api.json`, `surface/`: written by the released code, the same on every run.
* `cluster/`, `disk/`: what a released cloud and agent stored on a real API server and a host, during one upgrade
  that succeeded and one that was rolled back. Their keys and tokens were made for that run and protect nothing.
"""

import json
import os
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any

from tests.compat.released import GOLDEN, MARK, Released


def write(name: str, value: Any) -> None:
    (GOLDEN / name).parent.mkdir(parents=True, exist_ok=True)
    (GOLDEN / name).write_text(json.dumps(value, indent=1, ensure_ascii=False) + "\n")


def record_code() -> None:
    """Runs in the released source."""
    import beehive  # noqa: PLC0415
    from tests.compat import formats, frames, python_api, surface  # noqa: PLC0415

    top = Path.cwd()
    assert Path(beehive.__file__).is_relative_to(top)
    for name in formats.FORMATS:
        write(f"samples/{name}.json", formats.samples(name))
    write("wire.json", {name: {"frame": one, "read": frames.read(name, one)} for name, one in frames.written().items()})
    lines = (f" {json.dumps(name)}: {json.dumps(one)}" for name, one in python_api.record(top).items())
    (GOLDEN / "python-api.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")
    (GOLDEN / "surface").mkdir(exist_ok=True)
    for topic, facts in surface.facts(top).items():
        (GOLDEN / "surface" / f"{topic}.txt").write_text("\n".join(facts) + "\n")


def record_settings(released: Released) -> None:
    (GOLDEN / "settings").mkdir(exist_ok=True)
    (GOLDEN / "settings/defaults.yaml").write_text(released.run("beehive_cli", "config", "show"))
    for name in ("cloud.yaml", "edge.yaml"):
        shutil.copy(released.directory / "configs" / name, GOLDEN / "settings")


def record_processes(released: Released, directory: Path) -> None:
    from tests.compat.formats import stored_files  # noqa: PLC0415
    from tests.support.mixed_versions import MixedFleet  # noqa: PLC0415
    from tests.support.servers.apiserver import ApiServer  # noqa: PLC0415
    from tests.support.servers.processes import wait_until  # noqa: PLC0415

    def copy_disk(moment: str) -> None:
        pki = host.directory / "etc/beehive/pki"
        for path in (*(path for _, path in stored_files(host.directory)), pki / "ca.crt", pki / "node.pem"):
            target = GOLDEN / "disk" / moment / path.relative_to(host.directory)
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_text(path.read_text().replace(str(directory), "/recorded"))

    def copy_object(name: str, *words: str) -> None:
        write(f"cluster/{name}.json", json.loads(server.kubectl("get", *words, "-o", "json")))

    (directory / "server").mkdir()
    server = ApiServer.started(directory / "server")
    fleet = MixedFleet(server, directory, released.beehive)
    try:
        fleet.start_cloud(released.beehive)
        host = fleet.add_host("edge-1", released.beehive)
        fleet.offer("v1.23.0")
        fleet.offer("v1.24.0", manner="exit 1")
        fleet.apply_job("succeeded", "v1.23.0", checkItems=[], concurrency=2, failureTolerate="0.5")
        fleet.outcome("succeeded")
        fleet.apply_job("rolled-back", "v1.24.0")
        wait_until(host.is_upgrading, 60, "the upgrade has begun")
        fleet.cloud.process.kill()
        copy_disk("upgrading")
        copy_object("job-in-progress.v1alpha2", "nuj", "rolled-back")
        copy_object("node-cordoned", "node", "edge-1")
        outbox = host.directory / "var/lib/beehive"
        wait_until(lambda: any(b"RolledBack" in one.read_bytes() for one in outbox.rglob("report-*.json")), 60, "end")
        copy_disk("rolled-back")
        fleet.start_cloud(released.beehive)
        fleet.outcome("rolled-back")
        for job in ("succeeded", "rolled-back"):
            for version in ("v1alpha1", "v1alpha2"):
                copy_object(f"job-{job}.{version}", f"nodeupgradejobs.{version}.operations.kubeedge.io", job)
        config = ("--config", fleet.cloud.config)
        write("cluster/join-token.json", released.run("beehive_cli", "token", "create", "--node", "edge-2", *config))
        released.run("beehive_cli", "edge", "revoke", "edge-9", "--reason", "stolen", *config)
        released.run("beehive_cli", "ca", "rotate", *config)
        copy_object("secrets", "secrets", "-n", "kubeedge")
    finally:
        fleet.end()
        server.remove()


def main() -> None:
    with tempfile.TemporaryDirectory() as temporary:
        released = Released(Path(temporary, "released"))
        released.run("tests.compat.generate")
        record_settings(released)
        if "--code-only" not in sys.argv:
            for name in ("cluster", "disk"):
                shutil.rmtree(GOLDEN / name, ignore_errors=True)
            record_processes(released, Path(temporary))


if __name__ == "__main__":
    record_code() if MARK in os.environ else main()
