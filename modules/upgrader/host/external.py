"""Runs a command from the host's settings, such as a hook or a probe: as root, without a shell, within a timeout."""

import os
import re
import signal
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from typing import IO, NamedTuple

from modules.upgrader.host import syscalls
from modules.upgrader.host.layout import KEADM, Layout
from modules.upgrader.host.service import COMMAND_ENVIRONMENT, signal_name
from modules.upgrader.redaction import arguments_of, without_values

_TAIL = 16 * 1024


class Ended(NamedTuple):
    """How a command ended."""

    code: int | None
    """The exit code, or None if the command timed out."""
    failure: str
    """How it failed, to follow its name, or an empty string if it succeeded."""
    output: list[str]
    """The last lines of its standard output and error, without its arguments."""


def run_external(
    argv: Sequence[str], environment: Mapping[str, str], timeout: float, *, in_memory: bool = False
) -> Ended:
    """Run the command to its end, or kill its process group at the timeout. Raises OSError if it cannot be started.

    With `in_memory`, its output is kept in memory, which also works on a full disk.
    """
    with os.fdopen(syscalls.memory_file("output"), "w+b") if in_memory else tempfile.TemporaryFile() as output:
        child = subprocess.Popen(
            argv,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            cwd="/",
            env={**COMMAND_ENVIRONMENT, **environment},
            process_group=0,
        )
        try:
            code = child.wait(timeout)
        except subprocess.TimeoutExpired:
            os.killpg(child.pid, signal.SIGKILL)
            child.wait()
            return Ended(None, f"timed out after {timeout:g} s", _tail(output, argv))
        failure = f"was killed by {signal_name(-code)}" if code < 0 else f"exited with code {code}" if code else ""
        return Ended(code, failure, _tail(output, argv))


def _tail(output: IO[bytes], argv: Sequence[str]) -> list[str]:
    size = output.seek(0, os.SEEK_END)
    output.seek(max(0, size - _TAIL))
    return without_values(output.read().decode("utf-8", "replace"), arguments_of(argv)).splitlines()[-20:]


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
    return re.sub(r"\{(\w+)\}", lambda found: values.get(found[1], found[0]), argument)
