"""Makes sure that the guard protects the Pods' volumes during an attempt, and measures whether that has worked."""

import contextlib
import os
import time
from collections.abc import Callable
from functools import cached_property

from msgspec import Struct

from beehive.api.objects.remarks.codes import RemarkCode
from beehive.errors import BeehiveError, RejectedError, UnavailableError
from beehive.text import shortened
from modules.upgrader.attempt.executor import Attempt, Part
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.services import guard_unit
from modules.upgrader.host.services.process import boot_id
from modules.upgrader.pods import firewall, guard, volumes
from modules.upgrader.pods.witness import Witness, find_witness
from modules.upgrader.presets import EDGECORE, preset_of
from modules.upgrader.redaction import describe_error

_POLL = 0.1
_RUNNING = "Running"
_MAX_CAUSE = 80


class MeasuredPod(Struct, frozen=True):
    """One observation of a Pod."""

    name: str
    phase: str
    volumes: dict[str, int]
    """The result of `volumes.measure`."""


class PodSection(Struct, frozen=True):
    """The part of the record that has the Pods from before the stop, by UID."""

    pods: dict[str, MeasuredPod] = {}


class PodVolumes(Part):
    """The volumes during one attempt. A change of the container runtime may restart EdgeCore too.

    `target` is the host of the target that is concerned, if that is not the attempt's own.
    """

    def __init__(self, attempt: Attempt, target: Host | None = None) -> None:
        super().__init__(attempt)
        self._target = target or attempt.host

    @cached_property
    def _edgecore(self) -> Witness | None:
        target = self._target
        witness = Witness(target) if preset_of(target.config.target) == EDGECORE else find_witness(target)
        return witness if witness and witness.is_edgecore else None

    @property
    def _guarded(self) -> Host | None:
        """The EdgeCore whose starts must be guarded, if any."""
        edgecore = self._edgecore
        is_needed = edgecore and self._target.config.target.pod_probe and guard.is_needed(edgecore.node)
        return edgecore.node if edgecore and is_needed else None

    def prepare(self, *, takes_back: bool = False) -> None:
        """Install and try the guard. Raises RejectedError if an emptyDir would be at risk, except in a repair."""
        self.note()
        edgecore = self._guarded
        if edgecore is None:
            return
        is_repair = takes_back or self.plan.is_rollback or not self._target.status().active
        try:
            if edgecore.has_systemd:
                guard.install(edgecore)
            problem = None if is_repair else _try_guard(edgecore)
        except (BeehiveError, OSError) as error:
            problem = describe_error(error)
        if not problem:
            return
        keadm_log.warning("the Pods' volumes cannot be protected: %s", problem)
        if not is_repair and any(map(volumes.has_empty_dir, Witness(edgecore).directory.glob("*"))):
            raise RejectedError(
                f"the Pods' emptyDir volumes cannot be protected ({shortened(problem, _MAX_CAUSE)})",
                f"drain the node, or accept their loss with {self._target.layout.setting}.podProbe: false",
            )

    def note(self) -> None:
        """Measure the volumes, unless that was done."""
        if not self.record.section(PodSection).pods and (pods := self._measure()):
            self.record = self.record.with_section(PodSection, pods=pods)

    def start(self, start_service: Callable[[], None]) -> None:
        """Start the target under its guard, and return once EdgeCore has its Pods and may connect."""
        edgecore = self._guarded
        if edgecore is not self.host:
            start_service()
        elif edgecore.has_systemd:
            guard.start(edgecore, start_service)
            self._wait_for_guard(firewall.ALL, guard.MAX_CLOSED)
        elif edgecore.config.service_manager != "systemd":
            guard.guard(edgecore, start_service, edgecore.config.probing.timeout)

    def verify(self) -> None:
        """Raise RejectedError if a Pod has lost a volume. The remark names them."""
        if self._target.config.target.pod_probe and (lost := self._find_harmed()[RemarkCode.VOLUMES_EMPTIED]):
            self.remark(RemarkCode.VOLUMES_EMPTIED, lost)
            raise RejectedError("EdgeCore deleted volumes of running Pods when it started")

    def finish(self) -> None:
        """Wait until EdgeCore has loaded its Pods, and name those that were harmed."""
        edgecore = self._guarded
        if edgecore and (self.record.stopped_at or self.record.reboot_from):
            self._wait_for_guard("*", edgecore.config.probing.timeout)
            if (report := guard.read_report()) and not report.has_log:
                self.add_remarks(RemarkCode.START_NOT_WATCHED.of())
        harmed = self._find_harmed()
        harmed[RemarkCode.VOLUMES_EMPTIED] += self._find_renewed()
        for code, names in harmed.items():
            self.remark(code, names)

    def _find_renewed(self) -> list[str]:
        """Return the static Pods that had an emptyDir, and now have another UID. Only theirs has no hyphen."""
        before = self.record.section(PodSection).pods
        static = {uid: pod.name for uid, pod in before.items() if "-" not in uid and volumes.EMPTY_DIR in pod.volumes}
        with contextlib.suppress(UnavailableError):
            running = self._edgecore.running().values() if static and self._edgecore else ()
            uids = {f"Pod {pod.name}": pod.uid for pod in running if pod.is_static}
            return [name for uid, name in static.items() if uids.get(name, uid) != uid]
        return []

    def _wait_for_guard(self, reversal: str, seconds: float) -> None:
        """Wait until the guard has reversed this change, while EdgeCore runs."""
        deadline = time.monotonic() + seconds
        while self._edgecore and guard_unit.pending_reversals(reversal) and time.monotonic() < deadline:
            if not self._edgecore.node.status().pid:
                return
            time.sleep(_POLL)

    def _find_harmed(self) -> dict[RemarkCode, list[str]]:
        """Return the names of the Pods that were running, and have failed or lost a volume."""
        before = self.record.section(PodSection).pods
        after = self._measure() if before else {}
        has_booted = bool(self.record.boots or self.record.reboot_from) or self.record.stopped_boot != boot_id()
        harmed: dict[RemarkCode, list[str]] = {RemarkCode.PODS_FAILED: [], RemarkCode.VOLUMES_EMPTIED: []}
        for uid, old in before.items():
            new = after.get(uid)
            if old.phase != _RUNNING or new is None or new.phase == "Succeeded":
                continue
            lost = {kind for kind, _ in old.volumes.items() - new.volumes.items()}
            if has_booted:  # The containers are new, and have got the other kinds with all their files.
                lost &= {volumes.EMPTY_DIR}
            if new.phase == "Failed":
                harmed[RemarkCode.PODS_FAILED].append(old.name)
            elif lost:
                harmed[RemarkCode.VOLUMES_EMPTIED].append(old.name)
        return harmed

    def _measure(self) -> dict[str, MeasuredPod]:
        """Return the Pods that are not being deleted, and remark on a database that cannot be read."""
        edgecore = self._edgecore
        if edgecore is None or not os.path.isdir(edgecore.directory):  # noqa: PTH112 - never raises
            return {}
        assigned = edgecore.desired().assigned
        if assigned is None:
            self.remark(RemarkCode.PODS_UNCHECKED, ["EdgeCore's database is unreadable"])
        wanted = (pod for pod in assigned or () if not pod.metadata.deletion_timestamp)
        pods = [(pod.metadata.uid, pod.name, pod.status.phase) for pod in wanted]
        with contextlib.suppress(UnavailableError):  # The probe names a runtime that does not answer.
            pods += [(pod.uid, pod.name, _RUNNING) for pod in edgecore.steady().values() if pod.is_static]
        return {
            uid: MeasuredPod(f"Pod {name}", phase, volumes.measure(edgecore.directory / uid))
            for uid, name, phase in pods
        }


def _try_guard(edgecore: Host) -> str:
    """Run the guard beside the running EdgeCore, and return why it leaves an emptyDir unprotected, if it does."""
    unit = guard_unit.guard_of(edgecore.service)
    if not edgecore.has_systemd:
        guard.guard(edgecore, lambda: None, longest=0.0)
    elif not edgecore.services.status(unit).active:
        guard.forget_report()
        edgecore.services.start(unit)
    report = guard.read_report()
    return report.problem if report else f"see journalctl -u {unit.name}"
