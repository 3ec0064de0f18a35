"""Verifies that the service starts, runs the expected version and stays up."""

import time

from beehive.api.version import same
from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.host.host import Host
from modules.upgrader.host.service import Status, ended
from modules.upgrader.redaction import with_last_log_line

_POLL = 0.05
_LINES = 20


def verify(host: Host, version: str) -> None:
    """Wait until the service has run `version` for the soak time without a restart. Raises RejectedError otherwise."""
    first = _until_active(host, version)
    try:
        running = host.running(first)
    except RejectedError:
        _check(host, version, first)  # If the service has exited, report that instead.
        raise
    if not same(running, version):
        raise RejectedError(f"{host.service.name} runs {running}, not {version}")
    end = time.monotonic() + host.config.soak
    while time.monotonic() < end:
        time.sleep(min(_POLL, host.config.soak))
        _check(host, version, first)
    last = host.services.status(host.service)
    if not host.runs_installed(last):
        raise RejectedError(f"{host.service.name} does not run the program at {host.layout.executable}")
    if host.layout.control:  # Query the agent again to detect a hang during the soak.
        host.running(last)


def _until_active(host: Host, version: str) -> Status:
    deadline = time.monotonic() + host.config.start_timeout
    while True:
        status = host.services.status(host.service)
        late = time.monotonic() > deadline
        # With Type=simple, systemd reports a service as active between its fork and its exec.
        if status.active and status.pid and not status.restarts and (late or host.runs_program(status)):
            return status
        ended_by_itself = not status.pid and (status.exit_code is not None or status.signal)
        if not status.active or status.restarts or ended_by_itself:
            raise _exit_error(host, version, status)
        if late:
            raise RejectedError(f"{version} did not start within {host.config.start_timeout:g} s")
        time.sleep(_POLL)


def _check(host: Host, version: str, first: Status) -> None:
    status = host.services.status(host.service)
    if not status.active or status.pid != first.pid or status.restarts != first.restarts:
        raise _exit_error(host, version, status)


def _exit_error(host: Host, version: str, status: Status) -> RejectedError:
    try:
        log = host.services.log_tail(host.service, _LINES)
    except UnavailableError:
        log = []
    what = f"was restarted {status.restarts} times" if status.restarts else ended(status)
    return RejectedError(with_last_log_line(f"{version} {what}", log))
