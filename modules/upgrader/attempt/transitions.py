"""The tables of the host's state machine: one for an upgrade, and one for a requested rollback.

The first row that matches the phase, its result and the facts decides. `state_machine.py` applies it to the record.
`make docs` draws the tables in docs/design/host-state-machine.md, with the values of these enums as their text.
"""

import enum
from collections.abc import Set

from msgspec import Struct

from modules.upgrader.attempt.phases import BEFORE_SWAP, TERMINAL, UNDO, Phase


class Result(enum.Enum):
    """How a phase has ended, or what else has happened to the attempt."""

    OK = "succeeded"
    FAILED = "failed"
    HOOK_FAILED = "a hook failed"
    BLOCKED = "an inhibitor blocks the reboot, or etcd cannot spare the host"
    INTERRUPTED = "keadm starts or resumes"
    UNWRITABLE = "the record cannot be written"
    GAVE_UP = "recovery gives up"
    WITHDRAWN = "the cloud withdraws the success, or the record is lost"


class Fact(enum.Enum):
    """A statement on which a transition can depend."""

    # The record shows these.
    TOO_MANY_STARTS = "keadm was interrupted three times"
    RESTORE_FAILED = "the restore was incomplete"
    SAVE_PENDING = "the replaced version is yet to be saved"
    CAN_REVERT = "the replaced version is saved, and no revert has begun"
    ROLLBACK_JOB = "a job asks for the rollback"
    FOR_RESTORE = "`--for-restore` was given"

    # These are observed on the host.
    UNDO_REQUESTED = "the attempt is to be undone"
    OLD_INSTALLED = "the old version is installed"
    NEW_INSTALLED = "the new version is installed"
    PARTLY_CHANGED = "an interrupted change may have had an effect"
    SERVICE_ACTIVE = "the service is active"
    SERVICE_ENDED = "the service has exited"
    STARTED_SINCE_STOP = "the service was started since the stop"
    SERVICE_HEALTHY = "the service passes its local probes"
    REPLACED_WAS_HEALTHY = "the replaced version was healthy just before the stop, and its backup is intact"
    HAS_BEFORE_STOP = "there are `beforeStop` hooks"
    HAS_AFTER_INSTALL = "there are `afterInstall` hooks"
    DATASTORE_TOO_NEW = "the version cannot read etcd's data"
    ALREADY_BACK = "the old version runs already"
    CANNOT_GO_BACK = "the host has moved on, or has no usable backup"

    # Each of these comes with a proposal, which is the record changed to restore something else.
    OTHER_SETTINGS = "later settings can be left out"
    REPLACEMENT_BACKUP = "the backup holds the failed program, and an older rollback point exists"
    NEXT_BACKUP = "another backup is left to try"


class Effect(enum.Enum):
    """What a transition does besides changing the phase."""

    NONE = ""
    DEFER = "delete the record, and try again later"
    REFUSE = "report the hook's failure, or defer if it asks for that"
    END_UNCHANGED = "report that nothing was changed"
    NOTE_UNDO = "note the request as the reason"
    NOTE_RESTORE_ERROR = "note the error"
    WITHDRAW_RESULT = "withdraw the success"
    REPEAT_BEFORE_STOP = "run those hooks again"
    SKIP_APPLY = "run only those hooks"
    REVERT = "revert to the replaced version and its data"
    USE_OTHER_SETTINGS = "restore without the later settings"
    USE_REPLACEMENT_BACKUP = "restore that rollback point, without its data"
    USE_NEXT_BACKUP = "restore that backup, without its data"


class Row(Struct, frozen=True):
    """One transition. It applies if all facts of `when` hold, and none of `unless`."""

    phases: Set[Phase]
    results: Set[Result]
    following: Phase | None
    """The next phase, or None to stay in this one."""
    effect: Effect = Effect.NONE
    when: tuple[Fact, ...] = ()
    unless: tuple[Fact, ...] = ()


