"""Checks the release of a user's own service, and says what a host's target needs in order to install it.

The *main* program is the one that the target runs. Its *companions* are further files that a target installs beside it.
"""

import contextlib
import mmap
import os
import re
import shutil
import stat
import sys
import zipfile
import zlib
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from msgspec import Struct

from beehive.api.values.target_names import valid_name
from beehive.api.values.version import is_any_version, normalised, same
from beehive.errors import RejectedError
from beehive.text import some
from beehive_cli.image.archives import files_in, links_of_environments
from modules.clients.images.extraction.elf import HEADER_SIZE, architecture_in, host_architecture
from modules.clients.oci import PROGRAMS_IN_IMAGE, RELEASE_IN_IMAGE
from modules.upgrader.host.interface import (
    PROJECT_FILES,
    USUAL_ARGUMENTS,
    guess_arguments,
    libraries,
    recipes,
    version_of,
)

TIMEOUT = 30.0
_INTERPRETED = (".jar", ".war", ".pyz", ".py", ".sh", ".js", ".mjs", ".rb", ".pl", ".php", ".dll")


class Release(Struct, frozen=True, kw_only=True):
    """What the files are said to be."""

    target: str
    version: str
    architecture: str
    say: Callable[[str], None]
    work: Path
    """A temporary directory that lasts until the image is stored."""
    is_unversioned: bool = False
    """Whether the files do not show their version, which is then not checked."""
    archive: Path | None = None
    """The file from which they were unpacked, if any."""

    def check_architecture(self, file: Path) -> None:
        """Raise RejectedError if the file is a binary for another architecture."""
        built_for = architecture_in(header_of(file))
        wanted, _, _variant = self.architecture.partition("/")
        if built_for not in (None, wanted):
            raise RejectedError(
                f"{self.shown(file)} is built for {built_for}, not for {self.architecture}. "
                "Correct --arch, or the file."
            )

    def check_reported(self, file: Path, reported: str) -> None:
        """Raise RejectedError if the program has reported another version."""
        if reported and not same(reported, self.version):
            raise RejectedError(
                f"{self.shown(file)} reports the version {reported}, not {self.version}. "
                "Correct --version, or the file."
            )

    def is_named_in(self, file: Path) -> bool:
        """Return whether the file, or anything inside a Java archive, contains the version as text."""
        text = self.version.removeprefix("v").encode()
        with (
            contextlib.suppress(zipfile.BadZipFile, RuntimeError, zlib.error, OSError),
            zipfile.ZipFile(file) as archive,
        ):
            if any(text in archive.read(member) for member in archive.infolist()):
                return True
        if not file.stat().st_size:
            return False
        with file.open("rb") as opened, mmap.mmap(opened.fileno(), 0, access=mmap.ACCESS_READ) as content:
            return content.find(text) >= 0

    def shown(self, file: Path) -> str:
        """Return the file's name for a message, without the directory into which it was unpacked."""
        return file.name if file.is_relative_to(self.work) else str(file)


def header_of(file: Path) -> bytes:
    """Return the first bytes of a file."""
    with file.open("rb") as opened:
        return opened.read(HEADER_SIZE)


def is_executable(file: Path) -> bool:
    """Return whether Linux runs this file itself."""
    header = header_of(file)
    return bool(architecture_in(header)) or header.startswith(b"#!")


def runs_here(file: Path) -> bool:
    """Return whether this machine can run an executable."""
    return sys.platform == "linux" and architecture_in(header_of(file)) in (None, host_architecture().partition("/")[0])


def place_files(files: Sequence[Path], release: Release) -> dict[str, Path]:
    """Place single files. One file is the program, whatever its name. Several keep their names."""
    programs = _programs_among(files)
    if not programs and files[0].suffix == ".whl":
        advice = _advice(recipes.with_pip(str(files[0])))
        raise RejectedError(f"{files[0]} is a wheel, which has neither its launcher nor its dependencies. {advice}")
    if not programs:
        raise RejectedError(
            f"{files[0]} is neither a Linux program nor a script. If it is an archive, unpack it first."
        )
    main = _main_of(programs, release.target) or programs[0]
    others = [file for file in files if file != main]
    for file in programs:
        release.check_architecture(file)
    _check_main(main, files, release)
    for file in others:
        if architecture_in(header_of(file)) and not release.is_unversioned:
            release.check_reported(file, _ask(file, release).version)
    _advise_companions(others, release)
    return {f"{PROGRAMS_IN_IMAGE}/{file.name if others else release.target}": file for file in files}


