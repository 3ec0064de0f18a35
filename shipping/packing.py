"""Packs a frozen program as a package for hosts, which is the content of the tarball and of the single file.

A package holds the program, the install and uninstall scripts, the systemd units, the software bill of materials
(SBOM), and checksums of all files. Its `GLIBC` file names the oldest C library version on which it runs.
"""

import gzip
import hashlib
import importlib.metadata
import io
import json
import re
import shutil
import sys
import tarfile
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from shipping.freezing import EPOCH, Frozen
from shipping.inventory import inventory, licence_texts
from shipping.native import libraries
from shipping.toolchain import ARCHITECTURES, GLIBC, SHIPPING, Toolchain

THIRD_PARTY = "THIRD-PARTY-LICENSES.txt"
"""It lies in the program's directory, so that every image and every installation has it too."""
_LICENCE_FILE = re.compile(r"\.dist-info/(?:licenses/|LICEN[CS]E|COPYING|NOTICE)")
TOOL = ("/usr/local/bin/beehive keadm", "/usr/local/lib/beehive/tool/beehive keadm")
"""A substitution in the units: keadm runs from the last verified version, so a new one never rolls itself back."""


def assemble(tools: Toolchain, frozen: Frozen, version: str, more: Sequence[dict[str, Any]] = ()) -> Path:
    """Add the other files of a package beside the program, and return the package's directory.

    `more` describes further components for the SBOM.
    """
    source, tree, architecture = SHIPPING.parent, frozen.directory.parent, frozen.architecture
    require_glibc(frozen.directory, GLIBC)
    for text in ("LICENSE", "configs/edge.yaml"):
        shutil.copyfile(source / text, tree / Path(text).name)
    (tree / "units").mkdir()
    for unit in (source / "configs" / "systemd").iterdir():
        (tree / "units" / unit.name).write_text(unit.read_text().replace(*TOOL))
    for script in ("install.sh", "uninstall.sh"):
        shutil.copyfile(SHIPPING / script, tree / script)
        (tree / script).chmod(0o755)
    for fact, value in {"VERSION": version, "ARCH": architecture.machine, "GLIBC": GLIBC}.items():
        (tree / fact).write_text(f"{value}\n")
    packages = _packages(tools.packages(architecture), frozen.origins)
    packages += [*libraries(frozen.directory, tools.runtime(architecture)), *more]
    (tree / "sbom.cdx.json").write_text(json.dumps(inventory(version, packages), indent=1) + "\n")
    (frozen.directory / THIRD_PARTY).write_text(licence_texts(packages), encoding="utf-8")
    (tree / "SHA256SUMS").write_text(checksums((path for path in tree.rglob("*") if path.is_file()), tree))
    return tree


def checksums(files: Iterable[Path], directory: Path) -> str:
    """Return the text that `sha256sum -c` checks in this directory."""
    digests = {path.relative_to(directory): hashlib.sha256(path.read_bytes()).hexdigest() for path in files}
    return "".join(f"{digest}  {name}\n" for name, digest in sorted(digests.items()))


def artefact(version: str, machine: str, program: str = "beehive") -> str:
    """Return an artefact's name. `machine` is the output of `uname -m`."""
    names = {one.machine: one.name for one in ARCHITECTURES.values()}
    return f"{program}-{version}-linux-{names.get(machine, machine)}"


def _packages(directory: Path, origins: frozenset[str]) -> list[dict[str, Any]]:
    """Describe PyInstaller, and the Python packages that have files among `origins`."""
    return [
        _describe(one)
        for one in importlib.metadata.distributions(path=[str(directory)])
        if one.name == "pyinstaller" or origins.intersection(map(str, one.files or ()))
    ]


def _describe(one: importlib.metadata.Distribution) -> dict[str, Any]:
    head = one.metadata
    files = sorted(file for file in one.files or () if _LICENCE_FILE.search(str(file)))
    return {
        "name": one.name,
        "version": one.version,
        "classifiers": head.get_all("Classifier") or [],
        "license": head.get("License-Expression") or head.get("License") or "",
        "texts": [file.read_text("utf-8") for file in files],
    }


def require_glibc(directory: Path, oldest: str) -> None:
    """Raise SystemExit naming the files that need a newer C library than `oldest`."""
    limit = tuple(map(int, oldest.split(".")))
    needs = {path: _glibc_of(path) for path in sorted(directory.rglob("*")) if path.is_file()}
    newer = [f"{path.relative_to(directory)} ({need[0]}.{need[1]})" for path, need in needs.items() if need > limit]
    if newer:
        sys.exit(f"These files need a newer C library than glibc {oldest}: {', '.join(newer)}.")


def _glibc_of(path: Path) -> tuple[int, int]:
    content = path.read_bytes()
    found = re.findall(rb"GLIBC_(\d+)\.(\d+)", content) if content.startswith(b"\x7fELF") else []
    return max(((int(major), int(minor)) for major, minor in found), default=(0, 0))


def tarball(tree: Path, name: str) -> bytes:
    """Return a reproducible .tar.gz of a tree, with sorted entries, root ownership and a fixed timestamp."""
    plain = io.BytesIO()
    with tarfile.open(fileobj=plain, mode="w", format=tarfile.PAX_FORMAT) as tar:
        for path in sorted([tree, *tree.rglob("*")]):
            info = tar.gettarinfo(str(path), str(Path(name, path.relative_to(tree))))
            info.uid = info.gid = 0
            info.uname = info.gname = "root"
            info.mtime = EPOCH
            info.mode = 0o755 if info.isdir() or info.mode & 0o100 else 0o644
            with path.open("rb") if info.isfile() else io.BytesIO() as content:
                tar.addfile(info, content)
    packed = io.BytesIO()
    # The highest level takes three times as long and saves half a percent.
    with gzip.GzipFile(fileobj=packed, mode="wb", compresslevel=8, mtime=0, filename="") as zipped:
        zipped.write(plain.getbuffer())
    return packed.getvalue()
