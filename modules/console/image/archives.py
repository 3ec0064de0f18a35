"""Unpacks the archive in which makers ship a release, and lists the files of a release's directory."""

import lzma
import os
import shutil
import stat
import tarfile
import zipfile
import zlib
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import IO

from beehive.errors import RejectedError
from modules.upgrader.staging.images.request import Limits

_SUFFIXES = (".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tar.xz", ".zip")
_ERRORS = (OSError, EOFError, KeyError, RuntimeError, tarfile.TarError, zipfile.BadZipFile, zlib.error, lzma.LZMAError)
_Member = tuple[str, int, int, IO[bytes] | str]
"""A file's name, mode and size, and its content or the text of its symlink."""


def is_archive(file: Path) -> bool:
    """Return whether the file is to be unpacked. A Java archive is a program, and stays as it is."""
    return file.name.lower().endswith(_SUFFIXES) and not file.is_dir()


def unpack(archive: Path, directory: Path) -> Path:
    """Unpack into a new directory. Return that, or the one directory that wraps everything. Raises RejectedError."""
    links, total = {}, 0
    directory.mkdir()
    try:
        for name, mode, size, content in (_zip_members if archive.suffix.lower() == ".zip" else _tar_members)(archive):
            if name.startswith("/") or ".." in PurePosixPath(name).parts:
                raise RejectedError(f"{archive} has an entry that leads out of it: {name!r}.")
            if (total := total + size) > Limits().unpacked:
                raise RejectedError(f"{archive} holds more than the {Limits().unpacked:,} bytes that a host accepts.")
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            if isinstance(content, str):
                links[directory / name] = content
            else:
                _write(directory / name, mode, content)
        for path, text in links.items():  # They come last, so that nothing is written through one.
            path.symlink_to(text)
    except _ERRORS as error:
        cause = str(error).partition("\n")[0].rstrip(":")
        raise RejectedError(f"{archive} cannot be read: {cause}. Download it again, or unpack it first.") from error
    first, *more = [*directory.iterdir(), directory]
    is_wrapped = len(more) == 1 and first.is_dir() and not first.is_symlink() and first.name not in ("bin", "usr")
    return first if is_wrapped else directory


def _tar_members(archive: Path) -> Iterator[_Member]:
    with tarfile.open(archive) as opened:
        for member in opened:
            if content := member.linkname if member.issym() else opened.extractfile(member):
                yield member.name, member.mode, member.size, content


def _zip_members(archive: Path) -> Iterator[_Member]:
    with zipfile.ZipFile(archive) as opened:
        for member in opened.infolist():
            name, mode = member.filename.replace("\\", "/"), member.external_attr >> 16
            if not (name.endswith("/") or name.startswith("__MACOSX/")):
                with opened.open(member) as content:
                    yield (
                        name,
                        mode,
                        member.file_size,
                        os.fsdecode(content.read(4096)) if stat.S_ISLNK(mode) else content,
                    )


def _write(path: Path, mode: int, content: IO[bytes]) -> None:
    with path.open("wb") as file:
        file.write(head := content.read(4))
        shutil.copyfileobj(content, file)
    path.chmod(0o755 if mode & 0o111 or head.startswith((b"\x7fELF", b"#!")) else 0o644)  # A zip may have no modes.


def files_in(top: Path, directory: Path | None = None, above: tuple[Path, ...] = ()) -> Iterator[Path]:
    """Yield the files below `top` in a stable order, also through symlinks. Raises RejectedError if one leaves it."""
    above = (*above, (directory or top).resolve())
    for path in sorted((directory or top).iterdir()):
        real = Path(os.path.realpath(path))
        if not (real.is_relative_to(above[0]) and real.exists()):
            raise RejectedError(
                f"{path.relative_to(top)} is a link to {path.readlink()}, which is not in the release. "
                "Give a directory without that link."
            )
        if real.is_file():
            yield path
        elif real.is_dir() and real not in above:
            yield from files_in(top, path, above)
