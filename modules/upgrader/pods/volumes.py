"""Keeps a starting EdgeCore from deleting the volumes of its Pods.

Its kubelet may tear all volumes down before it has loaded the Pods, whose containers then keep deleted directories. A
teardown first deletes the volume's marker, and gives up if it cannot. So the markers are mounted read-only meanwhile.

Each mount is first recorded by a symlink in /run, which a boot clears together with the mounts. Only those are removed.

A release may crash after its attempt has ended, and systemd then starts it again. So an attempt leaves a unit in /run
that makes the same mounts before each start. It is no drop-in, which would become part of EdgeCore's backups.
"""

import contextlib
import os
import shlex
import time
from collections.abc import Sequence
from pathlib import Path

from modules.upgrader.host.execution.root_shell import RootShell
from modules.upgrader.host.health.preflight import host_view, viewer
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.pathset.mounts import read_mounts
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT
from modules.upgrader.pods.witness import Witness
from modules.upgrader.redaction import describe_error, one_line

EMPTY_DIR = "empty-dir"
_KINDS = (EMPTY_DIR, "configmap", "secret", "projected", "downward-api")
_MARKERS = "plugins/kubernetes.io~empty-dir"
"""The markers of all those kinds, within a Pod's directory."""
_RECORDS = "/run/beehive-held-volumes"
_TIMEOUT = 120.0
_SETTLE = 2.0
"""Seconds for the kubelet's volume manager, which reads the loaded Pods ten times a second."""
_MAX_HOLD = 900.0
"""The mounts keep a deleted Pod from ending, so they go after this time even if EdgeCore never lists its Pods."""
_HOLD = f"""
mkdir -p {_RECORDS} || exit
for pod; do
    markers=$pod/{_MARKERS}
    ln -sfn "$markers" "{_RECORDS}/${{pod##*/}}" && mount -o bind,ro "$markers" "$markers"
done
"""
_RELEASE = f"""
for record in {_RECORDS}/*; do
    markers=$(readlink "$record") || continue
    while umount --lazy "$markers"; do :; done
    grep -qF "/${{record##*/}}/{_MARKERS} " /proc/self/mountinfo || rm "$record"
done
rmdir {_RECORDS}
"""
START_SCRIPT = "/run/beehive-hold-volumes"
_UNITS = "/run/systemd/system"
_START_UNIT = "beehive-hold-volumes.service"
_START_UNIT_TEXT = f"""[Unit]
Description=Beehive protects the Pods' volumes while EdgeCore starts
ConditionPathExists={START_SCRIPT}
DefaultDependencies=no
StartLimitIntervalSec=0
Before={{service}}

[Service]
Type=oneshot
TimeoutStartSec=30
ExecStart=-/bin/sh {START_SCRIPT}
"""
_CHOOSE_PODS = f"""
systemctl is-active --quiet beehive-edge || exit 0  # Only the agent removes these mounts.
for pod in "$pods"/*; do
    [ -w "$pod/{_MARKERS}" ] || continue
    grep -qF "/${{pod##*/}}/{_MARKERS} " /proc/self/mountinfo || set -- "$@" "$pod"
done
[ $# -gt 0 ] || exit 0
"""


def are_held(layout: Layout) -> bool:
    """Return whether any mount is recorded."""
    return os.path.isdir(layout.below(_RECORDS))  # noqa: PTH112 - never raises


def hold(witness: Witness) -> str | None:
    """Protect the volumes of all Pods. Return the cause if an emptyDir is left without protection."""
    node = witness.node
    try:
        exposed = _find_exposed(witness)
        mounts = read_mounts(viewer(node))
    except OSError as error:
        return describe_error(error)
    recorded = {record.name for record in node.layout.below(_RECORDS).glob("*")}
    # The release would also remove a mount that somebody else has made there.
    free = [pod for pod in exposed if str(pod / _MARKERS) not in mounts or pod.name in recorded]
    output = _run(witness, _HOLD, free) if free else ""
    failed = [pod for pod in exposed if _is_writable(witness, pod)]
    if not failed:
        return None
    problem = output or f"{failed[0] / _MARKERS} is still writable"
    keadm_log.warning("the volumes of %d Pods cannot be protected: %s", len(failed), problem)
    return problem if any(any(pod.glob(f"volumes/kubernetes.io~{EMPTY_DIR}/*")) for pod in failed) else None


