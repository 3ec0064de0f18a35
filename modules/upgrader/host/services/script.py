"""Determines whether a running script is still the installed one. Its process shows only the interpreter."""

import contextlib
import os
import time
from collections.abc import Iterator
from pathlib import Path

from beehive.files import read_bytes
from modules.upgrader.host import view
from modules.upgrader.host.layout import Layout


def named_files(pid: int, directory: Path | None = None) -> Iterator[Path]:
    """Yield the real path of each word of a process's command line, by default from its own directory."""
    return map(view.real, named_paths(pid, directory))


def named_paths(pid: int, directory: Path | None = None) -> Iterator[Path]:
    """Like `named_files`, but resolve no symlink."""
    with contextlib.suppress(OSError):
        for argument in os.fsdecode(read_bytes(Path(f"/proc/{pid}/cmdline"))).split("\0"):
            if argument.startswith("/"):
                yield Path(argument)
            elif argument and not argument.startswith("-"):
                with contextlib.suppress(OSError):
                    yield (directory or Path(f"/proc/{pid}/cwd").readlink()) / argument


def replaced_file(pid: int, executable: Path) -> Path | None:
    """Return the path of the script that the process keeps open, as a shell does, if another file has replaced it."""
    installed = view.real(executable)
    opened = _open_files(pid)
    if str(installed) in opened:
        return None
    return opened.get(f"{installed} (deleted)")


def is_changed(layout: Layout, pid: int, age: float) -> bool:
    """Return whether the script, or a link to it, has changed since its process started `age` seconds ago.

    If the process has the script open, it is still the same file, so only its modification time matters. Otherwise
    it may have been replaced by a copy with an old modification time, so the inode's change time is used. A chmod then
    counts as a change too, which is the safe side. A time in the future shows only that the clock is wrong.
    """
    now = time.time()
    path = layout.executable
    started = now - age + 1 / os.sysconf("SC_CLK_TCK")  # The kernel rounds the start down to a tick.

    def is_since_start(moment: float) -> bool:
        return started < moment <= now

    with contextlib.suppress(OSError):
        if str(view.real(path)) in _open_files(pid):
            return is_since_start(view.seen(path).stat().st_mtime)
        script_and_links = (view.real(path), path, layout.link or path)
        return any(is_since_start(view.seen(file, follow=False).lstat().st_ctime) for file in script_and_links)
    return False


def _open_files(pid: int) -> dict[str, Path]:
    """Return the process's descriptors by the names of their files."""
    descriptors = {}
    with contextlib.suppress(OSError):
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                descriptors[str(descriptor.readlink())] = descriptor
    return descriptors