_OK = {Result.OK}
_FAILED = {Result.FAILED, Result.HOOK_FAILED, Result.BLOCKED}
_ENDED = _OK | _FAILED
_FAILED_OR_UNWRITABLE = _FAILED | {Result.UNWRITABLE}
_INTERRUPTED = {Result.INTERRUPTED}

_ALL = frozenset(Phase)
_STOPPING = {Phase.STOP, Phase.SAVE}
_FROM_SWAP = {Phase.SWAP, Phase.START, Phase.VERIFY}
_FORWARD = BEFORE_SWAP | _FROM_SWAP
_RESTORED = {Phase.UNDO_START, Phase.UNDO_VERIFY}

_REFUSED_BEFORE_STOP = (
    Row({Phase.PREPARE}, {Result.HOOK_FAILED}, Phase.ROLLED_BACK, Effect.REFUSE, unless=(Fact.PARTLY_CHANGED,)),
    Row({Phase.PREPARE}, {Result.BLOCKED}, None, Effect.DEFER),
)

_OTHER_SETTINGS = Row(_RESTORED, _FAILED, Phase.UNDO_STOP, Effect.USE_OTHER_SETTINGS, when=(Fact.OTHER_SETTINGS,))

_AFTER_RESTORE = (
    # The service is started even after an incomplete restore, but the rollback then ends as failed.
    Row({Phase.UNDO_RESTORE}, _OK, Phase.UNDO_START),
    Row({Phase.UNDO_RESTORE}, _FAILED, Phase.UNDO_START, Effect.NOTE_RESTORE_ERROR),
    Row({Phase.UNDO_START}, _OK, Phase.UNDO_VERIFY),
    Row({Phase.UNDO_VERIFY}, _OK, Phase.ROLLED_BACK, unless=(Fact.RESTORE_FAILED,)),
    # The cause then lies outside the version, so an older one would not help. The service stays started.
    Row(_RESTORED, _ENDED, Phase.ROLLBACK_FAILED, when=(Fact.REPLACED_WAS_HEALTHY,)),
    # A version that only cannot reach the cloud is not replaced by an older one.
    Row(
        _RESTORED,
        _ENDED,
        Phase.UNDO_STOP,
        Effect.USE_NEXT_BACKUP,
        when=(Fact.NEXT_BACKUP,),
        unless=(Fact.SERVICE_HEALTHY,),
    ),
    Row(_RESTORED, _ENDED, Phase.ROLLBACK_FAILED),
)

_RESUMED_ROLLBACK = (
    Row(TERMINAL, _INTERRUPTED, None),
    Row(_RESTORED, _INTERRUPTED, Phase.UNDO_START, when=(Fact.OLD_INSTALLED,)),
    Row(_RESTORED, _INTERRUPTED, Phase.UNDO_START, when=(Fact.RESTORE_FAILED,)),
    Row(UNDO, _INTERRUPTED, Phase.UNDO_STOP),
)

_FROM_OUTSIDE = (
    Row(_ALL, {Result.WITHDRAWN}, Phase.ROLLBACK_FAILED, when=(Fact.CANNOT_GO_BACK,)),
    Row(_ALL, {Result.WITHDRAWN}, Phase.ROLLED_BACK, when=(Fact.ALREADY_BACK,)),
    Row(_ALL, {Result.WITHDRAWN}, Phase.UNDO_STOP),
    # A rollback continues without its record. After recovery has given up, the attempt is resumed to be undone.
    Row(_ALL, {Result.UNWRITABLE, Result.GAVE_UP}, None),
)

