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

_HEARTBEAT = "modules.edgeHub.heartbeat"
_KEEPALIVE = 30
"""CloudCore's default for the seconds after which it closes a connection without a heartbeat."""
_WATCH_SECONDS = 120
_SIGNALS = {
    "nodefs.available": ("fs", "availableBytes", "capacityBytes"),
    "nodefs.inodesFree": ("fs", "inodesFree", "inodes"),
    "imagefs.available": ("runtime.imageFs", "availableBytes", "capacityBytes"),
    "imagefs.inodesFree": ("runtime.imageFs", "inodesFree", "inodes"),
    "memory.available": ("memory", "availableBytes", "availableBytes", "workingSetBytes"),
}
"""For each eviction signal: its section of `/stats/summary`, its value, and the values that add up to its capacity."""
_QUANTITY = re.compile(r"(?P<number>\d++(?:\.\d++)?)(?P<unit>%|[kMGT]|[KMGT]i|)")


def check_evictions(before: Tree, after: Tree, summary: Any) -> None:
    """Raise RejectedError if a new threshold would evict Pods at once, which no rollback could take back."""
    for field in ("evictionHard", "evictionSoft"):
        path = f"modules.edged.tailoredKubeletConfig.{field}"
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
    quantity = _QUANTITY.fullmatch(text)
    if quantity is None or text == "100%":
        return 0.0
    number, unit = float(quantity["number"]), quantity["unit"]
    if unit == "%":
        return capacity * number / 100
    power = ("", "K", "M", "G", "T").index(unit[:1].upper())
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
