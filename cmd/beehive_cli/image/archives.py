"""Unpacks the archive in which makers ship a release, and lists the files of a release's directory."""

import itertools
import lzma
import os
import shutil
import stat
import tarfile
import zipfile
import zlib
from collections.abc import Iterable, Iterator
from pathlib import Path, PurePosixPath
from typing import IO

from beehive.errors import RejectedError
from modules.clients.images.request import Limits
from modules.upgrader.host.interface import libraries

_SUFFIXES = (".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tar.xz", ".zip")
_ERRORS = (OSError, EOFError, KeyError, RuntimeError, tarfile.TarError, zipfile.BadZipFile, zlib.error, lzma.LZMAError)
_Member = tuple[str, int, IO[bytes] | str | None]
"""An entry's name and mode, and a file's content, the text of a symlink, or None for a directory."""


def is_archive(file: Path) -> bool:
    """Return whether the file is to be unpacked. A Java archive is a program, and stays as it is."""
    return file.name.lower().endswith(_SUFFIXES) and not file.is_dir()


def unpack(archive: Path, directory: Path) -> Path:
    """Unpack into a new directory. Return that, or the one directory that wraps everything. Raises RejectedError.

    A member's content shows its type: None for a directory, a string for a symlink, and an open file otherwise.
    """
    links = {}
    directory.mkdir()
    members = _zip_members(archive) if archive.suffix.lower() == ".zip" else _tar_members(archive)
    try:
        for name, mode, content in members:
            if name.startswith("/") or ".." in PurePosixPath(name).parts:
                raise RejectedError(f"{archive} has an entry that leads out of it: {name!r}.")
            _make_directories(directory / name if content is None else (directory / name).parent)
            if content is None:
                (directory / name).chmod(_mode_for(mode or 0o755, is_program=True))
            elif isinstance(content, str):
                links[directory / name] = content
            else:
                _write(directory / name, mode, content)
        for path, text in links.items():  # They come last, so that nothing is written through one.
            path.symlink_to(text)
    except _ERRORS as error:
        cause = str(error).partition("\n")[0].rstrip(":")
        raise RejectedError(f"{archive} cannot be read: {cause}. Download it again, or unpack it first.") from error
    return _wrapping_directory(directory) or directory


def _wrapping_directory(directory: Path) -> Path | None:
    """Return the directory's only entry if that is a directory, unless its name shows that it is part of a release."""
    entries = list(directory.iterdir())
    if len(entries) != 1:
        return None
    (entry,) = entries
    is_wrapper = entry.is_dir() and not entry.is_symlink() and entry.name not in ("bin", "usr")
    return entry if is_wrapper else None


def _make_directories(directory: Path) -> None:
    """Create a directory and its parents with mode 0755, whatever the umask is."""
    if not directory.is_dir():
        _make_directories(directory.parent)
        directory.mkdir()
        directory.chmod(0o755)


def _check_limits(archive: Path, members: Iterable[tuple[bool, int]]) -> None:
    """Raise RejectedError at the first member beyond a limit. Each says whether it is a directory, and has a size."""
    counts = {"files": 0, "directories": 0}
    limits = Limits()
    total = 0
    for is_directory, size in members:
        kind = "directories" if is_directory else "files"
        counts[kind] += 1
        total += size
        if counts[kind] > limits.files:
            raise _too_many(archive, kind)
        if total > limits.unpacked:
            raise RejectedError(f"{archive} holds more than the {limits.unpacked:,} bytes that a host accepts.")


def _too_many(release: Path, kind: str) -> RejectedError:
    advice = "Leave out what the service does not need."
    return RejectedError(f"{release} holds more than the {Limits().files:,} {kind} that are allowed. {advice}")


def _tar_members(archive: Path) -> Iterator[_Member]:
    with tarfile.open(archive) as opened:
        _check_limits(archive, ((member.isdir(), member.size) for member in opened))
        for member in opened:
            if member.isdir():
                yield member.name, member.mode, None
                continue
            content = member.linkname if member.issym() else opened.extractfile(member)
            if content:  # Devices and pipes have none.
                yield member.name, member.mode, content


