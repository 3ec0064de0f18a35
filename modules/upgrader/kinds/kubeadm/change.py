"""The change that runs `kubeadm upgrade` under the old kubelet, and then replaces the kubelet.

A rollback restores the programs and the kubelet's files, which is all that a worker has. On a control-plane node the
static Pods stay as kubeadm has left them, and the result says that the upgrade has halted.
"""

import contextlib
import logging
from collections.abc import Callable
from pathlib import Path

import msgspec
from msgspec.structs import replace

from beehive.api.nodeupgradejob import ROLL_BACK
from beehive.api.version import same
from beehive.errors import RejectedError
from beehive.messages.host import AttemptResult
from beehive.text import shortened
from modules.upgrader.attempt.change import Attempt
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record
from modules.upgrader.attempt.result import CONTROL_PLANE_HALTED
from modules.upgrader.host import kubeadm
from modules.upgrader.host.kill import kill_leftovers, mark
from modules.upgrader.host.process import boot_id, uptime
from modules.upgrader.kinds.kubeadm.check import check_host, check_upgrade
from modules.upgrader.kinds.kubeadm.commands import ExplainedError, Kubeadm
from modules.upgrader.kinds.kubeadm.copies import Copies
from modules.upgrader.kinds.program.change import ProgramChange
from modules.upgrader.redaction import MAX_REASON, log_excerpt, sanitised
from modules.upgrader.staging.stager import load_extracted

_log = logging.getLogger("beehive.tool")


class KubeadmChange(ProgramChange):
    """Upgrades a whole kubeadm node. The backup has kubeadm and kubectl among the target's files."""

    def __init__(self, attempt: Attempt) -> None:
        super().__init__(attempt)
        self._copies = Copies(self.files, self.layout, attempt.key)
        self._mark = attempt.host.marker(attempt.key)

    def _tool(self) -> Kubeadm:
        return Kubeadm(self.host, self.plan.to_version, self._programs())

    def _programs(self) -> Path:
        """Return the directory with the new kubeadm and kubectl."""
        return self.layout.upgrade(self.plan.to_version)

    def _provide_programs(self) -> None:
        """Require that this directory has the programs that were checked."""
        if load_extracted(self.layout, self.plan.to_version) is None:
            raise RejectedError("the staged kubeadm is not the one that was checked; start the upgrade again")

    def _install_companions(self) -> None:
        for name, path in kubeadm.companions(self.layout).items():
            self.files.install(self._programs() / name, path, path)

    def is_partly_applied(self) -> bool:
        return self._copies.is_remembered()

    def interrupt(self) -> str:
        try:
            kill_leftovers(self._mark)
            self._copies.repair()
        except (RejectedError, OSError) as error:
            return f"the interrupted kubeadm cannot be cleaned up after: {error}"
        return ""

    def applies_while_running(self) -> bool:
        """The old kubelet restarts the static Pods for kubeadm."""
        return True

    def applies_at_boot(self) -> bool:
        return False

    # ---- Forward ----------------------------------------------------------------------------------------------------

    def prepare(self) -> None:
        if self.is_partly_applied():  # The phase is repeated for its hooks.
            return
        if self.plan.event == "Upgrade":
            check_host(self.host, self.plan.tool)
            self._provide_programs()
            tool = self._tool()
            if self.record.boots:
                tool.wait_for_api()
            self._explained(lambda: check_upgrade(tool))  # The host may have changed since the job's own check.
        super().prepare()

    def before_stop(self) -> None:
        super().before_stop()
        tool = self._tool()
        if self.plan.event == "Upgrade" and tool.is_control_plane:
            note = f"the first try's backup is in {self._copies.backup}" if tool.begun else self._copies.back_up()
            self.record = replace(self.record, snapshot=note)

    def check(self) -> None:
        super().check()
        self._provide_programs()

    def apply(self) -> None:
        tool = self._tool()
        self.host.services.start(self.host.service)
        tool.wait_for_api()
        self._copies.remember()
        if tool.is_control_plane:
            begun = kubeadm.Begun(tool.version, tool.applies)
            self.files.replace(kubeadm.begun_path(self.layout), msgspec.json.encode(begun))
        try:
            self._explained(lambda: tool.upgrade(mark(self._mark), self._copies.sync))
        finally:
            self._copies.repair()
            self._copies.sync()
        note = "; ".join(filter(None, (f"ran {tool.command}", self.record.snapshot)))
        self.record = replace(self.record, snapshot=note, stopped_at=uptime(), stopped_boot=boot_id())
        self._install_companions()
        super().apply()

    def _explained(self, action: Callable[[], None]) -> None:
        """Call `action`, and keep the lines that explain its failure for the result."""
        try:
            action()
        except ExplainedError as error:
            for line in error.lines:
                _log.warning("kubeadm: %s", line)
            self.record = replace(self.record, log=log_excerpt(error.lines))
            raise

    def verify_new(self, on_active: Callable[[], None]) -> None:
        super().verify_new(on_active)
        if kubeadm.is_control_plane(self.layout):
            for component in kubeadm.COMPONENTS:
                if not same(found := kubeadm.version_in_manifest(self.layout, component), self.plan.to_version):
                    raise RejectedError(f"the manifest of {component} has {found or 'no image'} after the upgrade")

    # ---- Back and end -----------------------------------------------------------------------------------------------

    def fall_back(self, following: Phase, problem: str) -> Record | None:
        """An older backup is of no use, because its kubelet may be too old for the cluster."""
        del following, problem
        return None

    def conclude(self, result: AttemptResult) -> AttemptResult:
        if self.plan.event != "Upgrade" or self.record.phase is Phase.DONE or not self._copies.is_remembered():
            return result
        if not kubeadm.is_control_plane(self.layout):
            return result
        versions = {name: kubeadm.version_in_manifest(self.layout, name) for name in (*kubeadm.COMPONENTS, "etcd")}
        kubelet = self.host.running_or_none() or "stopped"
        advice = (
            f"; API server {versions[kubeadm.API_SERVER] or 'missing'}, kubelet {kubelet}; fix the cause, then retry"
        )
        state = (
            f"manifests: {', '.join(f'{name} {version}' for name, version in versions.items() if version)}",
            f"the control plane was not rolled back; its state before the upgrade is in {self._copies.backup}",
            *([f"the kubelet was not restored: {self.record.rollback_error}"] if self.record.rollback_error else []),
        )
        reason = shortened(sanitised(self.record.reason), MAX_REASON - len(advice)) + advice
        log = log_excerpt((*result.log, *state))
        self.record = replace(self.record, acknowledged=True)  # KubeEdge's report to the cloud cannot say this.
        return AttemptResult(
            ROLL_BACK, False, CONTROL_PLANE_HALTED, reason, result.from_version, result.to_version, log
        )

    def clean_up(self, *, restored: bool) -> None:
        super().clean_up(restored=restored)
        with contextlib.suppress(OSError):
            self._copies.forget()
            if self.record.phase is Phase.DONE:
                self.files.discard(kubeadm.begun_path(self.layout))
