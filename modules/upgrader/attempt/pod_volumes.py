"""Protects the volumes of EdgeCore's Pods during an attempt, and measures afterwards whether that has worked."""

import contextlib
import os
import time
from functools import cached_property

from msgspec import Struct

from beehive.api.remarks.codes import RemarkCode
from beehive.errors import RejectedError, UnavailableError
from beehive.text import shortened
from modules.upgrader.attempt.executor import Part
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.services.process import boot_id
from modules.upgrader.pods import volumes
from modules.upgrader.pods.witness import Witness, find_witness
from modules.upgrader.presets import EDGECORE, preset_of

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
    """The volumes during one attempt. A change of the container runtime may restart EdgeCore too."""

    @cached_property
    def _edgecore(self) -> Witness | None:
        witness = Witness(self.host) if preset_of(self.host.config.target) == EDGECORE else find_witness(self.host)
        return witness if witness and witness.is_edgecore else None

    def prepare(self, *, takes_back: bool) -> None:
        """Protect the volumes. Raises RejectedError if an emptyDir would be at risk, except in a rollback."""
        problem = self.hold()
        if problem is None:
            return
        is_repair = takes_back or self.plan.is_rollback or not self.host.status().active
        if self.host.config.target.pod_probe and not is_repair:
            raise RejectedError(
                f"the Pods' emptyDir volumes cannot be protected ({shortened(problem, _MAX_CAUSE)})",
                f"drain the node, or accept their loss with {self.layout.setting}.podProbe: false",
            )

    def hold(self) -> str | None:
        """Measure the volumes unless that was done, and protect them. Return why an emptyDir is left unprotected."""
        if self._edgecore is None:
            return None
        if not self.record.section(PodSection).pods and (pods := self._measure()):
            self.record = self.record.with_section(PodSection, pods=pods)
        is_early_boot = self.host.config.service_manager == "systemd" and not self.host.has_systemd
        return None if self.layout.is_simulated or is_early_boot else volumes.hold(self._edgecore)

    def verify(self) -> None:
        """Raise RejectedError if a Pod has lost a volume. The remark names them."""
        if self.host.config.target.pod_probe and (lost := self._find_harmed()[RemarkCode.VOLUMES_EMPTIED]):
            self.remark(RemarkCode.VOLUMES_EMPTIED, lost)
            raise RejectedError("EdgeCore deleted volumes of running Pods when it started")

    def finish(self) -> None:
        """Remove the protection once EdgeCore has loaded its Pods, and name those that were harmed."""
        if self._edgecore and self.host.has_systemd and self.record.stopped_at:
            self._cover_later_starts(self._edgecore)
        if volumes.are_held(self.layout) and self._edgecore:
            self._release(self._edgecore)
        for code, names in self._find_harmed().items():
            self.remark(code, names)

    def _cover_later_starts(self, edgecore: Witness) -> None:
        try:
            if edgecore.directory.is_dir():  # A kubelet makes it at its start, so without it no Pod can run.
                volumes.hold_at_each_start(edgecore)
        except (UnavailableError, OSError) as error:
            keadm_log.warning("the volumes cannot be protected in later starts of EdgeCore: %s", error)

    def _release(self, edgecore: Witness) -> None:
        probing = self.host.config.probing
        deadline = time.monotonic() + probing.timeout
        while not volumes.may_release(edgecore):
            if time.monotonic() > deadline or not edgecore.node.status().pid:
                keadm_log.warning("the volumes stay protected until the agent sees that EdgeCore has loaded its Pods")
                return
            time.sleep(probing.period)
        volumes.release(edgecore)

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
