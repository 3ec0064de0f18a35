"""The workflow that changes one service: prepare, stop, apply, start and verify, and roll back if any of that fails.

Its `Change` says what is changed and undone. The workflow observes, asks `state_machine.py` and acts.
"""

import contextlib
from collections.abc import Callable
from functools import partial
from typing import NoReturn

from msgspec.structs import replace

from beehive.api.objects.reasons import ReasonCode
from beehive.api.objects.remarks.codes import RemarkCode
from beehive.api.values.limits import MAX_LOG_LINES
from beehive.errors import BeehiveError, RejectedError
from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.change import Change, Fallbacks, Point, Restorer, Verifier
from modules.upgrader.attempt.components import Components
from modules.upgrader.attempt.deferral import DeferredError
from modules.upgrader.attempt.downtime import Downtime
from modules.upgrader.attempt.executor import Attempt, Part
from modules.upgrader.attempt.hooks import (
    AFTER_INSTALL,
    AFTER_ROLLBACK,
    AFTER_START,
    BEFORE_STOP,
    HookError,
    HookRunner,
)
from modules.upgrader.attempt.lost_link import Link, start_with_link
from modules.upgrader.attempt.observations import HostObservations
from modules.upgrader.attempt.passed_probes import PassedProbes
from modules.upgrader.attempt.permission import NoPermissionError, require_permission
from modules.upgrader.attempt.phases import TERMINAL, Phase
from modules.upgrader.attempt.pod_probe import PodProbe
from modules.upgrader.attempt.pod_volumes import PodVolumes
from modules.upgrader.attempt.record import delete_record
from modules.upgrader.attempt.related_units import RelatedUnits
from modules.upgrader.attempt.remarks import ON_PROCESSES
from modules.upgrader.attempt.result import result_of
from modules.upgrader.attempt.state_machine import NextState, next_state, work_in_phase
from modules.upgrader.attempt.stopping import Stopping
from modules.upgrader.attempt.transitions import Effect, Result, Work
from modules.upgrader.attempt.verify import baseline, verify_repair
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.services.boot_order import order_recovery, remove_cycles
from modules.upgrader.host.services.process import boot_id, uptime
from modules.upgrader.host.system import reboots
from modules.upgrader.pods import endangered
from modules.upgrader.redaction import describe_error, log_excerpt, sanitised

_ON_DISK = frozenset({Phase.STOP, Phase.SAVE, Phase.SWAP, Phase.UNDO_STOP, Phase.UNDO_KEEP, Phase.UNDO_RESTORE})
"""The phases that need only a stopped service, and can therefore run at boot."""


def _result_of_phase(error: Exception | None) -> Result:
    if error is None:
        return Result.OK
    if isinstance(error, HookError):
        return Result.HOOK_FAILED
    return Result.BLOCKED if isinstance(error, reboots.BlockedError) else Result.FAILED


