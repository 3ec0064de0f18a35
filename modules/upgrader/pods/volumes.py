"""Keeps a starting EdgeCore from deleting the volumes of its Pods.

Its kubelet may tear all volumes down before it has loaded the Pods, whose containers then keep deleted directories. A
teardown first deletes the volume's marker, and gives up if it cannot. So the markers are mounted read-only meanwhile.
"""

import contextlib
import os
import shlex
from pathlib import Path

from modules.upgrader.earlier.names import HELD_VOLUMES
from modules.upgrader.host.services import guard_unit
from modules.upgrader.pods.witness import Witness

EMPTY_DIR = "empty-dir"
REVERSAL = "unmount"
_KINDS = (EMPTY_DIR, "configmap", "secret", "projected", "downward-api")
_MARKERS = "plugins/kubernetes.io~empty-dir"
"""The markers of all those kinds, within a Pod's directory."""
_RECORDS = guard_unit.STATE / "mounts"
"""Each mount is first recorded by a symlink here, and only those are removed. A boot clears both."""
_HOLD = f"""
[ -d {_RECORDS} ] || mkdir {_RECORDS} || exit
for pod in "$pods"/*; do
    markers=$pod/{_MARKERS} record={_RECORDS}/${{pod##*/}}
    [ -w "$markers" ] || continue
    # The release would also remove a mount that somebody else has made there.
    [ ! -L "$record" ] && grep -qF "/${{pod##*/}}/{_MARKERS} " /proc/self/mountinfo && continue
    ln -sfn "$markers" "$record" && mount -o bind,ro "$markers" "$markers" || failed=1
done
exit ${{failed:-0}}
"""
_RELEASE = f"""
is_mounted() {{ grep -qF "/${{record##*/}}/{_MARKERS} " /proc/self/mountinfo; }}
for record in {_RECORDS}/* {HELD_VOLUMES}/*; do
    markers=$(readlink "$record") || continue
    while is_mounted && umount --lazy "$markers"; do :; done
    if is_mounted; then echo "$markers cannot be unmounted"; failed=1; else rm "$record"; fi
done
rmdir {HELD_VOLUMES} 2>/dev/null
exit ${{failed:-0}}
"""


def hold_script(directory: Path) -> str:
    """Return the script that protects the volumes of the Pods in this directory. Raises OSError."""
    return guard_unit.reversible(REVERSAL, f"pods={shlex.quote(str(directory.resolve()))}{_HOLD}", _RELEASE)


def hold(directory: Path) -> str | None:
    """Protect those volumes, and return why an emptyDir is left without protection.

    The caller must be in the host's mount namespace. Raises OSError.
    """
    exposed = list(filter(_is_writable, sorted(directory.resolve().glob("*"))))
    problem = guard_unit.run_script("-c", hold_script(directory))
    at_risk = [pod for pod in exposed if _is_writable(pod) and has_empty_dir(pod)]
    return (problem or f"{at_risk[0] / _MARKERS} is still writable") if at_risk else None


def has_empty_dir(pod: Path) -> bool:
    """Return whether the Pod with this directory has an emptyDir."""
    return any(pod.glob(f"volumes/kubernetes.io~{EMPTY_DIR}/*"))


def _is_writable(pod: Path) -> bool:
    try:
        return not os.statvfs(pod / _MARKERS).f_flag & os.ST_RDONLY
    except OSError:  # It has no such volumes, or was deleted meanwhile.
        return False


def _held() -> set[str]:
    return {record.name for record in _RECORDS.glob("*")}


def are_loaded(edgecore: Witness) -> bool:
    """Return whether EdgeCore has loaded the protected Pods that should still run."""
    loaded = edgecore.loaded()
    if loaded is None:
        return False
    assigned = edgecore.desired().assigned
    if assigned is None:
        return bool(loaded)
    wanted = {pod.metadata.uid for pod in assigned if not (pod.metadata.deletion_timestamp or pod.is_held)}
    return _held() & wanted <= loaded


def measure(pod: Path) -> dict[str, int]:
    """Return by kind of volume when its directory was modified. That happens only when a volume is made or deleted."""
    times = {}
    for kind in _KINDS:
        with contextlib.suppress(OSError):
            times[kind] = (pod / "volumes" / f"kubernetes.io~{kind}").stat().st_mtime_ns
    return times
