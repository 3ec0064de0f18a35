"""Checks the files of a release, and decides where each goes in its image."""

import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePosixPath

from msgspec.structs import replace

from beehive.api.values.version import all_numbers
from beehive.errors import BeehiveError, RejectedError
from beehive_cli.image import archives, own_release
from beehive_cli.image.own_release import TIMEOUT, Release, is_executable, runs_here
from modules.upgrader import presets
from modules.upgrader.host.interface import version_of

_REQUIRED = {"kubernetes": ("kubeadm", "kubelet", "kubectl")}
_QUERIES = {
    ".deb": ("dpkg-deb", "--show", "--showformat", "${Version} ${Architecture}"),
    ".rpm": ("rpm", "--query", "--package", "--nosignature", "--queryformat", "%{VERSION} %{ARCH}"),
}
_PACKAGE_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armhf": "arm", "i386": "386", "ppc64el": "ppc64le"}


def place(files: Sequence[Path], release: Release) -> dict[str, Path]:
    """Return the files and directories by their image paths. Raise RejectedError unless they are this release."""
    if len({file.name for file in files}) < len(files):
        raise RejectedError("Two files have the same name. Give the files of one architecture at a time.")
    packages = [file for file in files if file.suffix in _QUERIES]
    if packages and len(packages) < len(files):
        raise RejectedError("Give either programs or packages; a host installs only one of them.")
    if packages:
        _check_packages(packages, release.version, release.architecture)
        return {f"{presets.PACKAGES_IN_IMAGE}/{file.name}": file for file in packages}
    top = _directory_of(files, release)
    if release.target not in presets.PRESETS:
        release = replace(release, archive=next(filter(archives.is_archive, files), None))
        return own_release.place_directory(top, release) if top else own_release.place_files(files, release)
    placed = _place_programs(files, top, release.target)
    for file in placed.values():
        _check_program(file, release)
    return placed


def _directory_of(files: Sequence[Path], release: Release) -> Path | None:
    """Return the directory with the release, if that is given as an archive or a directory."""
    whole = next((file for file in files if file.is_dir() or archives.is_archive(file)), None)
    if whole is None:
        return None
    if len(files) > 1:
        raise RejectedError(f"{whole} must be the whole release. Put everything into one directory, and give that.")
    return whole.resolve() if whole.is_dir() else archives.unpack(whole, release.work / "unpacked")


def _place_programs(files: Sequence[Path], top: Path | None, target: str) -> dict[str, Path]:
    """Return the programs of a preset by their paths in the image.

    If the preset needs one program and there is one file, the file's name does not matter. Otherwise each needed
    program must be there under its own name.
    """
    if target == presets.BEEHIVE:
        raise RejectedError("The agent's own image is built by `make images`.")
    main = PurePosixPath(presets.PRESETS[target].target.image_path)
    required = _REQUIRED.get(target, (main.name,))
    if top:
        files = [file for file in archives.files_in(top) if file.name in required and is_executable(file)]
    if len(files) == len(required) == 1:
        return {str(main): files[0]}
    file_names = {file.name for file in files}
    if missing := [name for name in required if name not in file_names]:
        raise RejectedError(f"The target {target} needs a file named {' and '.join(missing)}; add or rename it.")
    return {str(main.with_name(file.name)): file for file in files}


def _check_program(file: Path, release: Release) -> None:
    """Raise RejectedError unless the file is a program of the release's architecture and version.

    The program is asked for its version if this machine can run it. If that gives no answer, it is enough that the file
    contains the version as text, and a note says why no more was checked.
    """
    name = release.shown(file)
    version = release.version
    if not is_executable(file):
        raise RejectedError(f"{name} is neither a Linux program nor a script. If it is an archive, unpack it first.")
    release.check_architecture(file)
    reported = ""
    why = f"this machine cannot run a program for {release.architecture} on Linux"
    if runs_here(file):
        try:
            reported = version_of(file.absolute(), TIMEOUT)
        except BeehiveError as error:
            why = str(error).rstrip(".")
    release.check_reported(file, reported)
    if not reported and not release.is_named_in(file):
        raise RejectedError(f"{name} does not contain the version {version}. Correct --version, or the file.")
    if not reported:
        release.say(f"{name} contains the text {version}, which is all that was checked: {why}.")


def _check_packages(files: Sequence[Path], version: str, architecture: str) -> None:
    """Check that all fit the architecture, and that one has the version. The others may be its dependencies."""
    described: Mapping[Path, tuple[str, str]] = {file: _describe(file) for file in files}
    for file, (_, built_for) in described.items():
        if _PACKAGE_ARCHITECTURES.get(built_for, built_for) not in ("all", "noarch", architecture.partition("/")[0]):
            raise RejectedError(
                f"{file} is built for {built_for}, not for {architecture}. Correct --arch, or the file."
            )
    versions = [re.sub(r"^[0-9]+:", "", packaged) for packaged, _ in described.values()]
    if not any(all_numbers(packaged) == all_numbers(version) for packaged in versions):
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