UPGRADE: tuple[Row, ...] = (
    Row({Phase.PREPARE}, _OK, Phase.STOP),
    Row({Phase.STOP}, _OK, Phase.SAVE),
    Row({Phase.SAVE}, _OK, Phase.SWAP),
    Row({Phase.SWAP}, _OK, Phase.START),
    Row({Phase.START}, _OK, Phase.VERIFY),
    Row({Phase.VERIFY}, _OK, Phase.DONE),
    # After a failure before the swap, it is enough to start the old version, if the disk still holds it.
    *_REFUSED_BEFORE_STOP,
    Row(BEFORE_SWAP, _FAILED_OR_UNWRITABLE, Phase.UNDO_STOP, when=(Fact.PARTLY_CHANGED,)),
    Row({Phase.PREPARE}, _FAILED_OR_UNWRITABLE, Phase.ROLLED_BACK, Effect.END_UNCHANGED, when=(Fact.SERVICE_ACTIVE,)),
    Row(_STOPPING, _FAILED_OR_UNWRITABLE, Phase.UNDO_STOP, unless=(Fact.OLD_INSTALLED,)),
    Row(BEFORE_SWAP, _FAILED_OR_UNWRITABLE, Phase.UNDO_START),
    Row(_FROM_SWAP, _FAILED_OR_UNWRITABLE, Phase.UNDO_STOP),
    # Nothing could later prove a success that is not recorded.
    Row({Phase.DONE}, {Result.UNWRITABLE}, Phase.UNDO_STOP, Effect.WITHDRAW_RESULT),
    # A rollback continues as far as it can: the old binary is restored even if the service does not stop.
    Row({Phase.UNDO_STOP}, _ENDED, Phase.UNDO_RESTORE, Effect.USE_REPLACEMENT_BACKUP, when=(Fact.REPLACEMENT_BACKUP,)),
    Row({Phase.UNDO_STOP}, _ENDED, Phase.UNDO_RESTORE),
    _OTHER_SETTINGS,
    *_AFTER_RESTORE,
    # When keadm resumes, what it observes takes precedence over the record. These rows turn to the rollback.
    *_RESUMED_ROLLBACK,
    Row(
        BEFORE_SWAP,
        _INTERRUPTED,
        Phase.UNDO_START,
        when=(Fact.TOO_MANY_STARTS, Fact.OLD_INSTALLED),
        unless=(Fact.PARTLY_CHANGED,),
    ),
    Row(_FORWARD, _INTERRUPTED, Phase.UNDO_STOP, when=(Fact.TOO_MANY_STARTS,)),
    Row(_STOPPING, _INTERRUPTED, Phase.UNDO_STOP, unless=(Fact.OLD_INSTALLED,)),
    Row({Phase.SWAP}, _INTERRUPTED, Phase.UNDO_STOP, unless=(Fact.OLD_INSTALLED, Fact.NEW_INSTALLED)),
    Row({Phase.START, Phase.VERIFY}, _INTERRUPTED, Phase.UNDO_STOP, unless=(Fact.NEW_INSTALLED,)),
    Row(
        BEFORE_SWAP,
        _INTERRUPTED,
        Phase.UNDO_START,
        Effect.NOTE_UNDO,
        when=(Fact.UNDO_REQUESTED, Fact.OLD_INSTALLED),
        unless=(Fact.PARTLY_CHANGED,),
    ),
    Row(_FORWARD, _INTERRUPTED, Phase.UNDO_STOP, Effect.NOTE_UNDO, when=(Fact.UNDO_REQUESTED,)),
    # These go on with the upgrade. They never replace the binary again, copy data that the new version may have
    # changed, or restart a version that is known to have exited.
    Row({Phase.PREPARE}, _INTERRUPTED, None),
    Row({Phase.SWAP}, _INTERRUPTED, None, Effect.SKIP_APPLY, when=(Fact.NEW_INSTALLED, Fact.HAS_AFTER_INSTALL)),
    Row({Phase.VERIFY}, _INTERRUPTED, None, when=(Fact.SERVICE_ENDED,)),
    Row(_FROM_SWAP, _INTERRUPTED, Phase.VERIFY, when=(Fact.NEW_INSTALLED, Fact.SERVICE_ENDED, Fact.STARTED_SINCE_STOP)),
    Row(_FROM_SWAP, _INTERRUPTED, Phase.START, when=(Fact.NEW_INSTALLED,)),
    Row(
        _STOPPING | {Phase.SWAP},
        _INTERRUPTED,
        Phase.PREPARE,
        Effect.REPEAT_BEFORE_STOP,
        when=(Fact.HAS_BEFORE_STOP, Fact.SERVICE_ACTIVE),
    ),
    Row(_STOPPING | {Phase.SWAP}, _INTERRUPTED, Phase.STOP),
    *_FROM_OUTSIDE,
)
"""The transitions of an upgrade or a configuration update, with its automatic rollback."""

