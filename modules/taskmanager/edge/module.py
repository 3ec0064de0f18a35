"""The I/O loop of a node's task manager: receive a message, save the new state, then act.

All state is one journal record. `_apply` is the only method that sends an attempt's commands, and it saves the record
first, so a restart after a power cut at any point can find out what had been started. `fallback.py` says what happens
if the record cannot be saved.
"""

import contextlib
import logging
import math
from collections.abc import Callable

from msgspec import UNSET

from beehive.environment import Environment
from beehive.journal import Journal
from beehive.message import Lagged, ModuleFailed
from beehive.messages.attempts import ListAttempts
from beehive.messages.host import (
    ConfirmationGiven,
    FindLastResult,
    Inspect,
    LastResultFound,
    ObservedState,
    RunPrefetch,
    RunStep,
    StepDone,
    StepProgress,
    StopStep,
    WatchStep,
)
from beehive.messages.logins import GiveLogins
from beehive.messages.tasks import CancelTask, PrefetchTask, RejectTask, ReportAck, RollBackTask, StartTask, TaskReport
from beehive.messages.uplink import CloudReached, SendToCloud
from beehive.module import Endpoint
from modules.taskmanager.config import EdgeConfig
from modules.taskmanager.edge.clock import host_moment
from modules.taskmanager.edge.fallback import encoding_problem, without_journal, without_unencodable
from modules.taskmanager.edge.handlers import pause, step
from modules.taskmanager.edge.recovery import resume
from modules.taskmanager.edge.reports import summarize
from modules.taskmanager.edge.state import Decision, Moment, Policy, Record, stamped

RECORD = "attempt"
"""The key of the record in the journal."""

_RUNS_STEPS = "upgrader"

_log = logging.getLogger(__name__)


