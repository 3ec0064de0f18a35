"""Writes `golden/VERSION/` with the code of a release: `python -m tests.compat.generate` (needs `make servers`).

It records each release that has no directory yet, or those that are named as arguments. Name one only to record
something more. A failing compatibility test is never fixed by changing a golden file.

* `samples/`, `wire.json`, `python-api.json`, `surface/`: written by the released code, the same on every run.
  Only the previous release has the last two, so delete them from the one before when you record a release.
* `cluster/`, `disk/`: what a released cloud and agent stored on a real API server and a host, during one upgrade
  that succeeded and one that was rolled back, and during a rollout for a second target. Their keys and tokens were
  made for that run and protect nothing.
* `kinds/`: what the release stored in its own tests of each kind of change (`kinds.py`). This part needs root.
* `delta/`: an OCI layout with a delta that the release has made, and without the layer that the delta replaces.
"""

import json
import os
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any

from tests.compat.released import FIRST, MARK, RELEASES, WITH_KINDS, Released


def write(path: Path, value: Any) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(value, indent=1, ensure_ascii=False) + "\n")


def record_code(golden: Path) -> None:
    """Runs in the released source."""
    import beehive  # noqa: PLC0415
    from tests.compat import formats, frames, python_api, surface  # noqa: PLC0415

    top = Path.cwd()
    assert Path(beehive.__file__).is_relative_to(top)
    for name in formats.FORMATS:
        write(golden / f"samples/{name}.json", formats.samples(name))
    wire = {name: {"frame": one, "read": frames.read(name, one)} for name, one in frames.written().items()}
    write(golden / "wire.json", wire)
    if os.environ[MARK] != RELEASES[-1].version:
        return

    lines = (f" {json.dumps(name)}: {json.dumps(one)}" for name, one in python_api.record().items())
    (golden / "python-api.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")
    (golden / "surface").mkdir(exist_ok=True)
    for topic, facts in surface.facts(top).items():
        (golden / "surface" / f"{topic}.txt").write_text("\n".join(facts) + "\n")


def record_settings(released: Released) -> None:
    golden = released.release.golden
    (golden / "settings").mkdir(exist_ok=True)
    (golden / "settings/defaults.yaml").write_text(released.run("beehive_cli", "config", "show"))
    for name in ("cloud.yaml", "edge.yaml"):
        shutil.copy(released.directory / "configs" / name, golden / "settings")


def main(versions: list[str]) -> None:
    from tests.compat import kinds, recording  # noqa: PLC0415 - it imports today's source

    for release in RELEASES:
        if release.version in versions if versions else not release.golden.exists():
            shutil.rmtree(release.golden, ignore_errors=True)
            with tempfile.TemporaryDirectory() as temporary:
                released = Released(release, Path(temporary, "released"))
                released.run("tests.compat.generate", release.golden)
                record_settings(released)
                recording.record_processes(released, Path(temporary))
                if release != FIRST:
                    recording.record_delta(released)
                if release in WITH_KINDS:
                    kinds.record(released, Path(temporary))


if __name__ == "__main__":
    record_code(Path(sys.argv[1])) if MARK in os.environ else main(sys.argv[1:])