def _zip_members(archive: Path) -> Iterator[_Member]:
    with zipfile.ZipFile(archive) as opened:
        members = [
            member for member in opened.infolist() if not member.filename.startswith(("__MACOSX/", "__MACOSX\\"))
        ]
        _check_limits(archive, ((member.is_dir(), member.file_size) for member in members))
        for member in members:
            name = member.filename.replace("\\", "/")
            mode = member.external_attr >> 16
            if name.endswith("/"):
                yield name, mode, None
            else:
                with opened.open(member) as content:
                    if stat.S_ISLNK(mode):  # A zip file stores a symlink's text as its content.
                        yield name, mode, os.fsdecode(content.read(4096))
                    else:
                        yield name, mode, content


def _write(path: Path, mode: int, content: IO[bytes]) -> None:
    with path.open("wb") as file:
        head = content.read(4)
        file.write(head)
        shutil.copyfileobj(content, file)
    # Many modules begin like scripts. npm and pip have set the modes with which the hosts have them.
    has_right_mode = mode and not {libraries.OF_NPM, libraries.OF_PIP}.isdisjoint(path.parts)
    is_program = mode & 0o111 or (head.startswith((b"\x7fELF", b"#!")) and not has_right_mode)
    path.chmod(_mode_for(mode or 0o644, is_program=bool(is_program)))  # A zip may have no modes.


def _mode_for(mode: int, *, is_program: bool) -> int:
    """Return 0755 or 0644, without the access of the group or of others if `mode` does not let them read."""
    result = 0o755 if is_program else 0o644
    if not mode & stat.S_IRGRP:
        result &= ~stat.S_IRWXG
    if not mode & stat.S_IROTH:
        result &= ~stat.S_IRWXO
    return result


def modes_in(top: Path) -> dict[Path, int]:
    """Return the files below `top` in a stable order, each with its mode in an image. Raises RejectedError.

    A file that others cannot read, or that is in such a directory, stays private. If all files are private, that only
    reflects the umask of whoever made the release, so all become readable.
    """
    modes = {}
    for file in files_in(top):
        mode = file.stat().st_mode
        access = mode
        # Others can read the file only if every directory between `top` and the file lets them.
        for directory in file.relative_to(top).parents[:-1]:
            access &= (top / directory).stat().st_mode
        modes[file] = _mode_for(access, is_program=bool(mode & 0o111))
    if any(mode & stat.S_IROTH for mode in modes.values()):
        return modes
    return {file: 0o755 if mode & 0o111 else 0o644 for file, mode in modes.items()}


def is_link_of_environment(path: Path) -> bool:
    """Return whether this is a symlink by which a Python virtual environment reaches the host's Python or itself."""
    if path.parent.name == "bin" and path.name.startswith(("python", "pypy", "𝜋thon")):
        environment = path.parent.parent
    elif path.name == "lib64":
        environment = path.parent
    else:
        return False
    return path.is_symlink() and (environment / "pyvenv.cfg").is_file()


def links_of_environments(top: Path) -> list[Path]:
    """Return the symlinks of the virtual environments below `top`, which an image keeps as they are."""
    environments = [file.parent for file in top.rglob("pyvenv.cfg")]
    candidates = (path for environment in environments for path in (environment / "lib64", *environment.glob("bin/*")))
    return sorted(filter(is_link_of_environment, candidates))


def files_in(top: Path) -> list[Path]:
    """Return the files below `top` in a stable order, following symlinks.

    Raises RejectedError if there are too many, and for a symlink that is broken or leads out of `top`.
    """
    files = list(itertools.islice(_walk(top, top, ()), Limits().files + 1))
    if len(files) > Limits().files:
        raise _too_many(top, "files")
    return files


def _walk(top: Path, directory: Path, above: tuple[Path, ...]) -> Iterator[Path]:
    """Yield the files below `directory`. `above` has the directories being visited, so that a loop of links ends."""
    above = (*above, directory.resolve())
    real_top = above[0]
    for path in sorted(directory.iterdir(), key=lambda path: path.name):
        if stat.S_ISREG(path.lstat().st_mode):
            yield path
            continue
        if is_link_of_environment(path):
            continue
        real = Path(os.path.realpath(path))
        if not (real.is_relative_to(real_top) and real.exists()):
            raise RejectedError(
                f"{path.relative_to(top)} is a link to {path.readlink()}, which is not in the release. "
                "Give a directory without that link."
            )
        if real.is_file():
            yield path
        elif real.is_dir() and real not in above:
            yield from _walk(top, path, above)
