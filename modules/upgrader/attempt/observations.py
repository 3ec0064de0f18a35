"""Observes on the host the facts that the state machine asks for."""

from collections.abc import Callable
from functools import cached_property

from modules.upgrader.attempt.change import Change, Fallbacks, Restorer
from modules.upgrader.attempt.executor import Attempt, Part
from modules.upgrader.attempt.hooks import AFTER_INSTALL, BEFORE_STOP, HookRunner
from modules.upgrader.attempt.phases import Observed, Phase
from modules.upgrader.attempt.record import Record
from modules.upgrader.attempt.transitions import Fact
from modules.upgrader.host.services.service import Status


class HostObservations(Part):
    """The observations for one decision. Each is made when it is first needed, and none changes the host.

    `problem` is why the last phase has failed. `undo` says that the attempt is to be rolled back.
    """

    def __init__(
        self,
        attempt: Attempt,
        change: Change,
        restorer: Restorer,
        fallbacks: Fallbacks,
        *,
        problem: str | None = None,
        undo: bool = False,
    ) -> None:
        super().__init__(attempt)
        self._change = change
        self._fallbacks = fallbacks
        hooks = HookRunner(attempt)
        self._facts: dict[Fact, Callable[[], bool]] = {
            Fact.UNDO_REQUESTED: lambda: undo,
            Fact.OLD_INSTALLED: lambda: self._disk.old,
            Fact.NEW_INSTALLED: lambda: self._disk.new,
            Fact.PARTLY_CHANGED: lambda: self._disk.partial,
            Fact.SERVICE_ACTIVE: lambda: self._status.active,
            Fact.SERVICE_ENDED: self._has_ended,
            Fact.STARTED_SINCE_STOP: self._was_started,
            Fact.SERVICE_HEALTHY: lambda: self.host.is_healthy(self.record.probes),
            Fact.REPLACED_WAS_HEALTHY: fallbacks.restores_healthy_version,
            Fact.HAS_BEFORE_STOP: lambda: hooks.has(BEFORE_STOP),
            Fact.HAS_AFTER_INSTALL: lambda: hooks.has(AFTER_INSTALL),
            Fact.DATASTORE_TOO_NEW: lambda: self.datastore_obstacle is not None,
        }
        self._proposers: dict[Fact, Callable[[], Record | None]] = {
            Fact.OTHER_SETTINGS: restorer.with_other_settings,
            Fact.REPLACEMENT_BACKUP: fallbacks.replacement_backup,
            Fact.NEXT_BACKUP: lambda: fallbacks.next_backup(self.record.rollback_error or problem or ""),
        }
        self._proposals: dict[Fact, Record | None] = {}

    def holds(self, fact: Fact) -> bool:
        """Return whether the fact is true."""
        if fact in self._proposers:
            return self.proposal(fact) is not None
        return self._facts[fact]()

    def proposal(self, fact: Fact) -> Record | None:
        """Return the record that comes with the fact, or None if the fact is not true."""
        if fact not in self._proposals:
            self._proposals[fact] = self._proposers[fact]()
        return self._proposals[fact]

    @cached_property
    def datastore_obstacle(self) -> str | None:
        """Why the version that this phase works towards cannot start on the service's datastore, if it cannot."""
        version = self.plan.to_version if self.record.phase is Phase.PREPARE else self.plan.backup
        return self._fallbacks.datastore_obstacle(version)

    @cached_property
    def _disk(self) -> Observed:
        return self._change.observe()

    @cached_property
    def _status(self) -> Status:
        return self.host.status()

    def _was_started(self) -> bool:
        """Return whether anyone has started the service since keadm stopped the old version."""
        return bool(self._status.run) and self.record.last_run not in (None, self._status.run)

    def _has_ended(self) -> bool:
        """Return whether the service is down, and its manager knows its exit status or saw it start after the stop."""
        status = self._status
        return not status.active and (status.exit_code is not None or status.signal > 0 or self._was_started())
