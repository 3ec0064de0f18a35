"""Checks that each image of a manifest list contains programs for the platform that it declares.

Builders differ in how they choose an image's platform, and none of them looks at the files that it copies.
"""

import json
import sys
import tarfile
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from shipping.commands import run

_ELF_MACHINES = {62: "amd64", 183: "arm64"}


def require_platforms(name: str, architectures: Sequence[str]) -> None:
    """Raise SystemExit unless this list in buildah's store has exactly one correct image for each architecture."""
    with tempfile.TemporaryDirectory(prefix="beehive-image-") as directory:
        run(["buildah", "manifest", "push", "--quiet", "--all", name, f"dir:{directory}"])
        problem = next(_problems(Path(directory), architectures), None)
    if problem:
        builder = run(["buildah", "--version"]).strip()
        sys.exit(f"{name} was not published, because {problem}. Check dist/, the base images and {builder}.")


def _problems(directory: Path, architectures: Sequence[str]) -> Iterator[str]:
    def file(descriptor: dict[str, str], suffix: str = "") -> Path:
        return directory / (descriptor["digest"].partition(":")[2] + suffix)

    images = json.loads((directory / "manifest.json").read_bytes())["manifests"]
    for image in images:
        declared = image["platform"]["architecture"]
        manifest = json.loads(file(image, ".manifest.json").read_bytes())
        configured = json.loads(file(manifest["config"]).read_bytes())["architecture"]
        programs = {path: machine for layer in manifest["layers"] for path, machine in _programs(file(layer))}
        for part, actual in {"a configuration": configured, **programs}.items():
            if actual != declared:
                yield f"its image for {declared} has {part} for {actual}"
        if not any(path.endswith("/beehive") for path in programs):
            yield f"its image for {declared} lacks the program beehive"
    listed = sorted(image["platform"]["architecture"] for image in images)
    if listed != sorted(architectures):
        yield f"it has images for {', '.join(listed)} instead of {', '.join(architectures)}"


def _programs(layer: Path) -> Iterator[tuple[str, str]]:
    """Yield the path and the architecture of each program and library in a layer."""
    with tarfile.open(layer) as archive:
        for member in archive:
            stream = archive.extractfile(member) if member.isfile() else None
            header = stream.read(20) if stream else b""
            if header.startswith(b"\x7fELF"):
                yield f"/{member.name}", _ELF_MACHINES.get(int.from_bytes(header[18:], "little"), "another processor")
