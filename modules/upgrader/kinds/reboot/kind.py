"""The kind of a NodeRebootJob: its check, and its request to keadm. After the boot, keadm verifies by itself."""

import anyio.to_thread
from msgspec import UNSET
from msgspec.structs import replace

from beehive.api.objects.kind_specs import Reboot
from beehive.api.objects.nodeupgradejob import CHECK, UPGRADE
from beehive.api.objects.reasons import ReasonCode
from beehive.messages.host import AttemptResult
from modules.upgrader.attempt import inspection
from modules.upgrader.attempt.deferral import DeferredError
from modules.upgrader.attempt.kind import PREFETCH, Kind, Outcome, Step
from modules.upgrader.attempt.runner import KeadmRunner
from modules.upgrader.host.health.checks import CheckFailure
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes.certificates import find_renewable
from modules.upgrader.host.system import reboots
from modules.upgrader.host.system.package_locks import busy_manager
from modules.upgrader.kinds.reboot.renewal import RenewalWorkflow, is_renewal
from modules.upgrader.kinds.reboot.workflow import RebootWorkflow, installed_targets

_NO_VERSION = "v0.0.0"
"""A request needs two versions, and a reboot concerns no single target."""


def _renews(step: Step) -> bool:
    """Return whether this reboot is to renew certificates. Blocks."""
    work = step.task.spec.work
    if not (isinstance(work, Reboot) and work.renew_certificates):
        return False
    renewable = filter(None, map(find_renewable, installed_targets(step.host).values()))
    return any(certificate.is_due(step.now()) or not work.if_required for certificate in renewable)


def _check_host(host: Host, *, if_required: bool) -> CheckFailure | None:
    """Return the reason not to reboot this host, if there is one. Raises RejectedError or UnavailableError."""
    if not host.config.allow_reboot:
        return CheckFailure(
            ReasonCode.REBOOT_NOT_ALLOWED, "this host does not allow reboots; set upgrader.allowReboot on it"
        )
    reboots.check_possible(host.config)
    if if_required and (busy := busy_manager(host.layout)):  # What it installs may change the answer.
        raise DeferredError(busy)
    if if_required and not reboots.is_pending(host):
        return CheckFailure(ReasonCode.REBOOT_NOT_REQUIRED, "no reboot is pending")
    return None


async def _check(step: Step) -> Outcome:
    host = step.host
    work = step.task.spec.work
    assert isinstance(work, Reboot)
    if inspection.record_of(host, step.task.uid, step.task.attempt):  # The journal was lost. keadm has the outcome.
        return Outcome()
    await step.require_free()
    await anyio.to_thread.run_sync(step.require_decided)
    if_required = work.if_required and not await anyio.to_thread.run_sync(_renews, step)
    failure = await anyio.to_thread.run_sync(lambda: _check_host(host, if_required=if_required))
    return Outcome(False, failure.code, failure.reason) if failure else Outcome()


async def _reboot(step: Step) -> Outcome:
    outcome = await KeadmRunner(step, _resume, is_untouched=lambda *_: True).upgrade(_request_reboot)
    if outcome.ok or outcome.code in (ReasonCode.HOOK_FAILED, ReasonCode.RENEWAL_FAILED, ReasonCode.NOT_RENEWED):
        return outcome
    return replace(outcome, code=ReasonCode.REBOOT_FAILED)


def _request_reboot(keadm: KeadmRunner) -> AttemptResult | None:
    if keadm.record() is None and (failure := _check_host(keadm.host, if_required=False)):
        return AttemptResult("RollBack", False, failure.code, failure.reason)
    _resume(keadm, undo=False)
    return None


def _resume(keadm: KeadmRunner, undo: bool) -> None:
    renews = _renews(keadm.step) or UNSET
    keadm.write(
        undo=undo,
        from_version=_NO_VERSION,
        to_version=_NO_VERSION,
        digest="",
        work="Reboot",
        renews_certificates=renews,
    )
    keadm.start()


KIND = Kind(
    steps={PREFETCH: _check, CHECK: _check, UPGRADE: _reboot},
    workflow=lambda attempt, _: RenewalWorkflow(attempt) if is_renewal(attempt) else RebootWorkflow(attempt),
    may_reboot=lambda _: True,
    subject="a reboot",
    success="The host has rebooted.",
)
