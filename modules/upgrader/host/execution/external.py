"""Runs a command from the host's settings, such as a hook or a probe: as root, without a shell, within a timeout."""

import contextlib
import os
import re
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from typing import IO, NamedTuple

from modules.clients.linux import syscalls
from modules.clients.linux.kill import signal_name
from modules.upgrader.host.layout import KEADM, Layout
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT
from modules.upgrader.redaction import arguments_of, without_values

MAX_OUTPUT = 1024 * 1024
_TAIL = 16 * 1024
_POLL = 0.1


class Finished(NamedTuple):
    """The result of a command, which may contain secrets."""

    code: int | None
    """The exit code, the negative number of the signal that killed the command, or None if it timed out."""
    text: str
    """The last `MAX_OUTPUT` bytes of its standard output and error."""


class Ended(NamedTuple):
    """How a command ended."""

    code: int | None
    """The exit code, or None if the command timed out."""
    failure: str
    """How it failed, to follow its name, or an empty string if it succeeded."""
    output: list[str]
    """The last lines of its standard output and error, without its arguments."""


def run_external(argv: Sequence[str], timeout: float) -> Ended:
    """Run the command inside the caller's sandbox, even on a full disk. Raises OSError if it cannot be started."""
    with os.fdopen(syscalls.memory_file("output"), "w+b") as output:
        return describe_end(run_child(argv, COMMAND_ENVIRONMENT, timeout, output), argv, timeout)


def run_child(
    argv: Sequence[str],
    environment: Mapping[str, str],
    timeout: float,
    output: IO[bytes],
    *,
    umask: int = -1,
    meanwhile: Callable[[], None] = lambda: None,
) -> Finished:
    """Run the command to its end, or kill its process group at the timeout. Raises OSError if it cannot be started."""
    child = subprocess.Popen(
        argv,
        stdin=subprocess.DEVNULL,
        stdout=output,
        stderr=subprocess.STDOUT,
        cwd="/",
        env=environment,
        umask=umask,
        process_group=0,
    )
    code = None
    deadline = time.monotonic() + timeout
    try:
        while code is None and (left := deadline - time.monotonic()) > 0:
            meanwhile()
            with contextlib.suppress(subprocess.TimeoutExpired):
                code = child.wait(min(left, _POLL))
    finally:
        if code is None:
            os.killpg(child.pid, signal.SIGKILL)
            child.wait()
    size = output.seek(0, os.SEEK_END)
    output.seek(max(0, size - MAX_OUTPUT))
    return Finished(code, output.read(MAX_OUTPUT).decode("utf-8", "replace"))


def describe_end(finished: Finished, argv: Sequence[str], timeout: float) -> Ended:
    """Return what may be reported of a command's result."""
    code = finished.code
    output = without_values(finished.text[-_TAIL:], arguments_of(argv)).splitlines()[-20:]
    if code is None:
        return Ended(None, f"timed out after {timeout:g} s", output)
    if code < 0:
        return Ended(code, f"was killed by {signal_name(-code)}", output)
    if code > 0:
        return Ended(code, f"exited with code {code}", output)
    return Ended(code, "", output)


def placeholders(layout: Layout, version: str, image: str) -> dict[str, str]:
    """Return the values of the placeholders that a command may contain."""
    return {
        "version": version,
        "image": image,
        "keadm": str(layout.upgrade(version) / KEADM),
        "program": str(layout.artefact(version)),
        "executable": str(layout.executable),
        "config": str(layout.config or ""),
        "root": str(layout.root),
    }


def fill_placeholders(argument: str, values: Mapping[str, str]) -> str:
    """Substitute placeholders in a single pass, so that values from a job are never treated as templates."""
    return re.sub(r"\{(\w+)\}", lambda match: values.get(match[1], match[0]), argument)