class EdgeTaskManager:
    """The module that runs a node's attempts. `handlers`, `state_machine` and `recovery` make its decisions."""

    accepts = (
        StartTask,
        CancelTask,
        RollBackTask,
        RejectTask,
        ReportAck,
        StepDone,
        ConfirmationGiven,
        CloudReached,
        Lagged,
        ListAttempts,
        ModuleFailed,
        StepProgress,
        LastResultFound,
        PrefetchTask,
    )
    sends = (RunStep, WatchStep, StopStep, RunPrefetch, GiveLogins, FindLastResult, SendToCloud)
    asks = (Inspect,)

    def __init__(
        self,
        config: EdgeConfig,
        environment: Environment,
        journal: Journal,
        moment: Callable[[float], Moment] = host_moment,
    ) -> None:
        self._config = config
        self._environment = environment
        self._journal = journal
        self._moment = moment
        self._policy = Policy(
            confirmation_limit=float(config.confirmation_limit),  # msgspec cannot encode a subclass of float
            lease_retry_interval=config.lease_retry_interval,
            stop_retry_interval=config.stop_retry_interval,
        )
        self._record = Record()
        """The current state. It is ahead of `_saved` while the journal cannot be written."""
        self._saved: Record | None = None
        """The record that the journal holds, or None if it holds none."""
        self._timer_at: float | None = None
        """When the timer fires, in seconds on the boot clock, or None if it is not set."""
        self.warning = ""
        """For `/readyz?verbose`: why the journal cannot be written at present."""

    async def run(self, endpoint: Endpoint) -> None:
        """Resume any interrupted attempt, then handle messages."""
        self._record = self._load()
        endpoint.ready()
        await self._resume(endpoint, restarted=True)
        async for envelope in endpoint.messages(until=self._wake_at):
            body = envelope.body if envelope else None
            if envelope and isinstance(body, ListAttempts):
                endpoint.reply(envelope, summarize(self._record, self._now()))
            elif isinstance(body, PrefetchTask):
                attempt = self._record.attempt
                await endpoint.send(RunPrefetch(task=body, busy=attempt.job if attempt else ""))
            elif isinstance(body, Lagged):
                await self._resume(endpoint, restarted=False)
            elif isinstance(body, ModuleFailed):
                if body.module == _RUNS_STEPS:  # the restarted upgrader does not know the step in progress
                    await self._resume(endpoint, restarted=True)
            else:
                if isinstance(body, StartTask) and body.logins is not UNSET:
                    await endpoint.send(GiveLogins(uid=body.uid, attempt=body.attempt, logins=body.logins))
                await self._apply(endpoint, step(self._record, body, self._now(), self._policy))

    def _load(self) -> Record:
        """Load the record. An unusable one is quarantined, and the next attempt reports that to the cloud."""
        record = self._journal.load(RECORD, Record)
        if record and record.schema > stamped(record).schema:
            where = f"{RECORD}.json in {self._journal.directory}"
            self._journal.quarantine(RECORD, f"{where} was written by a newer version (schema {record.schema})")
            record = None
        if not self._journal.problems:
            self._saved = record
            return record or Record()
        fault = self._journal.problems[-1]
        _log.warning("the journal was damaged, so the agent starts with an empty one: %s", fault)
        return Record(fault=fault)

    async def _resume(self, endpoint: Endpoint, restarted: bool) -> None:
        """Ask the upgrader for the host's state, and continue the current attempt from there.

        `restarted` says that the step in progress was lost. It is False if this module has only missed some events.
        """
        observed: ObservedState | None = None
        if attempt := self._record.attempt:
            spec = attempt.spec
            request = Inspect(
                uid=attempt.uid, attempt=attempt.attempt, version=spec.version, target=spec.target, work=spec.work
            )
            observed = await endpoint.ask(request, timeout=self._config.inspect_timeout)
        await self._apply(endpoint, resume(self._record, observed, self._now(), self._policy, restarted))
        if self._record.fault:
            await endpoint.send(FindLastResult())

    async def _apply(self, endpoint: Endpoint, decision: Decision) -> None:
        """Save the decision's record, then send its commands, and set the timer."""
        if encoding_error := encoding_problem(decision):
            _log.error("a report or the journal record cannot be encoded: %s", encoding_error)
            decision = without_unencodable(self._record, decision, encoding_error, self._now())
        save_error = self._save(decision.record)
        if save_error:
            decision = without_journal(self._record, decision, save_error, self._now())
            self._discard_stale(decision.record)
        _log_transition(self._record, decision)
        self._record = decision.record
        for effect in decision.effects:
            await endpoint.send(effect)
        seconds = pause(self._record, self._now(), self._policy)
        if save_error:  # The timer must fire in time to try saving again.
            seconds = min(self._config.save_retry_interval, seconds if seconds is not None else math.inf)
        self._timer_at = None if seconds is None else self._now().uptime + seconds

    def _save(self, record: Record) -> str | None:
        """Save the record if it has changed. Return the error if that fails."""
        if record == self._saved:
            return None
        try:
            self._journal.save(RECORD, stamped(record))
        except OSError as error:
            problem = f"the journal in {self._journal.directory} cannot be written: {error.strerror or error}"
            if problem != self.warning:
                _log.warning("%s", problem)
            self.warning = problem
            return problem
        self._saved = record
        self.warning = ""
        return None

    def _discard_stale(self, record: Record) -> None:
        """Delete the journal's record if it still shows an attempt that has ended before changing the host.

        This is called when `record` could not be saved. A restarted agent would otherwise resume that attempt, and
        upgrade the host although the cloud was told of a failure. Deleting a file also works on a full disk.
        """
        saved = self._saved.attempt if self._saved else None
        if saved and record.attempt is None and not saved.may_have_changed_host:
            with contextlib.suppress(OSError):
                self._journal.forget(RECORD)
                self._saved = None

    def _now(self) -> Moment:
        return self._moment(self._environment.now())

    def _wake_at(self) -> float | None:
        """Return the timer's wall-clock time. It is recomputed from the boot clock, since the wall clock may jump."""
        if self._timer_at is None:
            return None
        now = self._now()
        return now.wall + max(0.0, self._timer_at - now.uptime)


def _log_transition(before: Record, decision: Decision) -> None:
    """Log the start and the end of an attempt."""
    old = before.attempt
    new = decision.record.attempt
    if new is not None and (old is None or not old.is_of(new.uid, new.attempt)):
        _log.info("upgrade started", extra={"job": new.job, "attempt": new.attempt, "version": new.spec.version})
    if old is None or new is not None:
        return
    for effect in decision.effects:
        outcome = effect.body if isinstance(effect, SendToCloud) else None
        if isinstance(outcome, TaskReport) and outcome.final and outcome.uid == old.uid:
            about = {"job": outcome.job, "attempt": outcome.attempt, "code": outcome.code, "reason": outcome.reason}
            _log.info("upgrade ended", extra={key: value for key, value in about.items() if value != ""})
