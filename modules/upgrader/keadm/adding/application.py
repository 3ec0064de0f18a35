"""Finds the files that make up a running service's application. An interpreter or a server that loads it is not one."""

import contextlib
import itertools
import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.upgrader.config import NamedTarget
from modules.upgrader.host.application.contents import CODE_SUFFIXES, PROJECT_FILES
from modules.upgrader.host.program.version_text import APPLICATION_SERVERS, INTERPRETER
from modules.upgrader.host.system.shared_files import is_common_directory
from modules.upgrader.keadm.adding.findings import Finding, Report
from modules.upgrader.keadm.adding.running import RunningService

CONFIG_SUFFIXES = (".conf", ".cfg", ".cnf", ".ini", ".json", ".properties", ".toml", ".xml", ".yaml", ".yml")
_PYTHON_OBJECT = re.compile(r"(?P<module>[A-Za-z_][\w.]*):[A-Za-z_].*")
"""How an application server's command names the application, as in `shop.wsgi:application`."""
_ERLANG = ("beam", "beam.smp")
"""The file names of Erlang's virtual machine."""
_MAX_EXAMINED = 2000
_MAX_LAUNCHER_SIZE = 64 * 1024


def find_application(service: RunningService, report: Report) -> NamedTarget:
    """Return a target with the settings that say which files a release replaces. Raises RejectedError.

    A release always has the program. The first of these that applies adds to it: a symlink to the installed version
    (`link`), or the directory of a project or a virtual environment (`directory`). The format `any` marks a
    program that is a script or an archive.
    """
    entry, evidence = _program(service)
    executable = Path(entry.executable or "")
    report.state(Finding(executable, evidence), "the program")
    if entry.format != "any" and (application := _application_of_launcher(service)):
        report.doubts.append(
            f"{executable} may be an interpreter, because the unit starts it from {application}. If that is the "
            "application, name it as `directory`, its launcher as `executable`, and the interpreter in `runsFrom`."
        )
    if link := _version_link(executable):
        report.state(Finding(link, "the unit starts the program through it"), "a symlink to the installed release")
        return replace(entry, link=str(link))
    if directory := _project(service, executable, is_script=entry.format == "any"):
        report.state(directory, "the application")
        inside = executable if executable.is_relative_to(directory.path) else executable.resolve()
        return replace(entry, directory=str(directory.path), executable=str(inside))
    if entry.format == "any" and (neighbour := _neighbour(executable)):
        report.doubts.append(
            f"{executable} may load other files, such as {neighbour}. List those of its releases in `companions`."
        )
    return entry


# ---- The program ----------------------------------------------------------------------------------------------------


def _program(service: RunningService) -> tuple[NamedTarget, str]:
    """Return a target that names the service's program, and the evidence for that choice. Raises RejectedError."""
    if not _is_interpreted(service):
        return NamedTarget(executable=str(_as_unit_names(service, service.binary))), "the main process runs it"
    interpreter = (str(service.binary),)
    if service.binary.name in _ERLANG and (launcher := _started_script(service)):
        # Erlang's command names no code, and the launcher would start a second server if it were asked for a version.
        entry = NamedTarget(executable=str(launcher), format="any", runs_from=interpreter, version_args=())
        return entry, "the unit starts it"
    if server := _application_server(service):
        module = _served_module(service, server)
        # Run by itself, the module would start a development server or print nothing.
        entry = NamedTarget(executable=str(module), format="any", runs_from=interpreter, version_args=())
        return entry, f"{server} loads it"
    if script := _script_in(service, service.process_command[1:]):
        entry = NamedTarget(executable=str(_as_unit_names(service, script)), format="any")
        return entry, f"{service.binary.name} runs it"
    # The process has changed its title, or a launcher has become the interpreter.
    if script := _started_script(service):
        if launched := _launched_script(script):
            return NamedTarget(executable=str(launched), format="any", runs_from=interpreter), f"{script} executes it"
        return NamedTarget(executable=str(script), format="any", runs_from=interpreter), "the unit starts it"
    if (name := _after(service.command, "-m")) and (file := _module_file(service, name)):
        entry = NamedTarget(executable=str(file), format="any", runs_from=interpreter, version_args=())
        return entry, f"{service.binary.name} loads it"
    raise RejectedError(
        f"{service.name}.service runs the interpreter {service.binary}, and names no script or archive; name that file "
        "in its ExecStart=, or write the target by hand with `runsFrom`"
    )