def place_directory(top: Path, release: Release) -> dict[str, Path]:
    """Place a whole directory. Hosts take from it what their targets name.

    Return the directory, and the main program if there is one, by their paths in the image. A *project* is a release
    with a virtual environment or one of the `PROJECT_FILES`. Its dependencies are not searched for the version, and its
    other programs are not suggested as companions.
    """
    files = files_in(top)
    programs = _programs_among(_at_top_or_in_bin(top, files))
    if not programs and not any(file.suffix in _INTERPRETED for file in files):
        raise RejectedError("The release has no Linux program or script, either at its top or in a directory bin.")
    has_environment = bool(links_of_environments(top))
    is_project = has_environment or any((top / name).is_file() for name in PROJECT_FILES)
    if has_environment:  # Its launchers are those of its dependencies, which print their own versions.
        programs = [file for file in programs if not (file.parent.parent / "pyvenv.cfg").is_file()]
    for file in programs:
        release.check_architecture(file)
    main = _main_of(programs, release.target)
    packages = libraries.find_packages(top, _libraries_in(top))
    _warn_of_lacking(packages, release)
    _check_main(
        main, _own_files(top, files) if is_project else files, release, _application_among(top, packages, release)
    )
    if not is_project:
        _advise_companions([file for file in programs if file != main], release)
    is_tree = is_project or any(file.parent != top for file in files)
    _say_what_installs(has_environment, is_tree, release)
    placed = {RELEASE_IN_IMAGE: top}
    if main:  # The program can then have another name on the hosts, as when the makers put the architecture into it.
        placed[f"{PROGRAMS_IN_IMAGE}/{release.target}"] = main
    return placed


def _libraries_in(top: Path) -> list[str]:
    return [str(path.relative_to(top)) for path in top.rglob(libraries.OF_PIP)]


def _warn_of_lacking(packages: Sequence[libraries.Package], release: Release) -> None:
    """Warn if a package needs one that is not in the release. A host would run it on the old one, or not at all."""
    lacking = libraries.lacking(packages)
    if not lacking:
        return
    package, _ = lacking[0]
    if package.is_of_pip:
        recipe = recipes.with_pip(f"{package.name}=={package.version}")
    elif release.archive and package.name and not package.path:
        recipe = recipes.with_npm(str(release.archive.absolute()), package.name)
    else:
        recipe = recipes.Recipe("cd DIRECTORY && npm install --omit=dev", "DIRECTORY")
    names = some(sorted({name for _, name in lacking}))
    release.say(
        f"Warning: The release lacks its dependencies {names}, and hosts do not download any. "
        + _advice(recipe._replace(release=f"--replace {recipe.release}"))
    )


def _advice(recipe: recipes.Recipe) -> str:
    return (
        f"To make a release of it, run `{recipe.commands}` on a machine like the hosts. "
        f"Then repeat this command with `{recipe.release}` in its place."
    )


def _application_among(top: Path, packages: Sequence[libraries.Package], release: Release) -> libraries.Package | None:
    """Return pip's package that has the release's version, unless it is only a dependency of another.

    Raises RejectedError if the release is an environment whose package with the target's name has another version.
    """
    for package in packages:
        if package.name == release.target and (top / "pyvenv.cfg").is_file() and is_any_version(package.version):
            release.check_reported(top / package.path, "" if release.is_unversioned else normalised(package.version))
    needed = {name for package in packages for name in package.needs} - {release.target}
    candidates = (package for package in packages if package.is_of_pip and package.name not in needed)
    return next((package for package in candidates if same(package.version, release.version)), None)


def _say_what_installs(has_environment: bool, is_tree: bool, release: Release) -> None:
    """Say which targets can install a release that is more than a program and its companions."""
    if has_environment:
        release.say("The release has a virtual environment, so only a target with `directory` can install it.")
    elif is_tree:
        release.say(
            "A target with `directory` or `link` installs the whole release. Any other takes only its program and "
            "`companions`."
        )


