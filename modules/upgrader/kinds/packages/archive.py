"""Reads files out of a deb or an rpm, as a stream and within limits. A small package can unpack to any size."""

import contextlib
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path, PurePosixPath

from beehive.errors import RejectedError
from modules.clients.images.extraction.decompress import Measured, unpacked
from modules.clients.images.extraction.tar import TarReader
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT

_MAX_CONTROL_FILE = 1024**2
_MAX_CONTROL_ARCHIVE = 32 * 1024**2
_MAX_NAMES = 32 * 1024**2
_MAX_CONTENT = 2 * 1024**3
_CONTENT_TIMEOUT = 1800.0
_TO_TAR = {".deb": ("dpkg-deb", "--fsys-tarfile", "/dev/stdin"), ".rpm": ("rpm2archive", "-")}


def control_file(deb: Path, timeout: float, name: str = "control") -> str:
    """Return one of a deb's control files, or nothing if it has none. Raises RejectedError or OSError.

    `dpkg-deb --show` is not used, because it changes owners, which the agent's sandbox forbids.
    """
    content = b""
    size = 0
    with _opened(("dpkg-deb", "--ctrl-tarfile", "/dev/stdin"), deb, _MAX_CONTROL_ARCHIVE, timeout) as archive:
        for member in archive:
            if member.name in (name, f"./{name}") and member.kind == "file":
                size = member.size
                content = b"".join(iter(archive.read, b"")) if size <= _MAX_CONTROL_FILE else b""
    if size > _MAX_CONTROL_FILE:
        raise RejectedError(f"{deb} has a control file of more than the {_MAX_CONTROL_FILE:,} bytes that are allowed")
    return content.decode(errors="replace")


def paths_in(deb: Path, timeout: float) -> set[str]:
    """Return the absolute paths of all but the directories in a deb. Raises RejectedError or OSError."""
    paths = set()
    size = 0
    with _opened(_TO_TAR[".deb"], deb, sys.maxsize, timeout) as archive:
        for member in archive:
            size += len(member.name)
            if member.kind != "directory" and size <= _MAX_NAMES:
                paths.add(str(PurePosixPath("/", member.name)))
    if size > _MAX_NAMES:
        raise RejectedError(f"The file names in {deb} have more than the {_MAX_NAMES:,} bytes that are allowed")
    return paths


def extract_programs(package: Path, names: Collection[str], directory: Path) -> None:
    """Copy the package's programs of these names into the directory. Raises RejectedError or OSError."""
    with _opened(_TO_TAR[package.suffix], package, _MAX_CONTENT, _CONTENT_TIMEOUT) as archive:
        for member in archive:
            path = PurePosixPath(member.name)
            if member.kind == "file" and path.name in names and path.parent.name in ("bin", "sbin"):
                with (directory / path.name).open("wb") as copy:
                    copy.writelines(iter(archive.read, b""))
                (directory / path.name).chmod(0o755)


@contextlib.contextmanager
def _opened(command: Sequence[str], package: Path, limit: int, timeout: float) -> Iterator[TarReader]:
    """Yield the tar archive that the command makes of the package, and then require that the command succeeded."""
    damaged = f"{package} is not {'an RPM' if package.suffix == '.rpm' else 'a Debian'} package, or is damaged"
    with package.open("rb") as file:
        child = subprocess.Popen(
            command,
            stdin=file,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            env=COMMAND_ENVIRONMENT,
            process_group=0,
        )

    def kill() -> None:
        if child.poll() is None:
            os.killpg(child.pid, signal.SIGKILL)

    timer = threading.Timer(timeout, kill)
    with child:
        assert child.stdout
        timer.start()
        stream = Measured(unpacked(child.stdout.read, padded=True), limit, str(package), lambda: None)
        try:
            yield TarReader(stream.read)
            stream.drain()
            if child.wait():
                raise RejectedError(damaged)
        except RejectedError as error:
            if stream.size > limit:
                raise RejectedError(f"{package} unpacks to more than the {limit:,} bytes that are allowed") from None
            raise RejectedError(damaged) from error
        finally:
            timer.cancel()
            kill()