def _is_interpreted(service: RunningService) -> bool:
    """Return whether the process runs a known interpreter, or has a script as its first argument."""
    if INTERPRETER.fullmatch(service.binary.name):
        return True
    arguments = service.process_command[1:]
    first_argument = service.find(arguments[0]) if arguments else None
    return first_argument is not None and _is_script(first_argument)


def _application_of_launcher(service: RunningService) -> Path | None:
    """Return the directory whose `bin` has the script that the unit starts, if the process runs a file outside it."""
    launcher = service.started()
    if launcher is None or not _is_script(launcher):
        return None
    programs = launcher.resolve().parent
    application = programs.parent
    if programs.name not in ("bin", "sbin") or is_common_directory(application):
        return None
    return None if service.binary.is_relative_to(application) else application


def _is_script(path: Path) -> bool:
    with contextlib.suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                return file.read(2) == b"#!"
    return False


def _started_script(service: RunningService) -> Path | None:
    started = service.started()
    return started if started and _is_script(started) else _script_in(service, service.command[1:])


def _launched_script(launcher: Path) -> Path | None:
    """Return the script that a launcher's `exec` lines name, if they name exactly one.

    A variable at the start of a path is taken for the launcher's own directory, as in `exec node "$HERE"/../main.js`.
    """
    with launcher.open(errors="replace") as file:
        commands = [line.split() for line in file.read(_MAX_LAUNCHER_SIZE).splitlines()]
    words = [word for command in commands if command[:1] == ["exec"] for word in command[1:]]
    scripts = set()
    for word in words:
        name = word.replace('"', "").replace("'", "")
        if not name.endswith(CODE_SUFFIXES):
            continue
        if name.startswith("$"):
            _, _, after_variable = name.partition("/")
            scripts.add(Path(os.path.normpath(launcher.resolve().parent / after_variable)))
        else:
            scripts.add(Path(name))
    if len(scripts) != 1:
        return None
    script = scripts.pop()
    return script if script.is_absolute() and script.is_file() else None


def _script_in(service: RunningService, arguments: Sequence[str]) -> Path | None:
    """Return the first file among an interpreter's arguments. Arguments after `-m` belong to a module instead."""
    for argument in arguments:
        if argument == "-m":
            break
        path = service.find(argument)
        if path is None or not path.is_file() or path.suffix in CONFIG_SUFFIXES:
            continue
        if not path.samefile(service.binary):
            return path
    return None


def _as_unit_names(service: RunningService, file: Path) -> Path:
    """Return the file by the path that the unit uses, which may lead through a symlink to the installed version."""
    named = filter(None, map(service.find, (*service.command, *service.process_command[:1])))
    return next((path for path in named if path.samefile(file)), file)


def _after(words: Sequence[str], *flags: str) -> str | None:
    """Return the value of the first of these flags in a command."""
    for word, following in itertools.pairwise((*words, "")):
        flag, equals, value = word.partition("=")
        if flag in flags:
            return value if equals else following
    return None


# ---- Applications that a server loads -------------------------------------------------------------------------------


def _application_server(service: RunningService) -> str | None:
    names = (Path(argument).name for argument in (*service.command[:3], *service.process_command[:3]))
    return next((name for name in names if name in APPLICATION_SERVERS), None)


def _served_module(service: RunningService, server: str) -> Path:
    """Return the file of the Python module that an application server's command names. Raises RejectedError."""
    matches = [_PYTHON_OBJECT.fullmatch(argument) for argument in (*service.command, *service.process_command)]
    names = [match["module"] for match in matches if match]
    named_by_flag = _after(service.command, "--app", "-A", "--module")
    names += filter(None, (named_by_flag, service.environment.get("FLASK_APP")))
    for name in names:
        if file := _module_file(service, name.removesuffix(".py")):
            return file
    raise RejectedError(
        f"{service.name}.service runs the application server {server}, and its command does not show which application "
        "it loads; write the target by hand, with the application's `directory`, its main file as `executable`, "
        f"`format: any`, `versionArgs: []` and `runsFrom: [{service.binary}]`"
    )


