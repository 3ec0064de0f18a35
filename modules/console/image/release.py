"""Checks the files of a release, and decides where each goes in its image."""

import mmap
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path, PurePosixPath

from beehive.api.version import canonical, numbers, same
from beehive.errors import BeehiveError, RejectedError
from modules.upgrader import presets
from modules.upgrader.host.program.version_probe import version_of
from modules.upgrader.staging.images.elf import HEADER_SIZE, architecture_in, host_architecture

_PROGRAMS = "/usr/local/bin"
_REQUIRED = {"kubernetes": ("kubeadm", "kubelet", "kubectl")}
_TIMEOUT = 30.0
_QUERIES = {
    ".deb": ("dpkg-deb", "--show", "--showformat", "${Version} ${Architecture}"),
    ".rpm": ("rpm", "--query", "--package", "--nosignature", "--queryformat", "%{VERSION} %{ARCH}"),
}
_PACKAGE_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armhf": "arm", "i386": "386", "ppc64el": "ppc64le"}


def place(
    files: Sequence[Path], target: str, version: str, architecture: str, say: Callable[[str], None]
) -> dict[str, Path]:
    """Return the files by their paths in the image. Raise RejectedError unless they are this release."""
    if len({file.name for file in files}) < len(files):
        raise RejectedError("Two files have the same name. Give the files of one architecture at a time.")
    packages = [file for file in files if file.suffix in _QUERIES]
    if packages and len(packages) < len(files):
        raise RejectedError("Give either programs or packages; a host installs only one of them.")
    if packages:
        _check_packages(packages, version, architecture)
        return {f"{presets.PACKAGES_IN_IMAGE}/{file.name}": file for file in packages}
    placed = _place_programs(files, target)
    for file in files:
        _check_program(file, version, architecture, say)
    return placed


def _place_programs(files: Sequence[Path], target: str) -> dict[str, Path]:
    """A single file is the target's program, whatever its name. Several must have their programs' names."""
    if target == presets.BEEHIVE:
        raise RejectedError("The agent's own image is built by `make images`.")
    preset = presets.PRESETS.get(target)
    main = PurePosixPath(preset.target.image_path if preset else f"{_PROGRAMS}/{target}")
    required = _REQUIRED.get(target, (main.name,))
    if len(files) == len(required) == 1:
        return {str(main): files[0]}
    if missing := [name for name in required if name not in {file.name for file in files}]:
        raise RejectedError(f"The target {target} needs a file named {' and '.join(missing)}; add or rename it.")
    return {str(main.with_name(file.name)): file for file in files}


def _check_program(file: Path, version: str, architecture: str, say: Callable[[str], None]) -> None:
    with file.open("rb") as opened:
        header = opened.read(HEADER_SIZE)
    found = architecture_in(header)
    if found is None and not header.startswith(b"#!"):
        raise RejectedError(f"{file} is neither a Linux program nor a script. If it is an archive, unpack it first.")
    if found not in (None, architecture.partition("/")[0]):
        raise RejectedError(f"{file} is built for {found}, not for {architecture}. Correct --arch, or the file.")
    reported, why = "", f"this machine cannot run a program for {architecture} on Linux"
    if sys.platform == "linux" and found in (None, host_architecture().partition("/")[0]):
        try:
            reported = version_of(file.absolute(), _TIMEOUT)
        except BeehiveError as error:
            why = str(error).rstrip(".")
    if reported and not same(reported, version):
        raise RejectedError(f"{file} reports the version {reported}, not {version}. Correct --version, or the file.")
    if not reported and not _contains(file, canonical(version).removeprefix("v")):
        raise RejectedError(f"{file} does not contain the version {version}. Correct --version, or the file.")
    if not reported:
        say(f"{file} contains the text {version}, which is all that was checked: {why}.")


def _contains(file: Path, version: str) -> bool:
    with file.open("rb") as opened, mmap.mmap(opened.fileno(), 0, access=mmap.ACCESS_READ) as content:
        return content.find(version.encode()) >= 0


def _check_packages(files: Sequence[Path], version: str, architecture: str) -> None:
    """Check that all fit the architecture, and that one has the version. The others may be its dependencies."""
    described: Mapping[Path, tuple[str, str]] = {file: _describe(file) for file in files}
    for file, (_, found) in described.items():
        if _PACKAGE_ARCHITECTURES.get(found, found) not in ("all", "noarch", architecture.partition("/")[0]):
            raise RejectedError(f"{file} is built for {found}, not for {architecture}. Correct --arch, or the file.")
    versions = [re.sub(r"^[0-9]+:", "", found) for found, _ in described.values()]
    if not any(numbers(found) == numbers(version) for found in versions):
        raise RejectedError(f"No package has the version {version}; they have {', '.join(versions)}.")


def _describe(file: Path) -> tuple[str, str]:
    """Return a package's version and architecture."""
    query = _QUERIES[file.suffix]
    if shutil.which(query[0]) is None:
        raise RejectedError(f"{file} cannot be checked without {query[0]}; install that program.")
    done = subprocess.run((*query, file.absolute()), capture_output=True, text=True, errors="replace", check=False)
    version, _, architecture = done.stdout.strip().partition(" ")
    if done.returncode or not architecture:
        raise RejectedError(f"{file} is not a valid package: {' '.join(done.stderr.split())}")
    return version, architecture
