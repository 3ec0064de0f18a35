"""Remembers which versions of a target have passed which probes on this host. The agent and keadm both add to that.

A probe is known by a digest of what it runs, because its arguments may hold a secret.
"""

import contextlib
import hashlib
from collections.abc import Iterable, Sequence

import msgspec

from beehive.api.values.version import is_newer, same
from beehive.files import read_bytes
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import host_records
from modules.upgrader.host.health.probes import CONNECTED, ProbeSpec
from modules.upgrader.host.host import Host


class PassedProbes:
    """What has passed so far. It includes keadm's records, which are all that an earlier release has left."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._by_version = self._load()
        self.is_new = not self._by_version
        """Whether nothing had been saved before."""
        passes = []
        for record in host_records(host.layout).values():
            if record.target == host.layout.target and (record.probes or record.stopped_at):
                passes.append((record.plan.from_version, record.probes))
                if record.phase is Phase.DONE:
                    passes.append((record.plan.to_version, record.probes))
        self._add(passes)

    def note(self, version: str, probes: Sequence[ProbeSpec]) -> None:
        """Note that the version has passed these probes. Only news is written."""
        if probes:
            self._add([(version, probes)])

    def is_required(self, probe: ProbeSpec, version: str) -> bool:
        """Return whether the probe has ever passed, unless only with later versions, which may have introduced it."""
        key = _key(probe)
        return any(key in keys and not is_newer(other, version) for other, keys in self._by_version.items())

    def for_rollback(self, probes: Iterable[ProbeSpec], version: str) -> tuple[ProbeSpec, ...]:
        """Return those of the probes that this version has passed, or all if the host has never seen it run."""
        seen = [keys for other, keys in self._by_version.items() if same(other, version)]
        return tuple(
            probe
            for probe in probes
            if not seen or probe.kind == CONNECTED or any(_key(probe) in keys for keys in seen)
        )

    def _add(self, passes: Iterable[tuple[str, Sequence[ProbeSpec]]]) -> None:
        has_news = False
        for version, probes in passes:
            keys = set(map(_key, probes))
            has_news |= version not in self._by_version or not keys <= self._by_version[version]
            self._by_version.setdefault(version, set()).update(keys)
        if not has_news:
            return
        for version, keys in self._load().items():
            self._by_version.setdefault(version, set()).update(keys)
        if not any(self._by_version.values()):  # The target has no probes. Its records still name its versions.
            return
        path = self._host.layout.passed_probes
        with contextlib.suppress(OSError):  # A full disk must stop neither a repair nor the agent.
            self._host.files.directory(path.parent)
            self._host.files.replace(path, msgspec.json.encode(self._by_version, order="sorted"))

    def _load(self) -> dict[str, set[str]]:
        with contextlib.suppress(OSError, msgspec.MsgspecError, ValueError):
            return msgspec.json.decode(read_bytes(self._host.layout.passed_probes), type=dict[str, set[str]])
        return {}


def _key(probe: ProbeSpec) -> str:
    return hashlib.sha256(msgspec.json.encode((probe.kind, probe.arguments))).hexdigest()[:16]