def _at_top_or_in_bin(top: Path, files: Sequence[Path]) -> list[Path]:
    """Return the files that are where a release keeps its programs."""
    return [file for file in files if file.parent == top or file.parent.name in ("bin", "sbin")]


def _programs_among(files: Sequence[Path]) -> list[Path]:
    """Return the files that are executables or scripts."""
    return [file for file in files if is_executable(file) or file.suffix in _INTERPRETED]


def _own_files(top: Path, files: Sequence[Path]) -> list[Path]:
    """Return a project's files without its dependencies, some of which would contain almost any version."""
    return [file for file in files if {"node_modules", "site-packages"}.isdisjoint(file.relative_to(top).parts)]


def _main_of(programs: Sequence[Path], target: str) -> Path | None:
    """Return the program that is named like the target, or else the only one."""
    named = [file for file in programs if target in (valid_name(file.name), valid_name(file.stem))]
    if named:
        return named[0]
    return programs[0] if len(programs) == 1 else None


def _check_main(
    main: Path | None, files: Sequence[Path], release: Release, package: libraries.Package | None = None
) -> None:
    """Check that the release has the stated version, and say which settings its target needs.

    The `main` program is asked for its version. If it gives none, there must be a `package` with that version, or
    one of the `files` must contain it as text. Raises RejectedError otherwise, unless the release is unversioned.
    """
    needs = ["`format: any`"] if main and not architecture_in(header_of(main)) else []
    if release.is_unversioned:
        needs.append("`versionArgs: []`")
    else:
        answer = _ask(main, release) if main else _Answer(problem="no program is named like the target")
        why = answer.problem
        if main and answer.version:
            release.check_reported(main, answer.version)
            if answer.arguments != USUAL_ARGUMENTS[0]:
                needs.append(f"`versionArgs: [{answer.arguments[0]}]`")
        elif package:
            release.say(f"The release has the package {package.name} {package.version}.")
        elif any(map(release.is_named_in, files)):
            release.say(f"The release contains the text {release.version}, which is all that was checked: {why}.")
        else:
            raise RejectedError(
                f"The release does not contain the version {release.version}, and {why}. Correct --version, or pass "
                "--unversioned if the program shows none."
            )
    if needs:
        release.say(f"The target {release.target} needs {' and '.join(needs)}.")


class _Answer(NamedTuple):
    """The version that a program has printed and the arguments that made it do so, or else why there is none."""

    arguments: tuple[str, ...] = ()
    version: str = ""
    problem: str = ""


def _ask(file: Path, release: Release) -> _Answer:
    """Ask the program for its version, with each of the usual arguments."""
    if not (is_executable(file) and runs_here(file)):
        return _Answer(problem=f"this machine cannot run {file.name} as its hosts do")
    if environment := _environment_of(file):
        return _Answer(problem=f"{file.name} would load the packages of {environment}")
    needed_mode = stat.S_IROTH | stat.S_IXOTH
    if file.stat().st_mode & needed_mode != needed_mode:  # A download is not executable, so a copy is asked.
        (release.work / "copies").mkdir(exist_ok=True)
        file = shutil.copyfile(file, release.work / "copies" / file.name)
        file.chmod(0o755)
    try:
        arguments, version = guess_arguments(lambda question: version_of(file.absolute(), TIMEOUT, question))
    except RejectedError as error:
        return _Answer(problem=error.reason.rstrip("."))
    return _Answer(arguments, version)


def _environment_of(file: Path) -> str | None:
    """Return the virtual environment on this machine whose Python a launcher starts, if any."""
    with file.open("rb") as opened:
        shebang = re.match(rb"#! ?(/\S+)/bin/python", opened.readline(4096))
    environment = os.fsdecode(shebang[1]) if shebang else None
    return environment if environment and Path(environment, "pyvenv.cfg").is_file() else None


def _advise_companions(others: Sequence[Path], release: Release) -> None:
    if others:
        release.say(
            f"A host installs {some([file.name for file in others])} only if its target names the file, as "
            f"in `companions: [{PROGRAMS_IN_IMAGE}/{others[0].name}]`."
        )
