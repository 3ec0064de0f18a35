"""Keeps a starting EdgeCore from killing the containers of its Pods.

EdgeCore queues its Pods for its kubelet as soon as the kubelet's port answers, which also allows housekeeping.
On a slow host, housekeeping is due before the sync loop has read that queue, and it kills every container as unknown.
So a firewall rule keeps the port from answering until the sync loop runs.
"""

import contextlib
import os
import time
from collections.abc import Iterator
from urllib.parse import urlsplit

from modules.upgrader.host.execution.root_shell import RootShell
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT
from modules.upgrader.pods.witness import Witness
from modules.upgrader.redaction import describe_error, one_line

_MAX_SECONDS = 90
_COMMAND_TIMEOUT = 60.0
_CLOSE_PORT = """
rule="OUTPUT -o lo -p tcp --syn --dport $1 -m comment --comment beehive-edgecore-start -j DROP"
exec 3<"$2"
trap '' TERM
iptables -w 10 -I $rule || exit
ip6tables -w 10 -I $rule
(
    timeout "$3" cat <&3
    for table in iptables ip6tables; do while $table -w -D $rule; do :; done; done
) >/dev/null 2>&1 &
"""
"""Its arguments are the port, a pipe and a time limit. The rule goes when the pipe ends, as it does if keadm dies."""
_LOOP_BEGINS = "Starting kubelet main sync loop"
_LOOP_SLEEPS = "Skipping pod synchronization"
_FIRST_SLEEP = 0.1
_LONGEST_SLEEP = 5.0
_LOG_DELAY = 1.0
_LOG_LINES = 2000
_POLL = 0.5


@contextlib.contextmanager
def guarded_start(witness: Witness) -> Iterator[None]:
    """Keep the EdgeCore that the block starts from loading its Pods until its sync loop runs."""
    reader, writer = os.pipe()
    try:
        problem = _close_port(witness, f"/proc/{os.getpid()}/fd/{reader}")
        if problem:
            keadm_log.warning("the containers cannot be protected while EdgeCore starts: %s", problem)
        yield
        if not problem:
            wait_for_sync_loop(witness.node)
    finally:
        os.close(writer)
        os.close(reader)


def _close_port(witness: Witness, pipe: str) -> str | None:
    """Add the rule, and return the cause if that fails."""
    url = witness.kubelet_url()
    if url is None:
        return "its readOnlyPort is off"
    command = ("/bin/sh", "-c", _CLOSE_PORT, "sh", str(urlsplit(url).port), pipe, str(_MAX_SECONDS))
    try:
        finished = RootShell(witness.node, "edgecore-start").run(command, COMMAND_ENVIRONMENT, _COMMAND_TIMEOUT)
    except OSError as error:
        return describe_error(error)
    return None if finished.code == 0 else one_line(finished.text) or "iptables has failed"


def wait_for_sync_loop(edgecore: Host) -> None:
    """Wait until the sync loop runs, or EdgeCore has exited.

    The loop logs a line before each sleep, and doubles that sleep. So it runs once the next line has failed to appear.
    """
    pid = edgecore.status().pid
    deadline = awake_at = time.monotonic() + _MAX_SECONDS
    seen: list[str] = []
    while pid and edgecore.status().pid == pid and (now := time.monotonic()) < deadline:
        log = edgecore.log_tail(edgecore.service, _LOG_LINES)
        lines = [line for line in log if _LOOP_BEGINS in line or _LOOP_SLEEPS in line]
        if lines != seen:
            seen = lines
            sleeps = sum(_LOOP_SLEEPS in line for line in lines)
            awake_at = time.monotonic() + min(_FIRST_SLEEP * 2 ** (sleeps - 1), _LONGEST_SLEEP) + _LOG_DELAY
        elif now > awake_at:
            return
        time.sleep(_POLL)