def _module_file(service: RunningService, name: str) -> Path | None:
    """Return the file of a Python module that is in the service's own directories or in its virtual environment."""
    option = _after(service.command, "--chdir", "--app-dir", "--pythonpath") or ""
    started = service.started()
    libraries = _site_packages(started, follow=False) if started else None
    relative = name.replace(".", "/")
    for directory in filter(None, (service.find(option), *service.directories, libraries)):
        for ending in (".py", "/__main__.py", "/__init__.py"):
            if (file := directory / f"{relative}{ending}").is_file():
                return file
    return None


# ---- The other files of a release -----------------------------------------------------------------------------------


def _version_link(executable: Path) -> Path | None:
    """Return the symlink to the installed version through which the unit names the program."""
    links = (parent for parent in executable.parents if parent.is_symlink())
    return next((link for link in links if not is_common_directory(link.resolve())), None)


def _site_packages(executable: Path, *, follow: bool = True) -> Path | None:
    """Return the directory with the code of the virtual environment that this program is in."""
    top = (executable.resolve() if follow else executable).parent.parent
    if not (top / "pyvenv.cfg").is_file():
        return None
    return max(top.glob("lib/*/site-packages"), default=None)


def _project(service: RunningService, executable: Path, *, is_script: bool) -> Finding | None:
    """Return the directory that holds the program together with other code of its application.

    Only the program's parent directories below a common one, such as `/opt`, are candidates. The evidence is tried in
    this order: a project file such as `package.json`, the service's own virtual environment, a library that the process
    has loaded, and further code beside a script. Without any, the result is None.
    """
    real = executable.resolve()
    directories = list(itertools.takewhile(lambda parent: not is_common_directory(parent), real.parents))
    if _site_packages(executable):
        return Finding(real.parent.parent, "the program is a launcher in that virtual environment")
    if not directories:
        return None
    if is_script and (described := _described_project(directories)):
        return described
    for directory in directories:
        if environment := _own_environment(service, directory):
            return Finding(directory, f"it holds the program and its virtual environment {environment}")
    project_directory = real.parent.parent if real.parent.name in ("bin", "sbin", "lib") else real.parent
    if project_directory not in directories or project_directory.name == ".local":
        return None
    loaded = (
        path for path in service.loaded if path.is_relative_to(project_directory) and path != real and _is_code(path)
    )
    if library := next(loaded, None):
        return Finding(project_directory, f"the process has also loaded {library}")
    if is_script and (code := next(_other_code(project_directory, real), None)):
        return Finding(project_directory, f"it holds the program and further code, such as {code}")
    return None


def _described_project(directories: Sequence[Path]) -> Finding | None:
    """Return the nearest directory with a file such as `package.json`. A package's dependencies may be further up."""
    nearest = None
    for directory in directories:
        if name := next((name for name in PROJECT_FILES if (directory / name).is_file()), None):
            nearest = Finding(directory, f"it holds the program and its {name}")
            if "node_modules" not in directory.parts:
                break
    return nearest


def _own_environment(service: RunningService, directory: Path) -> Path | None:
    """Return the virtual environment from which the unit starts, if that is this directory or directly within it."""
    started = service.started()
    if started is None or not _site_packages(started, follow=False):
        return None
    environment = started.parent.parent
    return environment if directory in (environment, environment.parent) else None


def _is_code(path: Path) -> bool:
    return path.suffix in CODE_SUFFIXES or ".so." in path.name


def _other_code(directory: Path, program: Path) -> Iterator[Path]:
    """Yield the code beside a script and below its directory. Another Java archive beside one is mostly a copy."""
    for path in itertools.islice(directory.rglob("*"), _MAX_EXAMINED):
        if _is_code(path) and path.suffix != ".jar" and path != program:
            yield path


def _neighbour(script: Path) -> Path | None:
    """Return a file in the script's language, beside it or one level below, that has no shebang of its own."""
    if script.suffix not in CODE_SUFFIXES or script.suffix == ".jar":
        return None
    patterns = (f"*{script.suffix}", f"[!.]*/*{script.suffix}")
    candidates = itertools.chain.from_iterable(script.parent.glob(pattern) for pattern in patterns)
    return next((path for path in candidates if path != script and not _is_script(path)), None)
