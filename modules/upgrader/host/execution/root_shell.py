"""Runs a command as a root shell on this host would, outside the sandboxes of the agent and of keadm.

A process cannot leave its sandbox, and the host's units may be those of an earlier release. So systemd starts each
command in a transient unit, which lasts as long as anything that the command has left running.
"""

import contextlib
import errno
import fcntl
import os
import pwd
import re
import select
import shlex
import shutil
import tempfile
import time
import uuid
from collections.abc import Callable, Container, Mapping, Sequence
from pathlib import Path
from typing import Protocol

from beehive.errors import UnavailableError
from beehive.files import read_bytes
from modules.clients.linux import syscalls
from modules.upgrader.config import Config
from modules.upgrader.host.execution.external import MAX_OUTPUT, Finished, run_child
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.services import systemd
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT, Service, ServiceManager

_ENVIRONMENT_FILES = ("/etc/environment", "/etc/locale.conf", "/etc/default/locale")
_POLL = 0.05
_STATUS_INTERVAL = 2.0
_MARGIN = 5.0
"""Seconds after its timeout at which systemd ends a command whose caller has died."""
_SHUTDOWN_WAIT = 120.0
_SIGNALLED = range(129, 193)
"""A shell reports the signal N as the exit code 128 + N."""
_PROPERTIES = (
    # The unit is "activating" while the command runs, and then "active" while any of its processes remains.
    "Type=forking",
    "GuessMainPID=no",
    "User=root",
    "UMask=0022",
    "IgnoreSIGPIPE=no",
    "KeyringMode=shared",
    "TasksMax=infinity",
    "TimeoutStopSec=10",
)
_SCRIPT = """\
exec 3>{code} 4<{output} 5<{presence} 2>/dev/null
trap : HUP INT TERM
(trap '' HUP INT; read -r nothing <&5; exec /bin/cat <&4 >/dev/null) &
[ -z {marker} ] || /bin/mkdir -p {marker}
(export {variables}; exec {command}) >{output} 2>&1 3>&- 4<&- 5<&-
code=$?
[ -z {marker} ] || /bin/rmdir {marker}
echo $code >&3
"""
"""The unit's process. systemd never sees the arguments, so it neither expands nor logs them. Nor does it see the
shell's messages, in which bash quotes a command that was killed.

The paths are the caller's descriptors in /proc. Once the caller has closed `presence` or has died, `cat` discards the
output, so that a process which goes on writing neither gets SIGPIPE nor fills a disk.
"""


def login_environment(layout: Layout) -> dict[str, str]:
    """Return the variables that root has after a login, before a shell reads its profile."""
    environment = COMMAND_ENVIRONMENT | {"USER": "root", "LOGNAME": "root"}
    with contextlib.suppress(KeyError):
        account = pwd.getpwuid(0)
        environment |= {"HOME": account.pw_dir, "SHELL": account.pw_shell}
    for place in _ENVIRONMENT_FILES:
        with contextlib.suppress(OSError):
            for line in os.fsdecode(read_bytes(layout.below(place))).splitlines():
                name, equals, value = line.strip().removeprefix("export ").partition("=")
                if equals and is_variable(name):
                    environment[name] = _without_quotes(value)
    directories = f"{COMMAND_ENVIRONMENT['PATH']}:{environment['PATH']}".split(":")
    absolute_directories = dict.fromkeys(directory for directory in directories if directory.startswith("/"))
    return environment | {"PATH": ":".join(absolute_directories)}


def _without_quotes(value: str) -> str:
    return re.sub(r"""^(?P<quote>["'])(?P<text>.*)(?P=quote)$""", r"\g<text>", value)


def is_variable(name: str) -> bool:
    """Return whether a shell accepts this name for a variable."""
    return name.isascii() and name.isidentifier()


class HostParts(Protocol):
    """The parts of a `Host`, for the code that `Host` itself calls."""

    config: Config
    layout: Layout
    services: ServiceManager


