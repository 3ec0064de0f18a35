"""Prepares the parts of a release that are not images: the files to download, and the chart."""

import io
import json
import shutil
import sys
import tarfile
from collections.abc import Sequence
from pathlib import Path

from ruamel.yaml import YAML

from shipping import single_file
from shipping.commands import run
from shipping.packing import checksums
from shipping.version import SOURCE


def collect(directory: Path, version: str, architectures: Sequence[str]) -> list[str]:
    """Put the built artifacts, their SBOMs, the wheel and the checksums into a new directory. Return their names."""
    directory.mkdir()
    for architecture in architectures:
        full, edge = (f"{program}-{version}-linux-{architecture}" for program in ("beehive", "beehive-edge"))
        tarball, file = (Path(shutil.copy(SOURCE / "dist" / name, directory)) for name in (f"{full}.tar.gz", edge))
        for name, archive in ((full, tarball.read_bytes()), (edge, single_file.archive_in(file.read_bytes()))):
            (directory / f"{name}.cdx.json").write_bytes(_member(archive, f"{name}/sbom.cdx.json"))
    run([sys.executable, "-m", "hatchling", "build", "--target=wheel", "--directory", directory], directory=SOURCE)
    sums = checksums(directory.iterdir(), directory)
    (directory / "SHA256SUMS").write_text(sums, encoding="utf-8")
    return sorted(path.name for path in directory.iterdir())


def _member(archive: bytes, name: str) -> bytes:
    with tarfile.open(fileobj=io.BytesIO(archive)) as opened:
        file = opened.extractfile(name)
        assert file is not None
        return file.read()


def package_chart(directory: Path, helm: Path, cloud: str, agent: str) -> tuple[str, str]:
    """Package the chart with these images, each `REPOSITORY:TAG@DIGEST`. Return the names of its archive and metadata.

    The digest is part of the value `tag`, because a default for `digest` would outrank a tag that a user sets.
    """
    chart, yaml = Path(shutil.copytree(SOURCE / "configs/helm/beehive", directory / "beehive")), YAML()
    yaml.preserve_quotes = True
    values, metadata = yaml.load(chart / "values.yaml"), yaml.load(chart / "Chart.yaml")
    for section, image in ((values["image"], cloud), (values["agent"]["image"], agent)):
        name, _, digest = image.partition("@")
        repository, _, tag = name.rpartition(":")
        section.update(repository=repository, tag=f"{tag}@{digest}")
    yaml.dump(values, chart / "values.yaml")
    run([helm, "package", chart, "--destination", directory])
    (directory / "chart.json").write_text(json.dumps(metadata), encoding="utf-8")
    return f"beehive-{metadata['version']}.tgz", "chart.json"
