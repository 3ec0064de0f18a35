"""The guard of one start of EdgeCore: it protects the Pods until EdgeCore has loaded them, and then ends.

`guard_unit.py` has systemd run it before every start. Beside an EdgeCore that already runs, it only tries the mounts.
"""

import contextlib
import os
import time
from collections.abc import Callable
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from beehive.files import read_bytes
from modules.upgrader.earlier.names import HELD_VOLUMES
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.services import guard_unit
from modules.upgrader.pods import sync_loop, volumes
from modules.upgrader.pods.witness import Witness
from modules.upgrader.presets import EDGECORE, preset_of
from modules.upgrader.redaction import describe_error

_REPORT = guard_unit.STATE / "report.json"
_POLL = 0.5
_SETTLE = 2.0
"""Seconds for the kubelet's volume manager, which reads the loaded Pods ten times a second."""
_MAX_HOLD = 900.0
"""The mounts keep a deleted Pod from ending, so they go after this time even if EdgeCore never lists its Pods."""


class Report(Struct, frozen=True):
    """What the latest guard has found."""

    problem: str = ""
    """Why an emptyDir is not protected, or empty if all are."""
    has_log: bool = True
    """False if the guard could not read EdgeCore's log, and so has waited for a fixed time."""


def read_report() -> Report | None:
    """Return the report of the latest guard, or None if there is none."""
    with contextlib.suppress(OSError, msgspec.MsgspecError):
        return msgspec.json.decode(read_bytes(_REPORT), type=Report)
    return None


def forget_report() -> None:
    """Delete the report, so that it is not taken for that of the next guard. Raises OSError."""
    _REPORT.unlink(missing_ok=True)


def is_needed(host: Host) -> bool:
    """Return whether the target is an EdgeCore that may have Pods. Its kubelet makes their directory at its start."""
    target = host.config.target
    if preset_of(target) != EDGECORE or not target.pod_probe or host.layout.is_simulated:
        return False
    return os.path.isdir(Witness(host).directory)  # noqa: PTH112 - never raises


def install(host: Host) -> None:
    """Have systemd guard every start, unless it does already. Raises OSError or UnavailableError."""
    if guard_unit.is_installed(host.layout.root, host.service):
        return
    guard_unit.install(host.files, host.layout.root, host.service)
    host.services.reload()
    if HELD_VOLUMES.is_dir():
        host.services.launch(guard_unit.guard_of(host.service))


def guard(host: Host, on_protected: Callable[[], None], longest: float = _MAX_HOLD) -> None:
    """Protect the Pods, call `on_protected`, and remove the protection once it is no longer needed."""
    edgecore = Witness(host)
    try:
        report = _hold(edgecore)
        is_closed = _close_port(edgecore)
        on_protected()
        if is_closed and not sync_loop.wait_for_sync_loop(host):
            keadm_log.warning("%s has no log in the journal, so its Pods were held for a fixed time", host.service.name)
            _write(host, replace(report, has_log=False))
        _reverse(sync_loop.REVERSAL)
        _wait_until_loaded(edgecore, longest)
    finally:
        _reverse("*")


def _hold(edgecore: Witness) -> Report:
    try:
        report = Report(volumes.hold(edgecore.directory) or "")
    except OSError as error:
        report = Report(describe_error(error))
    if report.problem:
        keadm_log.warning("an emptyDir cannot be protected: %s", report.problem)
    _write(edgecore.node, report)
    return report


def _write(host: Host, report: Report) -> None:
    with contextlib.suppress(OSError):  # A job takes a missing report for a failure.
        host.files.replace(_REPORT, msgspec.json.encode(report))


def _close_port(edgecore: Witness) -> bool:
    """Keep an EdgeCore that has yet to start from loading its Pods. Return whether that has worked."""
    host = edgecore.node
    if not host.has_systemd or not any(edgecore.directory.glob("*")) or host.status().pid:
        return False
    port = urlsplit(edgecore.kubelet_url() or "").port
    try:
        problem = sync_loop.close_port(port) if port else "its readOnlyPort is off"
    except OSError as error:
        problem = describe_error(error)
    if problem:
        keadm_log.warning("the containers cannot be protected while EdgeCore starts: %s", problem)
    return problem is None


def _wait_until_loaded(edgecore: Witness, longest: float) -> None:
    """Wait until one run of EdgeCore has had its Pods for a moment, or for `longest` seconds since its last start."""
    run = None
    deadline = loaded_at = 0.0
    while True:
        now = time.monotonic()
        if (status := edgecore.node.status()).run != run:
            run = status.run
            deadline = now + longest
            loaded_at = 0.0
        if not status.pid:
            loaded_at = 0.0
        elif not loaded_at and volumes.are_loaded(edgecore):
            loaded_at = time.monotonic()
        if now > deadline or (loaded_at and now > loaded_at + _SETTLE):
            return
        time.sleep(_POLL)


def _reverse(name: str) -> None:
    for problem in guard_unit.reverse(name):
        keadm_log.error("the protection of the Pods cannot be removed: %s", problem)
