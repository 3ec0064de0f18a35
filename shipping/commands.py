"""Runs the build's commands, and lets concurrent builds take turns."""

import fcntl
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path


def run(
    command: Sequence[str | Path], environment: Mapping[str, str] | None = None, directory: Path | None = None
) -> str:
    """Run a command and return its output. Raises SystemExit with the error output if it fails."""
    done = subprocess.run(
        command, env=environment, cwd=directory, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )
    if done.returncode:
        sys.exit(f"{' '.join(map(str, command))} failed with code {done.returncode}:\n{done.stderr or done.stdout}")
    text: str = done.stdout
    return text


@contextmanager
def locked(directory: Path, what: str) -> Iterator[None]:
    """Hold an exclusive file lock in this directory, which is created if necessary."""
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / f".{what}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
