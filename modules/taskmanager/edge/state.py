"""The journal record of a node's attempts, and the types that the edge's pure logic shares.

One record holds all state, so a power cut leaves either the old state or the new one. New fields need a default, and an
older agent must be able to read the record after a rollback.
"""

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import CHECK, ROLL_BACK, UPGRADE, ActionResult, Build, ImageResult
from beehive.api.objects.remarks.codes import Remark
from beehive.message import Command
from beehive.messages.tasks import TaskReport, TaskSpec

SCHEMA = 1
TARGET_SCHEMA = 2
"""The schema of a record that an agent without named targets must not resume, as it would upgrade its default one."""
WORK_SCHEMA = 3
"""The schema of a record whose attempt is not an upgrade. An agent that knows only upgrades must not resume it."""
MAX_KEPT = 20
"""The number of finished attempts whose report is kept. The same limit applies to refused attempts."""


class Moment(Struct, frozen=True):
    """A point in time on both the wall clock and the boot clock."""

    wall: float
    """Seconds since the epoch. This clock may jump, so it is used for timestamps and never for durations."""
    boot: str
    """The host's boot ID."""
    uptime: float
    """Seconds since boot, including time suspended (CLOCK_BOOTTIME)."""


class Deadline(Struct, frozen=True):
    """A deadline on the boot clock. Setting the wall clock does not move it, and a reboot expires it."""

    boot: str
    end: float
    """The `Moment.uptime` at which the deadline expires."""

    def left(self, now: Moment) -> float:
        """Return the seconds remaining, or 0 after the deadline or a reboot."""
        return max(0.0, self.end - now.uptime) if self.boot == now.boot else 0.0


class Attempt(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The attempt that the node is running.

    An attempt is one try of one job on this node. Its lease is the time for which the cloud allows it to begin
    `Upgrade`. A build is the program that the job's image holds for one architecture. If the task needs a build, the
    cloud binds the job to one, and the attempt waits for that before `Upgrade`.
    """

    job: str
    uid: str
    attempt: int
    spec: TaskSpec
    step: str = CHECK
    """The current action."""
    begun: bool = True
    """False while the attempt waits before `Upgrade` for its expired lease to be renewed, or for its job's build."""
    results: tuple[ActionResult, ...] = ()
    revision: int = 0
    """The revision of the last report. It never decreases."""
    interruptions: int = 0
    """How often an action was interrupted and had to be run again."""
    lease: Deadline | None = None
    """Until when `Upgrade` may begin without a renewal. It is None with an upstream CloudCore, which has no leases."""
    owner: Deadline | None = None
    """The deadline for the host administrator's confirmation, while the attempt waits for one."""
    cancelled: bool = False
    """Whether the cloud cancelled the attempt, and the current action was told to stop but has not ended yet."""
    cancel_answered: int = 0
    """The revision that was sent in response to a cancel that came too late. The cloud responds to that report with
    another cancel, so each revision is sent only once to avoid an endless exchange.
    """
    revert: str = ""
    """Why the cloud asked to roll back this attempt after it had succeeded, or an empty string if it did not."""
    progress: str = ""
    """The upgrader's latest message about the current action."""
    note: str = ""
    """The text of the remark on a damaged journal, for the attempt's messages."""
    from_version: str = ""
    to_version: str = ""
    """The version that is running now, as far as it is known."""
    build: Build | None = None
    """What `Check` has staged, if the task needs a build."""
    images: tuple[ImageResult, ...] = ()
    changes: tuple[str, ...] = ()
    remarks: tuple[Remark, ...] = ()
    silence: float = 0.0
    """The seconds for which the change may keep the host silent beyond the job's timeout, according to `Check`."""

    @property
    def may_have_changed_host(self) -> bool:
        """Whether `Upgrade` or `RollBack` has begun."""
        return self.step in (UPGRADE, ROLL_BACK) and self.begun

    @property
    def awaits_build(self) -> bool:
        """Whether the cloud has yet to say which build the job installs on this architecture."""
        return self.spec.needs_build and self.build is not None and not self.spec.build_for(self.build.architecture)

    @property
    def has_other_build(self) -> bool:
        """Whether the job was bound to another program than the one that `Check` has staged."""
        if self.build is None:
            return False
        bound = self.spec.build_for(self.build.architecture)
        return bound is not None and not bound.matches(self.build)

    def is_of(self, uid: str, attempt: int) -> bool:
        """Return whether this is the given attempt. Jobs are identified by UID, never by name."""
        return (self.uid, self.attempt) == (uid, attempt)


class Kept(Struct, frozen=True, omit_defaults=True):
    """The last report of an attempt that the node is not running."""

    report: TaskReport
    seen: bool = False
    """Whether the cloud has acknowledged the report."""


class Record(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The complete persistent state of the edge task manager."""

    schema: int = SCHEMA
    fault: str = ""
    """Why the previous record was lost. The next attempt reports this to the cloud."""
    attempt: Attempt | None = None
    finished: tuple[Kept, ...] = ()
    """The final reports, oldest first."""
    refused: tuple[Kept, ...] = ()
    """The attempts that were refused as Busy or given up before any change, oldest first. They are kept so that their
    revisions never decrease, and so that the cloud is told when the node is free.
    """


def stamped(record: Record) -> Record:
    """Return the record with the schema number under which it is saved.

    An agent refuses a record whose schema is newer than it knows. The number is therefore the lowest one with which an
    older agent, as after a rollback of the agent, would still continue the attempt correctly.

    An attempt for a named target needs `TARGET_SCHEMA` only until it begins to change the host. From then on, keadm's
    request names the target, and any release can wait for the result and report it.
    """
    attempt = record.attempt
    if attempt and attempt.spec.work:
        return replace(record, schema=WORK_SCHEMA)
    if attempt and attempt.spec.target and not attempt.may_have_changed_host:
        return replace(record, schema=TARGET_SCHEMA)
    return replace(record, schema=SCHEMA)


class Decision(Struct, frozen=True):
    """A handler's result: the record to save, and the commands to send afterwards."""

    record: Record
    effects: tuple[Command, ...] = ()


class Policy(Struct, frozen=True):
    """The settings that the pure logic needs. All but `max_interruptions` are in seconds."""

    confirmation_limit: float = 3600.0
    lease_retry_interval: float = 30.0
    stop_retry_interval: float = 10.0
    max_interruptions: int = 3
