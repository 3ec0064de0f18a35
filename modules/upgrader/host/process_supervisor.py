"""Supervises one service on a host without systemd: waits for the child process and records how it exited.

Run it as a script: `python -I -S process_supervisor.py SPEC`. It uses only the standard library, so it starts quickly
and survives the replacement of the installation. SPEC is a JSON file with `argv`, `log`, `state` (a file that the
supervisor keeps up to date), `restarts` (the maximum number of restarts) and `no_restart` (exit codes that prevent a
restart). The command returns once the child is running, or prints the error to stderr.
"""

import json
import os
import signal
import sys
import time
from types import FrameType
from typing import Any

_RETRY_DELAY = 0.2
_stopping = False


def start_ticks(pid: int) -> int:
    """Return a process's start time in ticks since boot, or 0 if it is gone. This guards against PID reuse."""
    try:
        # The built-in open avoids the cost of importing pathlib.
        with open(f"/proc/{pid}/stat", encoding="utf-8", errors="replace") as file:  # noqa: PTH123
            fields = file.read().rpartition(")")[2].split()
    except OSError:
        return 0
    # After the command's name, field 0 is the state (Z and X mean dead), and field 19 is the start time.
    return 0 if fields[0] in "ZX" else int(fields[19])


def main() -> int:
    with open(sys.argv[1], encoding="utf-8") as file:  # noqa: PTH123
        spec = json.load(file)
    reader, writer = os.pipe()
    is_parent = os.fork() != 0
    if is_parent:  # It waits until the supervisor closes the pipe, which is empty if the service has started.
        os.close(writer)
        with os.fdopen(reader) as result:
            problem = result.read()
        print(problem, file=sys.stderr, end="")  # noqa: T201 - stderr is how the caller learns of the error
        return 1 if problem else 0
    os.close(reader)
    os.setsid()
    signal.signal(signal.SIGTERM, _stop)
    null = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1, 2):
        os.dup2(null, descriptor)
    _supervise(spec, writer)
    os._exit(0)


def _stop(_number: int, _frame: FrameType | None) -> None:
    global _stopping  # noqa: PLW0603 - set by the signal handler
    _stopping = True


def _supervise(spec: dict[str, Any], writer: int) -> None:
    """Start the service, and restart it as the spec allows. `writer` is closed once the first start has succeeded."""
    restarts = 0
    while True:
        state = {"keeper": os.getpid(), "keeper_ticks": start_ticks(os.getpid()), "restarts": restarts}
        began = time.monotonic()
        try:
            log = os.open(spec["log"], os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
            state["offset"] = os.lseek(log, 0, os.SEEK_END)
            pid = _spawn(spec["argv"], log)
            os.close(log)
            _save(spec["state"], {**state, "pid": pid, "ticks": start_ticks(pid), "boot": _boot()})
        except OSError as error:
            reason = f"{spec['argv'][0]} cannot be started: {error.strerror}"
            if restarts:  # Nobody waits for a restart, and `writer` is closed.
                with open(spec["log"], "a", encoding="utf-8") as file:  # noqa: PTH123
                    print(reason, file=file)
            else:
                os.write(writer, reason.encode())
            return
        if not restarts:
            os.close(writer)
        _, status = os.waitpid(pid, 0)
        code = os.waitstatus_to_exitcode(status)
        lasted = time.monotonic() - began
        again = not (_stopping or code in spec["no_restart"] or restarts >= spec["restarts"])
        ended = {"exit_code": code if code >= 0 else None, "signal": max(-code, 0), "lasted": lasted, "again": again}
        _save(spec["state"], {**state, **ended, "boot": _boot()})
        if not again:
            return
        time.sleep(_RETRY_DELAY)
        if _stopping:
            return
        restarts += 1


def _spawn(argv: list[str], log: int) -> int:
    files = [
        (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0),  # stdin
        (os.POSIX_SPAWN_DUP2, log, 1),  # stdout
        (os.POSIX_SPAWN_DUP2, log, 2),  # stderr
    ]
    unblocked = (signal.SIGTERM, signal.SIGINT, signal.SIGPIPE, signal.SIGHUP)
    return os.posix_spawn(argv[0], argv, os.environ, file_actions=files, setpgroup=0, setsigdef=unblocked)


def _boot() -> str:
    with open("/proc/sys/kernel/random/boot_id", encoding="ascii") as file:  # noqa: PTH123
        return file.read().strip()


def _save(path: str, state: dict[str, Any]) -> None:
    temporary = f"{path}.{os.getpid()}.new"
    with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:  # noqa: PTH123
        json.dump(state, file)
        file.flush()
        os.fsync(file.fileno())
    os.replace(temporary, path)  # noqa: PTH105


if __name__ == "__main__":
    sys.exit(main())