def hold_at_each_start(witness: Witness) -> None:
    """Have systemd protect the volumes until the next boot. Raises OSError or UnavailableError."""
    node = witness.node
    script = f"pods={shlex.quote(str(witness.directory.resolve()))}{_CHOOSE_PODS}{_HOLD}"
    node.files.replace(node.layout.below(START_SCRIPT), script.encode(), 0o600)
    service = f"{node.service.name}.service"
    unit = node.layout.below(_UNITS) / _START_UNIT
    link = unit.with_name(f"{service}.wants") / _START_UNIT
    if not link.is_symlink():
        node.files.replace(unit, _START_UNIT_TEXT.format(service=service).encode(), 0o644)
        link.parent.mkdir(exist_ok=True)
        link.symlink_to(unit)
        node.services.reload()


def files_for_each_start(layout: Layout) -> list[Path]:
    """Return what `hold_at_each_start` may have written. Without the script, a unit that is loaded does nothing."""
    units = layout.below(_UNITS)
    return [layout.below(START_SCRIPT), *units.glob(f"*.wants/{_START_UNIT}"), units / _START_UNIT]


def _find_exposed(witness: Witness) -> list[Path]:
    return [pod for pod in sorted(witness.directory.resolve().glob("*")) if _is_writable(witness, pod)]


def _is_writable(witness: Witness, pod: Path) -> bool:
    try:
        return not os.statvfs(host_view(witness.node, pod / _MARKERS)).f_flag & os.ST_RDONLY
    except OSError:  # It has no such volumes, or was deleted meanwhile.
        return False


def may_release(witness: Witness) -> bool:
    """Return whether EdgeCore has loaded the protected Pods that should still run, or is long past its start."""
    node = witness.node
    if node.age(node.status()) > _MAX_HOLD:
        return True
    loaded = witness.loaded()
    if loaded is None:
        return False
    assigned = witness.desired().assigned
    if assigned is None:
        return bool(loaded)
    held = {record.name for record in witness.node.layout.below(_RECORDS).glob("*")}
    wanted = (pod for pod in assigned if not pod.metadata.deletion_timestamp)
    return held & {pod.metadata.uid for pod in wanted} <= loaded


def release(witness: Witness) -> None:
    """Remove the mounts. The caller must hold the host lock, and must have seen that EdgeCore has loaded its Pods."""
    run = witness.node.status().run
    time.sleep(_SETTLE)
    if witness.node.status().run != run:  # The new process has yet to load them, and the agent will see that.
        return
    output = _run(witness, _RELEASE, ())
    if are_held(witness.node.layout):
        keadm_log.warning("the mounts that %s lists cannot be removed: %s", _RECORDS, output)


def _run(witness: Witness, script: str, pods: Sequence[Path]) -> str:
    """Run a script outside this process's mount namespace, and return the first line that it prints."""
    command = ("/bin/sh", "-c", script, "sh", *map(str, pods))
    try:
        finished = RootShell(witness.node, "volumes").run(command, COMMAND_ENVIRONMENT, _TIMEOUT)
    except OSError as error:
        return describe_error(error)
    return one_line(finished.text.partition("\n")[0])


def measure(pod: Path) -> dict[str, int]:
    """Return by kind of volume when its directory was modified. That happens only when a volume is made or deleted."""
    times = {}
    for kind in _KINDS:
        with contextlib.suppress(OSError):
            times[kind] = (pod / "volumes" / f"kubernetes.io~{kind}").stat().st_mtime_ns
    return times
