"""Measures the effect of the valid settings of EdgeCore that an ordinary verification would notice too late."""

import contextlib
import re
import time
from collections.abc import Sequence
from typing import Any

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.host.discovery import setting
from modules.upgrader.host.health.probes import LEASE, ProbeSpec
from modules.upgrader.host.host import Host
from modules.upgrader.kinds.configuration.tree import Tree
from modules.upgrader.pods.model import Pod

_KUBELET = "modules.edged.tailoredKubeletConfig"
_HEARTBEAT = "modules.edgeHub.heartbeat"
_KEEPALIVE = 30
"""CloudCore's default for the seconds after which it closes a connection without a heartbeat."""
_WATCH_SECONDS = 120
_EVICTION_FIELDS = ("evictionHard", "evictionSoft")
_SIGNALS = {
    "nodefs.available": ("fs", "availableBytes", "capacityBytes"),
    "nodefs.inodesFree": ("fs", "inodesFree", "inodes"),
    "imagefs.available": ("runtime.imageFs", "availableBytes", "capacityBytes"),
    "imagefs.inodesFree": ("runtime.imageFs", "inodesFree", "inodes"),
    "memory.available": ("memory", "availableBytes", "availableBytes", "workingSetBytes"),
}
"""For each eviction signal: its section of `/stats/summary`, its value, and the values that add up to its capacity."""
_QUANTITY = re.compile(r"(?P<number>\d++(?:\.\d++)?)(?P<unit>%|[mkMGT]|[KMGT]i|)")


def changes_evictions(before: Tree, after: Tree) -> bool:
    """Return whether a threshold changes. Only then need the kubelet collect its statistics."""
    paths = (f"{_KUBELET}.{field}" for field in _EVICTION_FIELDS)
    return any(setting(before, path, {}) != setting(after, path, {}) for path in paths)


def check_evictions(before: Tree, after: Tree, summary: Any) -> None:
    """Raise RejectedError if a new threshold would evict Pods at once, which no rollback could take back."""
    for field in _EVICTION_FIELDS:
        path = f"{_KUBELET}.{field}"
        for signal, (section, *names) in _SIGNALS.items():
            free, *parts = (setting(summary, f"node.{section}.{name}", -1) for name in names)
            if min(free, *parts) < 0:
                continue
            old, new = (str(setting(settings, path, {}).get(signal, "")) for settings in (before, after))
            if _threshold(old, sum(parts)) <= free < _threshold(new, sum(parts)):
                raise RejectedError(
                    f"the new {field} would evict Pods at once, because {signal} is {free / max(sum(parts), 1):.0%}",
                    "choose a lower threshold, or free that resource first",
                )


def _threshold(text: str, capacity: int) -> float:
    """Return the amount below which the kubelet evicts. It takes `100%` for none, and itself rejects a bad text."""
    return 0.0 if text == "100%" else _amount(text, capacity)


def check_fit(before: Tree, after: Tree, node: Tree, pods: Sequence[Pod]) -> None:
    """Raise RejectedError if the settings leave too little for the running Pods. A starting kubelet ends such Pods."""
    running = [pod for pod in pods if pod.status.phase == "Running" and not pod.metadata.deletion_timestamp]
    containers = [container for pod in running for container in pod.spec.lasting_containers().values()]
    remedy = "drain the node first, or move some Pods"
    if 0 < setting(after, f"{_KUBELET}.maxPods", 0) < len(running):
        raise RejectedError(f"maxPods would end some of the {len(running)} running Pods", remedy)
    for name in ("cpu", "memory", "ephemeral-storage"):
        allocatable = _amount(setting(node, f"status.allocatable.{name}", ""))
        taken = _reserved(after, name) - _reserved(before, name)
        requested = sum(_amount(setting(container.resources, f"requests.{name}", "")) for container in containers)
        if allocatable and requested and taken > 0 and round(requested + taken - allocatable, 3) > 0:
            raise RejectedError(f"the new reservation leaves less {name} than the running Pods request", remedy)


def _reserved(settings: Tree, resource: str) -> float:
    sections = (setting(settings, f"{_KUBELET}.{field}", {}) for field in ("systemReserved", "kubeReserved"))
    return sum(_amount(str(section.get(resource, ""))) for section in sections)


def _amount(text: str, capacity: int = 0) -> float:
    """Return the value of a quantity or a percentage, or 0 if it is neither."""
    quantity = _QUANTITY.fullmatch(text)
    if quantity is None:
        return 0.0
    number, unit = float(quantity["number"]), quantity["unit"]
    if unit == "%":
        return capacity * number / 100
    power = -1 if unit == "m" else ("", "K", "M", "G", "T").index(unit[:1].upper())
    return number * (1024.0 if unit.endswith("i") else 1000.0) ** power


def verify_heartbeat(host: Host, before: Tree, after: Tree, probes: Sequence[ProbeSpec]) -> None:
    """Watch the connection after the heartbeat has become slow. A host cannot read which limit its CloudCore has."""
    heartbeat = setting(after, _HEARTBEAT, 0)
    lease = next((probe for probe in probes if probe.kind == LEASE), None)
    if lease is None or heartbeat < _KEEPALIVE or heartbeat <= setting(before, _HEARTBEAT, 0):
        return
    run = host.prober(host.status())
    end = time.monotonic() + _WATCH_SECONDS
    failures = 0
    while time.monotonic() < end:
        failures += 1
        with contextlib.suppress(UnavailableError):
            run(lease)
            failures = 0
        if failures >= host.config.probing.failure_threshold:
            raise RejectedError(
                f"EdgeCore lost CloudCore; keep heartbeat below CloudCore's keepaliveInterval ({_KEEPALIVE} by default)"
            )
        time.sleep(host.config.probing.period)
