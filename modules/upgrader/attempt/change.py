"""The part of an attempt that differs between its kinds: what is changed while the service is stopped, and its undoing.

The executor owns the order of the phases, the record's writes, the service and the result. It calls a `Change` from
the phases. Every method may run again after a power cut, and fails its phase by raising BeehiveError or OSError.
"""

import abc
import errno
from collections.abc import Callable
from typing import Protocol

from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Plan, Record
from modules.upgrader.host.host import Host

MANUAL_LIMIT = 600.0
"""The bound on the unit's start and stop timeouts when there is no job whose timeout applies."""


class Attempt(Protocol):
    """What a change sees of its executor. What it puts into `record` is persisted when its phase ends."""

    host: Host
    key: str
    record: Record


class Change(abc.ABC):
    """What one attempt changes on the host. The methods that are not abstract have defaults that do nothing."""

    def __init__(self, attempt: Attempt) -> None:
        self.attempt = attempt
        self.host = attempt.host
        self.layout = attempt.host.layout
        self.files = attempt.host.files

    @property
    def record(self) -> Record:
        """The attempt's record."""
        return self.attempt.record

    @record.setter
    def record(self, record: Record) -> None:
        self.attempt.record = record

    @property
    def plan(self) -> Plan:
        """The attempt's plan."""
        return self.attempt.record.plan

    def making_space(self, write: Callable[[], None]) -> None:
        """Call `write`. If the disk is full, call `make_space` and try again."""
        try:
            write()
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT) or not self.make_space():
                raise
            write()

    # ---- State ------------------------------------------------------------------------------------------------------

    @abc.abstractmethod
    def observe(self) -> tuple[bool, bool]:
        """Return whether the disk holds the old state, and whether it holds the new one."""

    def is_partly_applied(self) -> bool:
        """Return whether an interrupted `apply` may have changed something, although `observe` finds the old state."""
        return False

    def interrupt(self) -> str:
        """End what an interrupted `apply` has left running. Return a problem if that is impossible."""
        return ""

    def applies_while_running(self) -> bool:
        """Return whether `apply` needs no stopped service, so that the downtime is that of one restart."""
        return False

    def applies_at_boot(self) -> bool:
        """Return whether `apply` works early in the boot, before other services run."""
        return True

    # ---- Forward ----------------------------------------------------------------------------------------------------

    @abc.abstractmethod
    def prepare(self) -> None:
        """Do everything that is slow or may fail while the service still runs."""

    def before_stop(self) -> None:
        """Finish the preparation, now that the record says whether the service was healthy."""
        return

    @abc.abstractmethod
    def save(self) -> None:
        """Save what can be saved reliably only while the service is stopped."""

    def check(self) -> None:
        """Require that what `apply` installs is still what was prepared."""
        return

    @abc.abstractmethod
    def apply(self) -> None:
        """Make the change, atomically and durably."""

    @abc.abstractmethod
    def verify_new(self, on_active: Callable[[], None]) -> None:
        """Require that the service works with the change. `on_active` is called once its process runs."""

    # ---- Back -------------------------------------------------------------------------------------------------------

    def keep(self) -> None:
        """Save what a requested rollback is about to replace."""
        return

    @abc.abstractmethod
    def restore(self) -> None:
        """Undo the change while the service is stopped, however much of it was made."""

    @abc.abstractmethod
    def verify_old(self, on_active: Callable[[], None]) -> None:
        """Require that the service works again."""

    @abc.abstractmethod
    def fall_back(self, following: Phase, problem: str) -> Record | None:
        """Return the record changed to restore something else, if the rollback is of no use and there is a choice."""

    @abc.abstractmethod
    def repair_command(self) -> str:
        """Return the command with which an administrator repairs a rollback that could not restore everything."""

    def make_space(self) -> bool:
        """Delete what a rollback does not need from a full disk, and return whether there was anything."""
        return False

    # ---- End --------------------------------------------------------------------------------------------------------

    @abc.abstractmethod
    def release(self) -> None:
        """Remove temporary files, before the result is recorded."""

    def conclude(self, result: AttemptResult) -> AttemptResult:
        """Return the result to record, which differs if the rollback has deliberately left something in place."""
        return result

    def clean_up(self, *, restored: bool) -> None:
        """Delete what the result has made unnecessary. `restored` means that only the start of the service failed."""
        del restored
