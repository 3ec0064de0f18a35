"""The phases of an attempt. `transitions.py` says which one follows which.

An upgrade prepares, stops the service, completes the backup, replaces the binary (`swap`), starts and verifies. A
rollback stops, restores, starts and verifies. Before the swap the only change is that the service may be stopped, so
rolling back just starts it. A requested rollback also saves what it replaces (`undo-keep`). A single program without
data keeps running until `start`, which then restarts it.
"""

import enum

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


class Observed(Struct, frozen=True):
    """Which state the disk holds: the one before the change, the one after it, or neither."""

    old: bool
    new: bool
    """Both `old` and `new` are true if the attempt installs a binary identical to the current one."""
    partial: bool = False
    """Whether an interrupted change may have had an effect, even though `old` is true."""
