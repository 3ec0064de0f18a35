"""Agents up to 0.9.0 do not save which probes have passed."""

from collections.abc import Iterable

from modules.upgrader.host.health.probes import ProbeSpec


def named_in_failure(failure: str, probes: Iterable[ProbeSpec]) -> list[ProbeSpec]:
    """Return the probes that a saved failure names. Only a probe that has passed before can cause one."""
    return [probe for probe in probes if f"fails probe {probe.name}: " in failure]