class RootShell:
    """The runner of the commands that have one purpose, such as `hook`, after which their units are named."""

    def __init__(self, host: HostParts, purpose: str, marker: Path | None = None) -> None:
        """`marker` is a directory that exists while a command runs in its unit, even if the caller has died."""
        self._host = host
        self._purpose = purpose
        self._marker = marker
        is_real = host.layout.root == Path("/")
        self.has_units = host.config.service_manager == "systemd" and is_real and systemd.is_booted()

    def run(
        self,
        argv: Sequence[str],
        environment: Mapping[str, str],
        timeout: float,
        *,
        good_codes: Container[int | None] = (0,),
        meanwhile: Callable[[], None] = lambda: None,
    ) -> Finished:
        """Run the command with exactly this environment. Raises OSError if it cannot be started.

        What it leaves running in its unit is killed, unless it ends with one of `good_codes`.
        """
        if not self.has_units:
            with tempfile.TemporaryFile() as output:
                return run_child(argv, environment, timeout, output, umask=0o022, meanwhile=meanwhile)
        unit = Service(f"beehive-{self._purpose}-{uuid.uuid4().hex[:12]}")
        try:
            finished = self._run_in(unit, argv, environment, timeout, meanwhile)
        except UnavailableError as error:
            self._end_failed(unit)
            raise OSError(errno.EIO, error.reason) from error
        if finished.code not in good_codes:
            self._end_failed(unit)
        # A shell exits with 126 for a command that is not executable, and with 127 for one that is missing.
        if finished.code in (126, 127) and not shutil.which(argv[0], path=environment["PATH"]):
            number = errno.EACCES if finished.code == 126 else errno.ENOENT
            raise OSError(number, os.strerror(number), argv[0])
        return finished

    def unfinished(self) -> list[Service]:
        """Return the units of the commands that are still running. Raises UnavailableError."""
        return systemd.activating_units(f"beehive-{self._purpose}*") if self.has_units else []

    def interrupt(self) -> None:
        """Kill the commands that have outlived their caller. Raises OSError."""
        try:
            for unit in self.unfinished():
                systemd.kill_unit(unit)
        except UnavailableError as error:
            raise OSError(errno.EIO, error.reason) from error

    def _end_failed(self, unit: Service) -> None:
        """Kill what a failed command has left running. During a shutdown, wait to be ended instead of reporting it."""
        systemd.kill_unit(unit)
        if self._host.services.is_shutting_down():  # That is no failure: the next boot repeats the command.
            time.sleep(_SHUTDOWN_WAIT)

    def _run_in(
        self,
        unit: Service,
        argv: Sequence[str],
        environment: Mapping[str, str],
        timeout: float,
        meanwhile: Callable[[], None],
    ) -> Finished:
        """Start `_SCRIPT` in the transient unit, and wait for the command's result.

        The unit is no child of this process and inherits nothing, so it opens our descriptors through /proc. `script`
        holds its text, `code` receives the exit code, and the output pipe carries what the command prints. Nothing is
        written to the presence pipe: its end tells the script that this process no longer reads the output.
        """
        with contextlib.ExitStack() as opened:
            script = syscalls.memory_file("script")
            code = syscalls.memory_file("code")
            output_reader, output_writer = os.pipe()
            presence_reader, presence_writer = os.pipe()
            for descriptor in (script, code, output_reader, output_writer, presence_reader, presence_writer):
                opened.callback(os.close, descriptor)
            text = _SCRIPT.format(
                code=_path_of(code),
                output=_path_of(output_reader),
                presence=_path_of(presence_reader),
                variables=shlex.join(f"{name}={value}" for name, value in environment.items()),
                marker=shlex.quote(str(self._marker or "")),
                command=shlex.join(argv),
            )
            os.write(script, os.fsencode(text))
            unit_properties = (
                f"Description=Beehive runs a command ({self._purpose})",
                f"TimeoutStartSec={timeout + _MARGIN:.0f}",
            )
            systemd.launch_transient(
                unit, (*_PROPERTIES, *unit_properties), ("/usr/bin/env", "-i", "/bin/sh", _path_of(script))
            )
            return self._follow(unit, code, output_reader, timeout, meanwhile)

    def _follow(self, unit: Service, code: int, output: int, timeout: float, meanwhile: Callable[[], None]) -> Finished:
        """Collect the output until the script has written the exit code, its unit has ended, or the time is up."""
        printed = bytearray()
        is_gone = False
        began = status_checked_at = time.monotonic()
        while True:
            # The exit code is read first, so that the read below gets the last of the output.
            exit_code_text = os.pread(code, 16, 0)
            readable, _, _ = select.select([output], [], [], 0 if exit_code_text else _POLL)
            if readable:
                printed += os.read(output, fcntl.fcntl(output, fcntl.F_GETPIPE_SZ))
                del printed[:-MAX_OUTPUT]
            if exit_code_text or is_gone or time.monotonic() > began + timeout:
                break
            meanwhile()
            if time.monotonic() > status_checked_at + _STATUS_INTERVAL:
                with contextlib.suppress(UnavailableError):  # The command may be upgrading systemd.
                    status = systemd.status_of(unit)  # At boot, the host's manager calls every service stopped.
                    is_gone = not (status.active or status.starting)
                status_checked_at = time.monotonic()
        text = printed.decode("utf-8", "replace")
        if exit_code_text:
            return Finished(_as_subprocess_code(int(exit_code_text)), text)
        if is_gone:
            raise UnavailableError(f"its unit was killed or did not start; see journalctl -u {unit.name}")
        return Finished(None, text)


def _as_subprocess_code(shell_code: int) -> int:
    """Convert a shell's exit code into the form of `subprocess`, in which the signal N is -N."""
    return 128 - shell_code if shell_code in _SIGNALLED else shell_code


def _path_of(descriptor: int) -> str:
    return f"/proc/{os.getpid()}/fd/{descriptor}"