ROLLBACK: tuple[Row, ...] = (
    Row({Phase.PREPARE}, _OK, Phase.UNDO_STOP),
    *_REFUSED_BEFORE_STOP,
    Row({Phase.PREPARE}, _FAILED, Phase.UNDO_STOP, when=(Fact.PARTLY_CHANGED,)),
    Row(
        {Phase.PREPARE}, _FAILED, Phase.ROLLED_BACK, Effect.END_UNCHANGED, when=(Fact.ROLLBACK_JOB, Fact.SERVICE_ACTIVE)
    ),
    Row({Phase.PREPARE}, _FAILED, Phase.ROLLBACK_FAILED),
    Row({Phase.UNDO_STOP}, _ENDED, Phase.UNDO_KEEP, when=(Fact.SAVE_PENDING,)),
    Row({Phase.UNDO_STOP}, _ENDED, Phase.UNDO_RESTORE),
    Row({Phase.UNDO_KEEP}, _OK, Phase.UNDO_RESTORE),
    # Nothing has been changed yet, so this revert only starts the service.
    Row({Phase.UNDO_KEEP}, _FAILED, Phase.UNDO_START, Effect.REVERT),
    _OTHER_SETTINGS,
    Row({Phase.UNDO_RESTORE} | _RESTORED, _FAILED, Phase.UNDO_STOP, Effect.REVERT, when=(Fact.CAN_REVERT,)),
    *_AFTER_RESTORE,
    *_RESUMED_ROLLBACK,
    Row({Phase.PREPARE}, _INTERRUPTED, None, unless=(Fact.TOO_MANY_STARTS,)),
    # It always restores, because the backup may differ from the host even if the binary is the same.
    Row(_FORWARD, _INTERRUPTED, Phase.UNDO_STOP),
    Row(_ALL, {Result.GAVE_UP}, Phase.UNDO_STOP, Effect.REVERT, when=(Fact.CAN_REVERT,)),
    *_FROM_OUTSIDE,
)
"""The transitions of a requested rollback, with its revert."""


class Work(enum.Enum):
    """What the workflow does in a phase."""

    USUAL = "its usual work"
    NOTHING = "nothing"
    FAIL = "nothing, and fails"
    START_INSTALLED = "nothing but start the installed version"


class WorkRow(Struct, frozen=True):
    """An exception to the usual work of some phases. It applies if `when` holds."""

    phases: Set[Phase]
    when: Fact
    work: Work


WORK: tuple[WorkRow, ...] = (
    WorkRow(_RESTORED, Fact.FOR_RESTORE, Work.NOTHING),
    WorkRow(_ALL - _RESTORED, Fact.FOR_RESTORE, Work.USUAL),
    # Each phase looks at etcd's data again, because its version rises when the last member has started.
    WorkRow({Phase.UNDO_STOP}, Fact.DATASTORE_TOO_NEW, Work.NOTHING),
    WorkRow({Phase.UNDO_START}, Fact.DATASTORE_TOO_NEW, Work.START_INSTALLED),
    WorkRow({Phase.PREPARE, Phase.UNDO_RESTORE, Phase.UNDO_VERIFY}, Fact.DATASTORE_TOO_NEW, Work.FAIL),
)
"""The exceptions that concern the datastore of a K3s or RKE2 server, for both tables."""
