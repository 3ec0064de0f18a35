"""Puts a program's tree beside the installed ones and switches to it, so that a power cut leaves one complete."""

import contextlib
import ctypes
import os
import shutil
from pathlib import Path

from beehive.api.values.version import is_version
from beehive_cli.installer.layout import link_text
from modules.upgrader.host.interface import Files, digest_of_tree, is_agent_tree, selinux, walk


def switch(files: Files, lib: Path, tree: Path, version: str) -> bool:
    """Make `tree` the current program, and keep only the previous one. Return whether the program has changed.

    `lib` has a directory for each build, and two links. The agent runs from `current`, and keadm from `tool`. The build
    is copied first, then the links are moved, and only then are older builds removed. One that a process still runs
    from stays.
    """
    previous_name = link_text(lib / "current")
    digest = digest_of_tree(tree)
    name = _name_for(lib, version, digest)
    is_missing = digest_of_tree(lib / name) != digest
    if is_missing:
        _replace(files, tree, lib / name)
    is_relabelled = selinux.label(lib / name, lib / name / "beehive")
    for link in ("current", "tool"):  # A version that was installed by hand is trusted to run keadm.
        if link_text(lib / link) != name:
            files.replace_with(lib / link, lambda new: files.link(new, name))
    if previous_name != name:
        _sweep(files, lib)
        for old in sorted(lib.iterdir()):
            if is_agent_tree(old) and old.name not in (name, previous_name) and not _is_running(old):
                files.discard_tree(old)
    return is_missing or is_relabelled or previous_name != name


def remove_all(files: Files, lib: Path) -> None:
    """Remove the installed versions, and their directory unless an administrator keeps something else in it."""
    _sweep(files, lib)
    current = link_text(lib / "current")
    # The current version is removed last, so that it can repeat an interrupted removal.
    for tree in sorted(filter(is_agent_tree, lib.glob("*")), key=lambda path: path.name == current):
        files.discard_tree(tree)
    for name in ("current", "tool", ".current.new", ".tool.new", "uninstall.sh"):
        files.remove(lib / name)
    with contextlib.suppress(OSError):
        files.remove_directory(lib)


def _sweep(files: Files, lib: Path) -> None:
    """Remove the directories that an interrupted installation or removal has left."""
    for left in lib.glob(".*"):
        is_staged_version = left.suffix == ".new" and is_version(left.stem.removeprefix("."))  # .VERSION.new
        if left.name in (".new", ".old") or is_staged_version:
            files.remove_tree(left)


def _name_for(lib: Path, version: str, digest: str) -> str:
    """Return the name of a build's directory: its version, with its digest if another build has that version."""
    with_digest = f"{version}+{digest.removeprefix('sha256:')[:12]}"
    if (lib / with_digest).exists():
        return with_digest
    installed_digest = digest_of_tree(lib / version)
    is_taken_by_other_build = bool(installed_digest) and installed_digest != digest
    return with_digest if is_taken_by_other_build else version


def _replace(files: Files, tree: Path, place: Path) -> None:
    """Copy `tree` to `place`. The copy is completed under a temporary name and then renamed into place."""
    new = place.with_name(".new")
    old = place.with_name(".old")
    for left in (new, old):
        files.remove_tree(left)
    try:
        _copy(tree, new)
    except OSError:
        shutil.rmtree(new, ignore_errors=True)
        raise
    if place.exists():
        files.rename(place, old)
    files.rename(new, place)
    files.sync(place.parent)
    files.remove_tree(old)


def _copy(tree: Path, target: Path) -> None:
    """Copy a tree durably. Owners and SELinux labels are not copied, because they are those of a download."""
    for path in (tree, *walk(tree)):
        copy = target / path.relative_to(tree)
        if path.is_symlink():
            copy.symlink_to(link_text(path))
            continue
        if path.is_dir():
            copy.mkdir()
        else:
            shutil.copyfile(path, copy)
        copy.chmod(0o755 if path.stat().st_mode & 0o111 else 0o644)
    _sync_file_system(target)


def _sync_file_system(directory: Path) -> None:
    """Write the directory's file system to disk. On a slow disk, syncing each of 800 files would take a minute."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        if ctypes.CDLL(None, use_errno=True).syncfs(descriptor):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(directory))
    finally:
        os.close(descriptor)


def _is_running(tree: Path) -> bool:
    """Return whether a process runs from this tree, from which it may still load files."""
    return any(runs(int(process.name), tree / "beehive") for process in Path("/proc").glob("[0-9]*"))


def runs(pid: int, program: Path) -> bool:
    """Return whether the process runs this file."""
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/exe").samefile(program)
    return False
