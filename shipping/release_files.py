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
from shipping.packing import checksums, tarball
from shipping.version import SOURCE

_CHART = "helm/beehive"


def pin_configs(directory: Path, version: str, cloud: str, agent: str) -> None:
    """Copy `configs/` to a new directory, with these images as its defaults. Each is `REPOSITORY:TAG@DIGEST`.

    In the chart, the digest is part of `tag`, because a default for `digest` would outrank a tag that a user sets.
    """
    shutil.copytree(SOURCE / "configs", directory)
    yaml = YAML()
    yaml.preserve_quotes, yaml.width = True, sys.maxsize
    values = yaml.load(directory / _CHART / "values.yaml")
    for section, image in ((values["image"], cloud), (values["agent"]["image"], agent)):
        name, _, digest = image.partition("@")
        repository, _, tag = name.rpartition(":")
        section.update(repository=repository, tag=f"{tag}@{digest}")
    yaml.dump(values, directory / _CHART / "values.yaml")
    for file in (directory / "install.yaml", directory / "kustomize/cloud.yaml"):
        file.write_text(file.read_text("utf-8").replace(f"image: beehive:{version}", f"image: {cloud}"), "utf-8")


def collect(directory: Path, configs: Path, version: str, architectures: Sequence[str]) -> list[str]:
    """Fill a new directory with the artifacts, their SBOMs, the wheel, `configs` and the checksums. List its files."""
    directory.mkdir()
    (directory / f"beehive-{version}-configs.tar.gz").write_bytes(tarball(configs, "configs"))
    for architecture in architectures:
        full, edge = (f"{program}-{version}-linux-{architecture}" for program in ("beehive", "beehive-edge"))
        packed, file = (Path(shutil.copy(SOURCE / "dist" / name, directory)) for name in (f"{full}.tar.gz", edge))
        for name, archive in ((full, packed.read_bytes()), (edge, single_file.archive_in(file.read_bytes()))):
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


def package_chart(directory: Path, configs: Path, helm: Path) -> tuple[str, str]:
    """Package the chart of `configs` into a directory. Return the names of its archive and its metadata."""
    metadata = YAML().load(configs / _CHART / "Chart.yaml")
    run([helm, "package", configs / _CHART, "--destination", directory])
    (directory / "chart.json").write_text(json.dumps(metadata), encoding="utf-8")
    return f"beehive-{metadata['version']}.tgz", "chart.json"
