"""Finds the commands in a host's settings that run as root, although another user can change what they do."""

import itertools
import os
import re
import stat
from collections.abc import Iterator, Sequence
from pathlib import Path, PurePosixPath

from beehive.api.objects.remarks.codes import Remark, RemarkCode
from modules.upgrader.host.execution.external import fill_placeholders
from modules.upgrader.host.health.preflight import viewer
from modules.upgrader.host.host import Host
from modules.upgrader.host.pathset.disk import Disk, ancestors
from modules.upgrader.host.pathset.model import shown
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT

_INTERPRETER = re.compile(r"(?:a|ba|da|k|z)?sh|\.|source|java|node|(?:lua|perl|php|python|ruby)[0-9.]*+")
_WRAPPERS = ("!", "busybox", "do", "else", "env", "exec", "if", "ionice", "nice", "nohup", "setsid", "then", "timeout")
"""The programs and shell keywords that run the rest of their command with the same rights, unlike `runuser`."""


def ownership_warning(host: Host) -> Remark | None:
    """Return a remark on the target's probes, hooks and commands that run as root but another user can change."""
    disk = Disk(Path("/"), (), viewer(host))
    findings = []
    for name, argv in _commands(host):
        for program in _programs(disk, argv):
            if controller := _controller(disk, program):
                findings.append(f"{name} ({controller})")
                break
    return RemarkCode.RUNS_AS_ROOT.of(findings) if findings else None


def _commands(host: Host) -> Iterator[tuple[str, list[str]]]:
    target = host.config.target
    values = {"executable": str(host.layout.executable), "root": str(host.layout.root)}
    for probe in target.probes or ():
        if probe.command:
            yield f"probe {probe.name or PurePosixPath(probe.command[0]).name}", list(probe.command)
    others = [(f"{point} hook", hook.run) for point, hooks in target.hooks.by_name().items() for hook in hooks]
    others += [(f"provider {name}", provider.run) for name, provider in host.config.providers.items()]
    for name, argv in (*others, ("snapshot", target.snapshot)):
        if argv:
            yield name, [fill_placeholders(argument, values) for argument in argv]


def _programs(disk: Disk, argv: Sequence[str]) -> Iterator[str]:
    """Yield the files that a command executes: its program, an interpreter's script, and what a wrapper starts."""
    if not argv:
        return
    program, *arguments = argv
    if program_file := _find_program(disk, program):
        yield program_file
    name = PurePosixPath(program).name
    if name in _WRAPPERS:
        yield from _programs(disk, list(itertools.dropwhile(_is_wrapper_option, arguments)))
    elif _INTERPRETER.fullmatch(name):
        script = next((argument for argument in arguments if not argument.startswith("-")), "")
        if script.startswith("/") and _file_status(disk, script):
            yield script
        elif name.endswith("sh"):  # It is the text of `sh -c`.
            for command in re.split(r"[;&|()`\n]", script):
                yield from _programs(disk, [argument.strip("'\"") for argument in command.split()])


def _find_program(disk: Disk, program: str) -> str | None:
    """Return the file that a command's first word names. A name without a slash is looked up in the PATH."""
    directories = ("",) if "/" in program else COMMAND_ENVIRONMENT["PATH"].split(":")
    candidates = (f"{directory}/{program.lstrip('/')}" for directory in directories)
    return next((path for path in candidates if _file_status(disk, path)), None)


def _is_wrapper_option(argument: str) -> bool:
    """Return whether a word is a flag, a duration, a priority or a variable, and so not yet the wrapped command."""
    return argument.startswith("-") or argument[:1].isdigit() or "=" in argument


def _file_status(disk: Disk, path: str) -> os.stat_result | None:
    try:
        status = disk.stat(disk.real(path))
    except OSError:  # Running the command shows what is wrong with it.
        return None
    return status if status and stat.S_ISREG(status.st_mode) else None


def _controller(disk: Disk, program: str) -> str | None:
    """Say who else can change a program, or replace it through a directory or a symlink on the way to it."""
    passed: set[str] = set()
    chain = disk.chain(program, passed)
    for place in (*reversed(chain), *sorted(passed)):
        for path in (place, *ancestors(place)):
            status = disk.stat(path)
            if status is None:
                continue
            if status.st_uid not in (0, os.geteuid()):
                return f"user {status.st_uid} owns {shown(path)}"
            # A symlink's mode means nothing, and in a sticky directory only its owner can replace a file.
            is_sticky_directory = stat.S_ISDIR(status.st_mode) and status.st_mode & stat.S_ISVTX
            if stat.S_ISLNK(status.st_mode) or is_sticky_directory:
                continue
            if status.st_mode & stat.S_IWOTH:
                return f"every user can write {shown(path)}"
            if status.st_mode & stat.S_IWGRP and status.st_gid not in (0, os.getegid()):
                return f"group {status.st_gid} can write {shown(path)}"
    return None
