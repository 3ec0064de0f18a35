"""keadm's state machine: its phases, their transitions, and where a restarted keadm resumes. It does no I/O.

An upgrade prepares, stops the service, completes the backup, replaces the binary (`swap`), starts and verifies. A
rollback stops, restores, starts and verifies. Before the swap the only change is that the service may be stopped, so
rolling back just starts it. A requested rollback also saves what it replaces (see `manual_rollback.py`). A single
program without data keeps running until `start`, which then restarts it.
"""

import enum
from collections.abc import Mapping
from types import MappingProxyType

from msgspec import Struct


class Phase(enum.Enum):
    """The phase that an attempt has entered. The last three are terminal."""

    PREPARE = "prepare"
    STOP = "stop"
    SAVE = "save"
    SWAP = "swap"
    START = "start"
    VERIFY = "verify"
    UNDO_STOP = "undo-stop"
    UNDO_KEEP = "undo-keep"
    UNDO_RESTORE = "undo-restore"
    UNDO_START = "undo-start"
    UNDO_VERIFY = "undo-verify"
    DONE = "done"
    ROLLED_BACK = "rolled-back"
    ROLLBACK_FAILED = "rollback-failed"


TERMINAL = frozenset({Phase.DONE, Phase.ROLLED_BACK, Phase.ROLLBACK_FAILED})
UNDO = frozenset({Phase.UNDO_STOP, Phase.UNDO_KEEP, Phase.UNDO_RESTORE, Phase.UNDO_START, Phase.UNDO_VERIFY})
BEFORE_SWAP = frozenset({Phase.PREPARE, Phase.STOP, Phase.SAVE})
MAX_INTERRUPTIONS = 3

NEXT: Mapping[Phase, tuple[Phase, Phase]] = MappingProxyType(
    {
        # phase: (after success, after failure)
        Phase.PREPARE: (Phase.STOP, Phase.UNDO_START),
        Phase.STOP: (Phase.SAVE, Phase.UNDO_START),
        Phase.SAVE: (Phase.SWAP, Phase.UNDO_START),
        Phase.SWAP: (Phase.START, Phase.UNDO_STOP),
        Phase.START: (Phase.VERIFY, Phase.UNDO_STOP),
        Phase.VERIFY: (Phase.DONE, Phase.UNDO_STOP),
        # A rollback continues as far as it can: the old binary is restored even if the service does not stop.
        Phase.UNDO_STOP: (Phase.UNDO_RESTORE, Phase.UNDO_RESTORE),
        Phase.UNDO_KEEP: (Phase.UNDO_RESTORE, Phase.UNDO_START),
        Phase.UNDO_RESTORE: (Phase.UNDO_START, Phase.UNDO_START),
        Phase.UNDO_START: (Phase.UNDO_VERIFY, Phase.ROLLBACK_FAILED),
        Phase.UNDO_VERIFY: (Phase.ROLLED_BACK, Phase.ROLLBACK_FAILED),
    }
)


class Progress(Struct, frozen=True):
    """The part of an attempt's record that determines where a restarted keadm resumes."""

    phase: Phase
    starts: int
    """The number of keadm starts for this attempt, including the current one."""
    restore_failed: bool = False
    requested: bool = False
    """Whether the attempt is itself a requested rollback."""


class Observed(Struct, frozen=True):
    """The host state that a restarted keadm observes: which binary is installed, and what the service did."""

    old: bool
    new: bool
    """Both `old` and `new` are true if the attempt installs a binary identical to the current one."""
    partial: bool = False
    """Whether an interrupted change may have had an effect, even though `old` is true."""
    ended: bool = False
    """Whether the service is down and its manager knows its exit status or saw it start after keadm stopped it."""
    started: bool = False
    """Whether anyone started the service after keadm stopped the old version."""


def next_phase(phase: Phase, *, ok: bool, undo_failed: bool = False) -> Phase:
    """Return the next phase. A rollback that could not restore everything ends as failed even if the service runs."""
    following = NEXT[phase][0 if ok else 1]
    return Phase.ROLLBACK_FAILED if following is Phase.ROLLED_BACK and undo_failed else following


def phase_to_resume(progress: Progress, found: Observed) -> Phase:
    """Return the phase at which a restarted keadm resumes. The observed state takes precedence over the record."""
    phase = progress.phase
    if phase in TERMINAL:
        return phase
    if phase in UNDO:
        return _resume_undo(progress, found)
    if progress.starts > MAX_INTERRUPTIONS:
        return first_rollback_phase(progress, found)
    if phase is Phase.PREPARE:
        return phase
    if phase in (Phase.STOP, Phase.SAVE):
        return Phase.STOP if found.old else Phase.UNDO_STOP
    if found.new:
        # Do not replace the binary again, copy data that the new version may have changed, or restart a version that is
        # known to have exited.
        tried = found.ended and (found.started or phase is Phase.VERIFY)
        return Phase.VERIFY if tried else Phase.START
    return Phase.STOP if found.old and phase is Phase.SWAP else Phase.UNDO_STOP


def first_rollback_phase(progress: Progress, found: Observed) -> Phase:
    """Return the first phase of a rollback. Before the swap, it is enough to start the old version.

    A requested rollback always restores, because the backup may differ from the host even if the binary is the same.
    """
    untouched = progress.phase in BEFORE_SWAP and found.old and not progress.requested
    return Phase.UNDO_START if untouched else Phase.UNDO_STOP


def _resume_undo(progress: Progress, found: Observed) -> Phase:
    started = progress.phase in (Phase.UNDO_START, Phase.UNDO_VERIFY)
    return Phase.UNDO_START if started and (found.old or progress.restore_failed) else Phase.UNDO_STOP
