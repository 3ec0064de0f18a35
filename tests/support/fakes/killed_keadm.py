"""Run the real keadm in child processes, and kill each with SIGKILL at a boundary between two phases.

`python -m tests.support.fakes.killed_keadm REQUEST…` kills the first request's keadm at boundary 0, the second's at
boundary 1, and so on. There is a boundary just before and just after each write of keadm's record. For each request it
prints a line of JSON with the exit status of the killed process and that of a second run, which is not killed.
"""

import errno
import json
import os
import signal
import sys

from modules.upgrader.attempt import executor
from modules.upgrader.attempt.executor import Executor
from modules.upgrader.keadm import attempts, main


class KilledTool(Executor):
    """An executor that sends itself SIGKILL at the chosen boundary."""

    boundary = -1
    passed = 0

    def save(self) -> None:
        self._reach()
        super().save()
        self._reach()

    def _reach(self) -> None:
        if KilledTool.passed == KilledTool.boundary:
            os.kill(os.getpid(), signal.SIGKILL)
        KilledTool.passed += 1


def _full(*_: object) -> None:
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def run(request: str, boundary: int, *, full: bool = False) -> int:
    """Run keadm once and return its exit code, negative for a signal. `full` makes its own writes fail with ENOSPC."""
    sys.stdout.flush()
    pid = os.fork()
    if pid == 0:
        KilledTool.boundary = boundary
        if full:
            for where, name in (
                (os, "pwrite"),
                (executor, "save_record"),
                (attempts, "save_record"),
                (attempts, "write_report"),
            ):
                vars(where)[name] = _full
        vars(attempts)["Executor"] = KilledTool
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
        os.dup2(1, 2)
        os._exit(main(["upgrade", "edge", "--force", "--request", request]))
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


if __name__ == "__main__":
    for number, one in enumerate(sys.argv[1:]):
        first = run(one, number)
        second = run(one, -1) if first < 0 else first
        sys.stdout.write(json.dumps({"first": first, "second": second}) + "\n")
