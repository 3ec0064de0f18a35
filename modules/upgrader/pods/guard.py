"""The guard of one start of EdgeCore: it protects the Pods until EdgeCore has loaded them, and then ends.

`guard_unit.py` has systemd run it before every start. Beside an EdgeCore that already runs, it only tries the mounts.
"""

import contextlib
import os
import time
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from beehive.errors import BeehiveError
from beehive.files import read_bytes, read_text
from modules.upgrader.earlier.names import HELD_VOLUMES
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.services import guard_unit
from modules.upgrader.host.services.service import Status
from modules.upgrader.pods import desired, firewall, sync_loop, volumes
from modules.upgrader.pods.witness import Witness
from modules.upgrader.presets import EDGECORE, preset_of
from modules.upgrader.redaction import describe_error

_REPORT = guard_unit.STATE / "report.json"
_POLL = 0.5
_QUICK_POLL = 0.1
_SECONDS_TO_LOAD = 20
"""CloudCore's port is opened this long after the kubelet's at the latest, so that the Node stays Ready."""
MAX_CLOSED = sync_loop.MAX_SECONDS + _SECONDS_TO_LOAD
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


def guard(
    host: Host, on_protected: Callable[[], None], longest: float = _MAX_HOLD, *, is_prepared: bool = False
) -> None:
    """Protect the Pods, call `on_protected`, and remove the protection once it is no longer needed.

    `is_prepared` says that the script of `start` has closed the ports already.
    """
    edgecore = Witness(host)
    try:
        report = _hold(edgecore)
        if not is_prepared and host.has_systemd and not host.status().pid:
            _close_ports(edgecore)
        on_protected()
        if guard_unit.pending_reversals(firewall.ALL) and not _open_ports(edgecore):
            keadm_log.warning("%s has no log in the journal, so its Pods were held for a fixed time", host.service.name)
            _write(host, replace(report, has_log=False))
        _wait_until_loaded(edgecore, longest)
    finally:
        _reverse("*")


def start(host: Host, start_service: Callable[[], None]) -> None:
    """Start or restart EdgeCore under systemd, so that its downtime does not include the time that the guard loads."""
    edgecore = Witness(host)
    unit = guard_unit.guard_of(host.service)
    is_running = bool(host.status().pid)
    port = _port(edgecore)
    if is_running:
        with contextlib.suppress(BeehiveError):
            host.services.start(unit)
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError, BeehiveError):  # The guard then does everything itself.
            if port and any(edgecore.directory.glob("*")):
                _align_node(host)
                stack.callback(_resume_guard, host)
                stack.enter_context(guard_unit.prepared(_script(edgecore, port)))
                if is_running:  # Its mounts stay, because the next start is prepared.
                    host.services.stop(unit)
        if not is_running:  # Recovery starts a service without the units that it wants.
            with contextlib.suppress(BeehiveError):
                host.services.start(unit)
        start_service()
        if port and guard_unit.pending_reversals(firewall.KUBELET):
            status = host.status()
            _spare_others(host, status)
            if sync_loop.wait_for_proof(status, port, guard_unit.HEAD_START):
                _reverse(firewall.KUBELET)


def _resume_guard(host: Host) -> None:
    """Have the guard remove its mounts in time, if the start that was prepared has not happened."""
    unit = guard_unit.guard_of(host.service)
    with contextlib.suppress(BeehiveError):
        if guard_unit.pending_reversals() and not host.services.status(unit).active:
            host.services.launch(unit)


def _script(edgecore: Witness, port: int) -> str:
    """Return the script that does the guard's first steps. The last start may have left rules for other ports."""
    steps = (
        guard_unit.reversing(firewall.ALL),
        volumes.hold_script(edgecore.directory),
        firewall.close_kubelet(port),
        firewall.close_cloud(edgecore.node.layout),
    )
    return " && ".join(filter(None, steps))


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


def _port(edgecore: Witness) -> int | None:
    return urlsplit(edgecore.kubelet_url() or "").port


def _align_node(host: Host) -> None:
    if host.layout.database:
        desired.align_node_copies(host.layout.database)


def _close_ports(edgecore: Witness) -> None:
    """Keep an EdgeCore that has yet to start from loading its Pods, and from hearing the cloud before that."""
    if not any(edgecore.directory.glob("*")):
        return
    _align_node(edgecore.node)
    port = _port(edgecore)
    problem = guard_unit.run_script("-c", firewall.close_kubelet(port)) if port else "its readOnlyPort is off"
    if problem:
        _reverse(firewall.KUBELET)
    if problem := problem or guard_unit.run_script("-c", firewall.close_cloud(edgecore.node.layout)):
        keadm_log.warning("the containers cannot be protected while EdgeCore starts: %s", problem)


def _open_ports(edgecore: Witness) -> bool:
    """Let EdgeCore load its Pods once it is ready, and then let it connect. Return False if it has no log."""
    host = edgecore.node
    began = time.monotonic()
    while not (status := host.status()).pid and (waited := time.monotonic() - began) < sync_loop.MAX_SECONDS:
        time.sleep(min(waited, _POLL))
    began = time.monotonic()
    _spare_others(host, status)
    has_log = True
    if guard_unit.pending_reversals(firewall.KUBELET) and not sync_loop.wait_for_proof(status, _port(edgecore) or 0):
        has_log = sync_loop.wait_for_sync_loop(host, status.pid, began)
    _reverse(firewall.KUBELET)
    deadline = time.monotonic() + _SECONDS_TO_LOAD
    while status.pid and time.monotonic() < deadline and not _has_read_pods(edgecore):
        time.sleep(_QUICK_POLL)
        status = host.status()
    _reverse(firewall.ALL)
    return has_log


def _spare_others(host: Host, status: Status) -> None:
    """Close CloudCore's port to EdgeCore alone, where the kernel can tell its sockets by their cgroup."""
    with contextlib.suppress(OSError):
        lines = read_text(Path(f"/proc/{status.pid}/cgroup")).splitlines()
        own = (line for line in lines if line.startswith("0::") and line.endswith(f"/{host.service.name}.service"))
        cgroup = next(own, "").removeprefix("0::")
        script = firewall.close_cloud(host.layout, cgroup) if cgroup else ""
        if script and guard_unit.pending_reversals(firewall.CLOUD_FOR_ALL) and not guard_unit.run_script("-c", script):
            _reverse(firewall.CLOUD_FOR_ALL)


def _has_read_pods(edgecore: Witness) -> bool:
    """The kubelet reads the whole stored list in one step, so one of its Pods shows that."""
    assigned = edgecore.desired().assigned
    stored = {pod.metadata.uid for pod in assigned or () if not (pod.is_held or pod.is_mirror)}
    return (assigned is not None and not stored) or bool(stored & (edgecore.loaded() or set()))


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
