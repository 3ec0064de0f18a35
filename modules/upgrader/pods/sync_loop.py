"""Finds out when a starting EdgeCore can be given its Pods without killing their containers.

EdgeCore queues its Pods for its kubelet as soon as the kubelet's port answers, which also allows housekeeping.
That is first due 2 s after the sync loop has begun. If the loop sleeps until then, housekeeping may come before the
queue is read, and kills every container as unknown. The loop logs a line before each sleep, and doubles that sleep.
"""

import contextlib
import re
import socket
import time
from collections.abc import Sequence
from pathlib import Path

from beehive.errors import UnavailableError
from modules.upgrader.host.host import Host
from modules.upgrader.host.services import systemd
from modules.upgrader.host.services.service import Status
from modules.upgrader.pods.firewall import OWN_ADDRESS

MAX_SECONDS = 90
_SECONDS_WITHOUT_LOG = 10
_INFO_LINE = re.compile(r"I\d{4} ")
_TIME = re.compile(r"[IWE]\d{4} \d\d:(\d\d):(\d\d\.\d+)")
_LOOP_BEGINS = "Starting kubelet main sync loop"
_LOOP_SLEEPS = "Skipping pod synchronization"
_RUNTIME_CHECKED = "Starting Kubelet Plugin Manager"
_CONTAINERS_LISTED = re.compile(rb"\nkubelet_pleg_last_seen_seconds [1-9]")
_FIRST_SLEEP = 0.1
_LONGEST_SLEEP = 5.0
_EARLY = 1.0
"""Until the loop is so old, even a further sleep that the log does not show yet ends before housekeeping is due."""
_SECONDS_TO_BEGIN = 3.0
"""For how long after the kubelet has begun to listen its log is read at short intervals."""
_LOG_DELAY = 1.0
_LOG_LINES = 4000
"""EdgeCore logs twenty lines a second while its port is closed."""
_QUICK_POLL = 0.01
_POLL = 0.5


def wait_for_proof(status: Status, port: int, seconds: float = _SECONDS_WITHOUT_LOG) -> bool:
    """Return True as soon as this run's kubelet is proved ready, and False once it is too late for that.

    The loop sleeps until the runtime has been checked, which the log shows, and its containers have been listed.
    `journalctl --follow` would not do, because journald wakes its readers only four times a second.
    """
    deadline = time.monotonic() + seconds
    is_listening = False
    while status.pid and Path(f"/proc/{status.pid}").exists() and time.monotonic() < deadline:
        pause = _QUICK_POLL
        if not is_listening and _ask(port, b"") is not None:
            is_listening = True
            deadline = min(deadline, time.monotonic() + _SECONDS_TO_BEGIN)
        log = _read_log(status) if is_listening else []
        if lines := _lines_of_loop(log):
            if not _is_early(lines):
                return False
            pause = max(pause, _sleep_after(lines) - _age(lines[-1]))
            if any(_RUNTIME_CHECKED in line for line in log) and _has_listed_containers(lines, port):
                time.sleep(max(0.0, _sleep_after(lines) - _age(lines[-1])))
                return _is_early(lines)
        time.sleep(min(pause, _FIRST_SLEEP / 2))
    return False


def _read_log(status: Status) -> list[str]:
    with contextlib.suppress(UnavailableError):
        return systemd.log_so_far(status.run, _LOG_LINES)
    return []


def _lines_of_loop(log: Sequence[str]) -> list[str]:
    return [line for line in log if _LOOP_BEGINS in line or _LOOP_SLEEPS in line]


def _sleep_after(lines: Sequence[str]) -> float:
    sleeps = sum(_LOOP_SLEEPS in line for line in lines)
    return min(_FIRST_SLEEP * 2.0 ** (sleeps - 1), _LONGEST_SLEEP) if sleeps else 0.0


def _age(line: str) -> float:
    """Go by EdgeCore's own time, since the journal's may be late. Time zones differ by whole quarters of an hour."""
    found = _TIME.match(line)
    return (time.time() - 60 * int(found[1]) - float(found[2])) % 900 if found else float("inf")


def _is_early(lines: Sequence[str]) -> bool:
    return _LOOP_BEGINS in lines[0] and _age(lines[0]) < _EARLY


def _has_listed_containers(lines: Sequence[str], port: int) -> bool:
    """The line before a sleep names all that is missing."""
    if _LOOP_SLEEPS in lines[-1] and "PLEG" not in lines[-1]:
        return True
    return bool(_CONTAINERS_LISTED.search(_ask(port, b"GET /metrics HTTP/1.0\r\n\r\n") or b""))


def _ask(port: int, request: bytes) -> bytes | None:
    """Return the answer of the kubelet behind the closed port, or None if it gives none."""
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), _EARLY, (OWN_ADDRESS, 0)) as link:
        link.sendall(request)
        return b"".join(iter(lambda: link.recv(65536), b"")) if request else b""
    return None


def wait_for_sync_loop(edgecore: Host, pid: int, began: float) -> bool:
    """Wait until the next line has failed to appear, or EdgeCore has exited. Return False if it has no log."""
    deadline = awake_at = began + MAX_SECONDS
    has_log = False
    seen: list[str] = []
    while pid and edgecore.status().pid == pid and (now := time.monotonic()) < deadline:
        log = edgecore.log_tail(edgecore.service, _LOG_LINES)
        has_log = has_log or any(map(_INFO_LINE.match, log))
        if not has_log and now >= began + _SECONDS_WITHOUT_LOG:
            return False
        if (lines := _lines_of_loop(log)) != seen:
            seen = lines
            awake_at = time.monotonic() + _sleep_after(lines) + _LOG_DELAY
        elif now > awake_at:
            break
        time.sleep(_POLL)
    return True
