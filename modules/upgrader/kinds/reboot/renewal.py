"""A reboot that renews certificates. kubeadm writes them beforehand, and K3s and RKE2 do so when they start."""

import contextlib
import time

import msgspec
from msgspec.structs import replace

from beehive.api.nodes.certificates import Certificate, Renewal
from beehive.api.objects.reasons import ReasonCode
from beehive.api.objects.remarks.codes import RemarkCode
from beehive.environment import rfc3339
from beehive.errors import RejectedError, UnavailableError
from beehive.messages.host import AttemptResult
from modules.clients.linux.kill import kill_leftovers, mark
from modules.upgrader.attempt.components import Components, ComponentsSection
from modules.upgrader.attempt.executor import Attempt
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.request import load_request
from modules.upgrader.host.execution.external import describe_end
from modules.upgrader.host.execution.root_shell import RootShell
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes import certificates, kubeadm
from modules.upgrader.host.kubernetes.copies import Copies
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT
from modules.upgrader.host.system import reboots
from modules.upgrader.kinds.reboot.workflow import RebootWorkflow
from modules.upgrader.redaction import describe_error, sanitised, with_last_log_line

TIMEOUT = 300.0
"""Seconds for kubeadm, which waits for an API server that is away."""


class RenewalSection(ComponentsSection, frozen=True):
    """A renewal's part of the record."""

    old_certificates: dict[str, Certificate] = msgspec.field(default_factory=dict)
    """By target, the certificate that is to be replaced."""
    renewal_error: str = ""
    """Why kubeadm has failed, if the host is rebooted nevertheless."""


class _NotRenewedError(RejectedError):
    """The certificates were not renewed, and the host works as before."""


def is_renewal(attempt: Attempt) -> bool:
    """Return whether this reboot is to renew certificates."""
    plan = attempt.record.plan
    request = load_request(attempt.host.layout, plan.uid, plan.attempt)
    return bool(attempt.record.section(RenewalSection).old_certificates or (request and request.renews_certificates))


class RenewalWorkflow(RebootWorkflow):
    """Succeeds only if the components run with new certificates. A reboot that is pending happens in any case."""

    @property
    def _section(self) -> RenewalSection:
        return self.record.section(RenewalSection)

    def _control_plane(self) -> Host | None:
        """Return the target with kubeadm's certificates."""
        old = self._section.old_certificates
        return next((self._targets.get(name) for name in old if old[name].renewal == Renewal.KUBEADM), None)

    def _copies(self, host: Host) -> Copies:
        return Copies(self.files, host.layout, self.attempt.key)

    # ---- before the reboot ------------------------------------------------------------------------------------------

    def _before_reboot(self) -> None:
        if not self._section.old_certificates:
            old = {name: each for name, host in self._targets.items() if (each := certificates.find_renewable(host))}
            self.record = self.record.with_section(RenewalSection, old_certificates=old)
            self.attempt.save()
        if (host := self._control_plane()) is None:
            return
        if self.record.boots:  # kubeadm takes the lifetime from the cluster, or else uses its default.
            with contextlib.suppress(RejectedError):
                Components(self.attempt).wait(are_renewed=True)
        error = self._run_kubeadm(host)
        self.record = self.record.with_section(RenewalSection, renewal_error=error or "")
        if error and not self._is_reboot_pending():
            raise _NotRenewedError(f"{error}; the host was not rebooted")

    def _is_reboot_pending(self) -> bool:
        with contextlib.suppress(UnavailableError):
            return reboots.is_pending(self.host)
        return False

    def _run_kubeadm(self, host: Host) -> str | None:
        """Return why kubeadm has failed, or None. Raises OSError if it has left a file damaged.

        kubeadm overwrites each file in place and syncs none, so copies are kept until all are durable.
        """
        program = kubeadm.companions(host.layout).get("kubeadm")
        if program is None:
            return "kubeadm is not installed"
        shell = RootShell(host, "kubeadm")
        marker = host.marker(self.attempt.key)
        shell.interrupt()
        kill_leftovers(marker)
        self._repair(host)
        directory = host.layout.origin(certificates.pki_directory(host.layout))
        argv = (str(program), "certs", "renew", "all", f"--cert-dir={directory}")
        keadm_log.info("running kubeadm certs renew all")
        try:
            self._copies(host).remember()
            finished = shell.run(argv, COMMAND_ENVIRONMENT | mark(marker), TIMEOUT)
        except OSError as error:
            return f"kubeadm cannot be run: {describe_error(error)}"
        finally:
            self._repair(host)
        if finished.code == 0:
            return None
        ended = describe_end(finished, argv, TIMEOUT)
        causes = [line for line in ended.output if not line.startswith("To see the stack trace")]
        return sanitised(with_last_log_line(f"kubeadm certs renew all {ended.failure}", causes))

    def _repair(self, host: Host) -> None:
        """Put back what kubeadm has left damaged, and then delete the copies."""
        copies = self._copies(host)
        if copies.is_remembered():
            copies.repair()
            self.files.sync_all()
        copies.forget()

    # ---- at boot ----------------------------------------------------------------------------------------------------

    def can_run_at_boot(self) -> bool:
        return False

    def before_start(self) -> None:
        if host := self._control_plane():
            self._repair(host)

    def clean_up(self) -> None:
        with contextlib.suppress(OSError):
            self.before_start()

    # ---- after the reboot -------------------------------------------------------------------------------------------

    def _verify(self) -> None:
        if self._control_plane():
            Components(self.attempt).wait(are_renewed=True)
        super()._verify()
        for name, old in self._section.old_certificates.items():
            new = certificates.find_renewable(self._targets[name]) if name in self._targets else None
            if new is None or new.ends <= old.ends or time.time() >= new.renews_at:
                state = f"{new.file} expires at {rfc3339(new.ends)}" if new else "its certificates cannot be read"
                cause = self._section.renewal_error or f"{name} has not renewed all certificates"
                raise _NotRenewedError(f"the host was rebooted, but {state}: {cause}")
            if old.renewal == Renewal.KUBEADM or certificates.is_rancher_server(self._targets[name]):
                self.remark(RemarkCode.OLD_ADMIN_CONF, [rfc3339(old.ends)])

    def advance(self, error: Exception | None) -> None:
        code = ReasonCode.RENEWAL_FAILED if self.record.phase is Phase.PREPARE else ReasonCode.NOT_RENEWED
        super().advance(error)
        if isinstance(error, _NotRenewedError) and self._reason == describe_error(error):  # No hook has failed since.
            self._code = code

    def conclude(self) -> AttemptResult:
        result = super().conclude()
        if result.code in (ReasonCode.RENEWAL_FAILED, ReasonCode.NOT_RENEWED):
            with contextlib.suppress(OSError):
                certificates.note_tried(self.files, self._targets.values())
        elif result.ok and self._section.old_certificates:
            return replace(result, reason="; ".join(filter(None, ("the certificates were renewed", result.reason))))
        return result
