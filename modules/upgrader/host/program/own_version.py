"""Asks the program of a user's own service for its version, in the way in which its unit starts it."""

import contextlib
import grp
import os
import pwd
import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

import msgspec
from msgspec.structs import replace

import modules
from beehive.errors import RejectedError, UnavailableError
from beehive.interpreter import module_command
from modules.upgrader.host import view
from modules.upgrader.host.execution.root_shell import HostParts, RootShell
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.program.version_probe import (
    MAX_TIMEOUTS,
    Launch,
    NoVersionError,
    Printed,
    Question,
    printed_by,
    version_of,
)
from modules.upgrader.host.program.version_text import INTERPRETER
from modules.upgrader.host.services.command_line import directory_of, environment_files, environment_of, expand
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT, Service, Unit
from modules.upgrader.redaction import describe_error, with_last_log_line

_LOCATES_CODE = re.compile(r"[A-Z0-9_]{0,64}(?:PATH|HOME|LIB|_ROOT)|VIRTUAL_ENV")
"""The unit's variables that the program gets. The others may hold secrets."""
_UNIT_START = 60.0
_BEFORE_COMMAND = ("-c", "-ec", "-lc", "exec", "&&")
"""The words of a shell's command line after which another command begins."""


def ask_version(host: HostParts, program: Path, question: Question, staged: str = "") -> str:
    """Return the version of the installed or running `program`, or of that of the version `staged`.

    Raises RejectedError with what the program printed.
    """
    version = _first_answer(host, program, question, staged)
    if interpreter := _interpreter_with_version(host, question, version):
        raise RejectedError(
            f"{host.layout.executable.name} {question.arguments[0]} prints the version of its interpreter {interpreter}"
        )
    return version


def _interpreter_with_version(host: HostParts, question: Question, version: str) -> Path | None:
    """Return the interpreter in `runsFrom` that gives the same answer. A launcher may pass its arguments on to it."""
    for path in map(host.layout.below, host.config.target.runs_from):
        if INTERPRETER.fullmatch(path.name):
            with contextlib.suppress(RejectedError):
                if version_of(view.seen(path), host.config.version_timeout, question) == version:
                    return path
    return None


def _first_answer(host: HostParts, program: Path, question: Question, staged: str) -> str:
    """Try each way of asking for the version. If all fail, raise the most telling error."""
    errors: list[RejectedError] = []
    for ask in _ways(host, program, question, staged):
        try:
            return ask()
        except RejectedError as error:
            errors.append(error)
            if isinstance(error, NoVersionError) and error.timed_out:
                break
    # The error of the last way is the most telling for a binary, and that of the first for anything else.
    if _is_one_binary(host):
        errors.reverse()
    raise next((failure for failure in errors if isinstance(failure, NoVersionError)), errors[0])


def _is_one_binary(host: HostParts) -> bool:
    layout = host.layout
    has_other_files = layout.link or layout.companions or layout.directory
    return host.config.target.format == "elf" and not has_other_files


def _ways(host: HostParts, program: Path, question: Question, staged: str) -> Iterator[Callable[[], str]]:
    """Yield the ways to ask a program for its version, in the order in which to try them.

    A single binary is first run on its own, as it mostly needs nothing else. Any other program is first run in its
    place if possible, because it could otherwise report the version of the wrong files.

    There are three ways:

    * `run_alone` runs only the file, without anything of the unit.
    * `run_as_unit_does` adds the unit's interpreter, directory, variables and user.
    * `run_in_place` also makes the files appear at their installed paths. That takes mounts, and so needs root.
    """
    layout = host.layout
    timeout = host.config.version_timeout
    run_alone = partial(version_of, view.seen(program), timeout, question)
    if _is_one_binary(host):
        yield run_alone
    unit = Unit()
    with contextlib.suppress(UnavailableError):
        unit = host.services.unit(Service(layout.service))

    def run_in_place() -> str:
        printed = _in_place(host, _launch(host, unit, layout.executable, question), program, staged)
        return question.answer(layout.executable.name, timeout, printed)

    def run_as_unit_does() -> str:
        """Run the program where it is. Only the staging directory has a companion that is new to this host."""
        printed = printed_by(_launch(host, unit, program, question), timeout)
        return question.answer(layout.executable.name, timeout, printed)

    is_root = os.geteuid() == 0 and not layout.is_simulated
    if is_root:
        yield run_in_place
    if _is_one_binary(host):
        return
    if is_root:
        yield from (run_as_unit_does, run_alone)
    else:
        yield from (run_alone, run_as_unit_does)