class ServiceWorkflow(Part):
    """The phases of a change to the target's service.

    `amend_result` may replace the result, if the rollback has deliberately left something in place. `takes_back` says
    that the change itself undoes an earlier one.
    """

    def __init__(
        self,
        attempt: Attempt,
        change: Change,
        verifier: Verifier,
        restorer: Restorer,
        *,
        fallbacks: Fallbacks | None = None,
        amend_result: Callable[[AttemptResult], AttemptResult] = lambda result: result,
        takes_back: bool = False,
    ) -> None:
        super().__init__(attempt)
        self.change = change
        self.verifier = verifier
        self._restorer = restorer
        self._fallbacks = fallbacks or Fallbacks()
        self._amend_result = amend_result
        self.hooks = HookRunner(attempt)
        self._related = RelatedUnits(attempt)
        self._stopping = Stopping(attempt)
        self._pods = PodProbe(attempt)
        self._volumes = PodVolumes(attempt)
        self._takes_back = takes_back
        self._is_refused = False  # True if a beforeStop hook has ended the attempt.
        self._is_applied = False  # True if an earlier run made the change, but its afterInstall hooks did not finish.
        usual_work: dict[Phase, Callable[[], None]] = {
            Phase.PREPARE: self._prepare,
            Phase.STOP: self._stop,
            Phase.SAVE: partial(self._run_steps, Point.STOPPED),
            Phase.SWAP: self._swap,
            Phase.START: self._start,
            Phase.VERIFY: self._verify_new,
            Phase.UNDO_STOP: self._stop_failed,
            Phase.UNDO_KEEP: partial(self._run_steps, Point.BEFORE_REQUESTED_RESTORE),
            Phase.UNDO_RESTORE: self._restore,
            Phase.UNDO_START: self._start,
            Phase.UNDO_VERIFY: self._verify_old,
        }
        self.phases: dict[Phase, Callable[[], None]] = {
            phase: partial(self._perform, work) for phase, work in usual_work.items()
        }

    def _perform(self, usual_work: Callable[[], None]) -> None:
        """Do the usual work of the current phase, unless the state machine prescribes something else."""
        observed = self._observe()
        match work_in_phase(self.record, observed):
            case Work.USUAL:
                usual_work()
            case Work.FAIL:
                raise RejectedError(observed.datastore_obstacle or "")
            case Work.START_INSTALLED:
                with contextlib.suppress(BeehiveError):  # The result already says why this version has failed.
                    self.host.services.start(self._stopping.service())

    def _run_steps(self, point: Point) -> None:
        for at, step in self.change.extra_steps:
            if at is point:
                step()

    # ---- Phase transitions ------------------------------------------------------------------------------------------

    def resume(self, *, undo: bool) -> None:
        self.hooks.interrupt()
        try:
            if self.record.phase is Phase.SWAP:
                self._run_steps(Point.INTERRUPTED)
        except RejectedError as error:
            undo = True
            self.record = replace(self.record, reason=self.record.reason or error.reason)
        state = next_state(self.record, Result.INTERRUPTED, self._observe(undo=undo))
        self._is_applied = state.effect is Effect.SKIP_APPLY
        self._enter(state)

    def can_run_at_boot(self) -> bool:
        """Return whether the record's phase can run early in the boot, before any service.

        A change with `afterInstall` hooks is not applied then: they may need other services, and the new version must
        not start without them.
        """
        if self.record.phase is Phase.SWAP and not self._is_applied:
            return self.change.applies_at_boot and not self.hooks.has(AFTER_INSTALL)
        return self.record.phase in _ON_DISK

    def advance(self, error: Exception | None) -> None:
        """Move the record to the phase that follows the one that has just ended. Raises DeferredError.

        The attempt is deferred if an inhibitor blocks its reboot, or if a `beforeStop` hook asks for that and the
        earlier hooks can be reversed. Any other failure of such a hook ends it as refused.
        """
        problem = sanitised(describe_error(error)) if error else None
        state = next_state(self.record, _result_of_phase(error), self._observe(problem=problem), problem)
        if state.effect is Effect.DEFER and isinstance(error, reboots.BlockedError):
            self._defer(error.reason)
        if state.effect is Effect.REFUSE and isinstance(error, HookError):
            if error.deferral:
                cleanup_failure = self._after_rollback()  # It reverses what the hooks before this one have done.
                if cleanup_failure is None:
                    self._defer(error.deferral)
            self._is_refused = True
        self._enter(state)

    def handle_unwritable(self, error: OSError) -> None:
        problem = f"keadm's record cannot be written: {error.strerror}"
        had_ended = self.record.phase in TERMINAL
        self._enter(next_state(self.record, Result.UNWRITABLE, self._observe(problem=problem), problem))
        if not had_ended:
            self.attempt.save_if_possible()

    def _observe(self, *, problem: str | None = None, undo: bool = False) -> HostObservations:
        return HostObservations(self.attempt, self.change, self._restorer, self._fallbacks, problem=problem, undo=undo)

    def _enter(self, state: NextState) -> None:
        self.record = state.record
        if state.is_restored:
            self.attempt.is_restored = True

    def _defer(self, why: str) -> NoReturn:
        """Delete the record, so that the attempt can begin again later, and raise DeferredError."""
        with contextlib.suppress(OSError):
            self._run_steps(Point.BEFORE_END)
        delete_record(self.files, self.layout, self.attempt.key)
        raise DeferredError(why)

    def _after_rollback(self) -> HookError | None:
        """Run the `afterRollback` hooks if a hook or keadm has touched the service. Return their failure, if any."""
        try:
            if self.record.prepared_by_hooks or self.record.stopped_at:
                self.hooks.run(AFTER_ROLLBACK)
        except HookError as error:
            return error
        return None

    def conclude(self) -> AttemptResult:
        """Finish the work of the terminal phase, and return the attempt's result.

        A failing `afterRollback` hook still turns a successful rollback into a failed one. A failed rollback names the
        command that repairs the host.
        """
        repair = ""
        self._volumes.finish()
        Link(self.attempt).name_evicted()
        self._related.finish(has_failed=self.record.phase is Phase.ROLLBACK_FAILED)
        if self.record.phase is Phase.ROLLBACK_FAILED:
            repair = self.verifier.repair_command()
        elif self.record.phase is Phase.ROLLED_BACK:
            hook_failure = self._after_rollback()
            if hook_failure:
                repair = hook_failure.command
                self.record = replace(self.record, phase=Phase.ROLLBACK_FAILED, rollback_error=hook_failure.reason)
        if self.record.phase is not Phase.ROLLBACK_FAILED:
            self._stopping.report_leftovers()
        remove_cycles(self.host)  # The unit may have changed.
        result = result_of(self.record, self.host.installed_or_none(), self.host.running_or_none(), repair)
        if result.ok and not result.code:  # Every reader of the result must see that it is no success.
            result = replace(result, remarks=tuple(self.record.remarks_with(RemarkCode.STILL_FAILING)))
        if self._is_refused and result.ok:
            # KubeEdge's report to the cloud would call it a rollback, so only the agent reports it.
            result = replace(result, code=ReasonCode.HOOK_FAILED)
            self.record = replace(self.record, acknowledged=True)
        result = self._amend_result(replace(result, log=self._log_of(result)))
        with contextlib.suppress(OSError):
            self._run_steps(Point.BEFORE_END)
        return result

    def _log_of(self, result: AttemptResult) -> tuple[str, ...]:
        """Return the log that explains a failure. If the rollback failed too, half of it is the old version's."""
        if result.ok and not result.code:
            return ()
        hooks = self.record.hook_log
        if self.record.log:  # Leave room for the service's log.
            hooks = hooks[-MAX_LOG_LINES // 2 :]
        remarks = map(str, self.record.remarks_with(*ON_PROCESSES))  # The reason may have no room left for them.
        return (*self._service_log(result), *hooks, *remarks)[-MAX_LOG_LINES:]

    def _service_log(self, result: AttemptResult) -> tuple[str, ...]:
        """Return the failed version's log, followed by the current log if the rollback has failed too."""
        if result.ok:
            return self.record.log
        half = MAX_LOG_LINES // 2
        latest = log_excerpt(self.host.log_tail(self.host.service, MAX_LOG_LINES))
        if latest == self.record.log or not self.record.log:
            return latest
        earlier = self.record.log[-(half - 1) :]  # The separator takes one line.
        return (*earlier, "--- after the rollback ---", *latest[-half:])

    def clean_up(self) -> None:
        self._run_steps(Point.ENDED)

    # ---- Forward phases ---------------------------------------------------------------------------------------------

    def _prepare(self) -> None:
        """Do everything that is slow or may fail while the service still runs."""
        plan = self.plan
        is_requested_rollback = plan.is_rollback
        was_running = self.host.current_or_none().running
        self.change.prepare()
        self._run_steps(Point.PREPARED)
        order_recovery(self.host)

        # Find out which probes pass now. Only those can cause a rollback.
        goes_forward = not is_requested_rollback
        probes, ignored = baseline(self.host, wait=goes_forward, by_job=goes_forward and bool(plan.job))
        PassedProbes(self.host).note(plan.from_version, probes)
        was_running = was_running or self.host.current_or_none().running  # It may have been starting.
        status = self.host.services.status(self.host.service)
        local_probes = {probe for probe in self.host.probes(status) if probe.is_local}
        self.record = replace(self.record, was_healthy=was_running and local_probes <= set(probes))
        if plan.changes_program and self.host.config.target.reboot != "Never":
            reboots.check_possible(self.host.config)
            Components(self.attempt).note()
        # Hooks cannot veto a rollback that repairs an unhealthy service or undoes a job's upgrade.
        # A rollback in a job's name undoes that job's upgrade, unless the job itself asks for a rollback.
        undoes_job = bool(plan.job) and not plan.operation.is_rollback_job
        if is_requested_rollback and (undoes_job or not self.record.was_healthy):
            self._before_repair()
        else:
            self._check_uninhibited()
            self._check_endangered()
            self.hooks.run(BEFORE_STOP)
        self._run_steps(Point.BEFORE_STOP)
        self._stopping.note_healthy_run()
        self.record = replace(self.record, probes=probes, ignored_probes=ignored)
        Link(self.attempt).note()
        self._pods.note()
        if goes_forward and not self._takes_back:
            self._pods.check_placement()
        self._volumes.prepare(takes_back=self._takes_back)
        # This comes last, so that the permission is seconds old at the stop. What has begun to stop must be finished.
        if self.record.last_run is None and not (is_requested_rollback and undoes_job):
            self._require_permission()

    def _require_permission(self) -> None:
        """Raise NoPermissionError with the preparations reversed, unless the cloud lets this host stop."""
        try:
            require_permission(self.host, self.plan)
        except NoPermissionError:
            if failure := self._after_rollback():
                raise failure from None
            raise

    def _check_uninhibited(self) -> None:
        """Raise BlockedError if an inhibitor would block this attempt's reboot, and nothing has been touched yet."""
        if not self.plan.changes_program or self.host.config.target.reboot == "Never":
            return
        is_untouched = self.record.starts <= 1 and not self.record.boots
        if not is_untouched:
            return
        inhibitor = reboots.inhibitor(self.host)
        if inhibitor and reboots.is_wanted(self.host):
            raise reboots.BlockedError(inhibitor)

    def _check_endangered(self) -> None:
        """Raise BlockedError or RejectedError if Pods would lose their data, and nothing has been touched yet."""
        if self.plan.is_rollback or self._takes_back or self.record.starts > 1 or self.record.boots:
            return
        endangered.check_held(self.host)
        if self.plan.changes_program:
            endangered.check_static(self.host, self.plan.from_version, self.plan.to_version)

    def _stop(self) -> None:
        """Stop the service, and record when the downtime began.

        On the way forward, the service keeps running if the change can be applied meanwhile.
        """
        self._related.note()
        self._volumes.note()
        if not self.record.stopped_at:
            self.record = replace(self.record, stopped_at=uptime(), stopped_boot=boot_id())
        previous_run = self.record.last_run
        if self.record.phase is Phase.STOP and self.change.applies_while_running:
            self.record = replace(self.record, last_run=self.host.services.status(self.host.service).run)
        else:
            self._stop_service()
        if self.record.phase is Phase.STOP:
            self._stopping.begin_release()

        # `previous_run` is the run that an earlier stop has recorded. Another run shows a start between the two stops.
        was_started_since = self.record.last_run not in ("", previous_run)
        if was_started_since:  # That may have been the new version, which may have written to the data.
            self.record = replace(self.record, data_untouched=False)

    def _stop_service(self) -> None:
        """Stop the service and record its last run, so that any later start can be detected."""
        Downtime(self.attempt).note(is_up=False)
        status = self._related.stop(self._stopping.service())  # This may add a remark to the record.
        self.record = replace(self.record, last_run=status.run)

    def _swap(self) -> None:
        """Apply the change, and run the `afterInstall` hooks while the service is stopped."""
        if not self._is_applied:
            self._apply()

        # The service may have kept running during the change. The hooks may alter the data, which a rollback must then
        # restore.
        if self.hooks.has(AFTER_INSTALL):
            self._stop_service()
            self.record = replace(self.record, data_untouched=False)
            self.hooks.run(AFTER_INSTALL)

    def _apply(self) -> None:
        """Make the change. If it needs a stopped service and that has run again, first stop it and save it again."""
        self._run_steps(Point.BEFORE_APPLY)
        status = self.host.services.status(self.host.service)
        if self.change.applies_while_running:
            self.record = replace(self.record, last_run=status.run)
        elif status.active or status.run != self.record.last_run:  # The old version was started again in the meantime.
            self._stop_service()
            self._stopping.begin_release()
            self._run_steps(Point.STOPPED)
            self.attempt.save()
        self.change.apply()

    def before_start(self) -> None:
        with contextlib.suppress(OSError):
            self._run_steps(Point.BEFORE_START)

    def _start(self) -> None:
        """Reboot if that is needed, and start the service. A process of the replaced version is stopped first."""
        self.before_start()
        try:
            self._reboot_if_needed()
        except (BeehiveError, OSError) as error:
            if self.record.phase is Phase.START:
                raise
            self.record = replace(self.record, rollback_error=describe_error(error))  # The service must still start.
        services = self.host.services
        service = self._stopping.service()
        status = services.status(service)
        is_old_run = status.active and status.run == self.record.last_run

        # The change was applied while the old process kept running. The downtime begins only now, with one restart.
        if is_old_run and self.record.phase is Phase.START and self.change.applies_while_running:
            self.record = replace(self.record, stopped_at=uptime(), stopped_boot=boot_id())
            self._stopping.begin_release()
            start_with_link(self.attempt, partial(self._volumes.start, partial(services.restart, service)))
            return
        # A running service must restart if it runs a replaced program, or if its sockets have to be opened first.
        if status.active and (not self.host.runs_installed(status) or self._related.closed_sockets()):
            self._stop_service()
            self.attempt.save()
        start_with_link(self.attempt, partial(self._volumes.start, partial(self._related.start, service)))

    def _reboot_if_needed(self) -> None:
        """Reboot at most once on the way forward, and at most once on the way back."""
        record = self.record
        boot = self.host.boot()
        forward = record.phase is Phase.START
        requesting_boot = record.reboot_from if forward else record.rollback_reboot_from
        if requesting_boot:  # The reboot has been requested already.
            reboots.check_rebooted(self.host, requesting_boot)
            return

        # An upgrade and a requested rollback install a version, so they reboot if the target's `reboot` asks for that.
        # An automatic rollback reboots only if the host has booted with the new version.
        installs = record.plan.changes_program and (forward or record.plan.is_rollback)
        has_booted_new = not forward and record.reboot_from not in ("", boot)
        if has_booted_new or (installs and reboots.is_wanted(self.host)):
            if forward:  # If the target is another service, only this reboot stops the host's etcd member.
                require_permission(self.host, self.plan, reboots.max_wait(self.host.config))
            reboots.reboot(self.host, reboots.max_wait(self.host.config), self._record_reboot)

    def _record_reboot(self) -> None:
        """Persist the ID of the current boot just before the reboot, so that keadm can tell later that it happened."""
        record = self.record
        boot = self.host.boot()
        forward = record.phase is Phase.START
        record = replace(record, reboot_from=boot) if forward else replace(record, rollback_reboot_from=boot)
        # This reboot is no interruption, so the boot and the start that follow it must not be counted.
        self.record = replace(record, boots=record.boots - 1, starts=record.starts - 1)
        self.attempt.save()

    def _verify_new(self) -> None:
        self._run_steps(Point.STARTED)
        self._pods.verify(partial(self.verifier.verify_new, self._related.start_rest), takes_back=self._takes_back)
        self._volumes.verify()
        if self.record.reboot_from:
            Components(self.attempt).wait()
        verify_repair(self.attempt, self.plan.to_version)
        self._run_steps(Point.VERIFIED)
        if self.hooks.has(AFTER_START):
            self.record = replace(self.record, prepared_by_hooks=False)
            self.hooks.run(AFTER_START)

    # ---- Rollback phases --------------------------------------------------------------------------------------------

    def _stop_failed(self) -> None:
        """Stop the version that is being rolled back, after reading its log while it is still the latest."""
        if not self.record.log:
            self.record = replace(self.record, log=log_excerpt(self.host.log_tail(self.host.service, MAX_LOG_LINES)))

        # A running service gets its `beforeStop` hooks again, unless their effect from the way forward still lasts.
        if self.hooks.has(BEFORE_STOP) and not self.record.prepared_by_hooks and self.host.status().active:
            self._before_repair()
        self._stop()

    def _restore(self) -> None:
        """Restore while nothing of the service runs. A process that cannot be stopped does not prevent that."""
        if self.host.status().active:  # Somebody has started it again.
            with contextlib.suppress(BeehiveError, OSError):
                self._stop()
        self._stopping.clear_for_restore()
        try:
            self._restorer.restore(self.change)
        finally:
            self._stopping.begin_release()

    def _before_repair(self) -> None:
        """Run the `beforeStop` hooks, which cannot prevent the rollback of a version that has failed."""
        try:
            self.hooks.run(BEFORE_STOP)
        except HookError as error:
            keadm_log.warning("%s; the rollback continues", error.reason)

    def _verify_old(self) -> None:
        self._pods.verify(partial(self.verifier.verify_old, self._related.start_rest))
        if self.record.rollback_reboot_from:
            Components(self.attempt).wait()
        if self.plan.is_rollback and not self.plan.operation.is_revert and not self.record.fallback:
            verify_repair(self.attempt, self.plan.backup)