def _launch(host: HostParts, unit: Unit, program: Path, question: Question) -> Launch:
    """Return how to ask the program for its version with the unit's interpreter, directory, variables and user."""
    layout = host.layout
    environment = {}
    directory = host.layout.below(directory_of(unit))
    with contextlib.suppress(OSError):
        environment = environment_of(unit, environment_files(unit, layout))
    words = list(expand((unit.starts, *unit.argv[1:]), environment))
    interpreter = _interpreter(words, directory, layout.executable) if host.config.target.format != "elf" else ()
    launch = Launch(
        command=(*interpreter, str(program), *question.arguments),
        directory=str(directory) if view.seen(directory).is_dir() else "/",
        environment={name: value for name, value in environment.items() if _LOCATES_CODE.fullmatch(name)},
    )
    return _as_user(launch, unit)


def _interpreter(words: Sequence[str], directory: Path, program: Path) -> Sequence[str]:
    """Return the words of the unit's command that precede the program, without a shell that only starts them.

    For `sh -c exec python3 -u app.py`, these are `python3 -u`. There are none if no word names the program.
    """
    wanted = view.real(program)
    program_positions = (position for position, word in enumerate(words) if view.real(directory / word) == wanted)
    end = next(program_positions, 0)
    start = 0
    for position, word in enumerate(words[:end]):
        if word in _BEFORE_COMMAND:
            start = position + 1
    return words[start:end]


def _as_user(launch: Launch, unit: Unit) -> Launch:
    """Return the launch with the service's user, who can read the program's files. Root is never used."""
    with contextlib.suppress(KeyError):
        account = pwd.getpwuid(int(unit.user)) if unit.user.isdecimal() else pwd.getpwnam(unit.user)
        named = unit.group or str(account.pw_gid)
        group = int(named) if named.isdecimal() else grp.getgrnam(named).gr_gid
        if account.pw_uid:
            environment = {"HOME": account.pw_dir, **launch.environment}
            return replace(launch, user=account.pw_uid, group=group or launch.group, environment=environment)
    return launch


def _in_place(host: HostParts, launch: Launch, program: Path, staged: str) -> Printed:
    """Run the program at its installed path. The agent may not mount anything, so it has a transient unit do that."""
    from modules.upgrader.host.program import in_place  # noqa: PLC0415 - most programs never need it

    trial = in_place.Trial(launch, float(host.config.version_timeout), _sources(host, program, staged))
    if view.is_confined():
        variables = {in_place.VARIABLE: msgspec.json.encode(trial).decode()}
        result = _outside_sandbox(host, in_place.__name__, variables)
    else:
        result = in_place.run_in_place(trial)
    if isinstance(result, str):
        raise RejectedError(result)
    return result


def _sources(host: HostParts, program: Path, staged: str) -> dict[str, str]:
    """Return the files to mount for a trial run, by the installed path at which each is to appear."""
    layout = host.layout
    if not staged:
        place = view.real(layout.executable)
        return {str(place): str(place if program == layout.executable else program)}
    sources = {layout.link or layout.executable: layout.artefact(staged)}
    sources |= {
        companion: layout.upgrade(staged) / companion.name
        for companion in layout.companions
        if view.seen(companion).exists()
    }
    if layout.directory:
        sources |= _staged_entries(layout, staged)
    return {str(view.real(place)): str(source) for place, source in sources.items()}


def _staged_entries(layout: Layout, staged: str) -> dict[Path, Path]:
    """Return the staged entries at the top of an application's directory, by the installed ones that they replace."""
    assert layout.directory
    preserved = [path for path in (layout.config, layout.database, *map(layout.below, layout.data_patterns)) if path]
    entries = {}
    for source in layout.staged_directory(staged).iterdir():
        place = layout.directory / source.name
        installed = view.seen(place, follow=False)
        is_alike = installed.exists() and installed.is_dir() == source.is_dir()
        if not is_alike or source.is_symlink() or installed.is_symlink():
            continue
        if place not in preserved:
            entries[place] = source
    return entries


def _outside_sandbox(host: HostParts, module: str, variables: dict[str, str]) -> Printed | str:
    environment = COMMAND_ENVIRONMENT | variables | {"PYTHONPATH": str(Path(modules.__file__).parents[1])}
    timeout = MAX_TIMEOUTS * host.config.version_timeout + _UNIT_START
    try:
        output = RootShell(host, "version").run(module_command(module), environment, timeout).text
    except OSError as error:
        return f"no unit could be started to read the version: {describe_error(error)}"
    try:
        result: Printed | str = msgspec.json.decode(output.rpartition("\n")[2], type=Printed | str)
    except msgspec.MsgspecError:
        return with_last_log_line("the unit that reads the version gave no answer", output.splitlines())
    return result
