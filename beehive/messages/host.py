"""Topic `host`, owned by upgrader: the upgrade steps that run on this host, and queries about its state."""

from msgspec import Struct

from beehive.api.nodes.inventory import TargetInfo
from beehive.api.objects.kind_specs import Work
from beehive.api.objects.nodeupgradejob import Build, ImageResult
from beehive.api.objects.remarks.codes import Remark
from beehive.message import Command, Event, Request
from beehive.messages.tasks import PrefetchTask, TaskSpec


class RunStep(Command, frozen=True, kw_only=True, gc=False, tag="host.run-step"):
    """Sent by the edge task manager to run a step, once it has saved that the step begins.

    The command is idempotent. If it is lost, recovery after the restart sends it again.
    """

    job: str
    uid: str
    attempt: int
    step: str
    """One of `Check`, `WaitingConfirmation`, `BackUp`, `Upgrade`, `RollBack` and `Pull`. `Upgrade` stands for the
    change of any kind of task that disrupts the node."""
    spec: TaskSpec
    revert: bool = False
    """With `RollBack`: roll back even though the upgrade has succeeded, because the cloud found the Node unhealthy."""


class WatchStep(Command, frozen=True, kw_only=True, gc=False, tag="host.watch-step"):
    """Sent by the edge task manager after a restart if the step's unit is still running.

    The upgrader publishes StepDone when the unit ends. If the command is lost, the next recovery sends it again.
    """

    job: str
    uid: str
    attempt: int
    step: str
    spec: TaskSpec
    revert: bool = False
    """As in `RunStep`."""


class StopStep(Command, frozen=True, kw_only=True, gc=False, tag="host.stop-step"):
    """Sent by the edge task manager after a cancel, to stop Check, WaitingConfirmation, BackUp or Pull.

    It has no effect on Upgrade. If it is lost, the step runs to its end, and the journal still records the cancel.
    """

    uid: str
    attempt: int


class RunPrefetch(Command, frozen=True, kw_only=True, gc=False, tag="host.run-prefetch"):
    """Sent by the edge task manager to pass on a `PrefetchTask`. If it is lost, the cloud repeats the task."""

    task: PrefetchTask
    busy: str = ""
    """The job whose attempt is running on this host, if any. Its staged files must not be replaced."""


class StepDone(Event, frozen=True, kw_only=True, gc=False, tag="host.step-done"):
    """Published by upgrader when a step has ended. If it is lost, `Inspect` finds the result."""

    uid: str
    attempt: int
    step: str
    ok: bool
    code: str = ""
    """A CamelCase reason code such as `CheckFailed`, `RolledBack` or `AlreadyAtVersion`. It is empty on success."""
    reason: str = ""
    from_version: str = ""
    to_version: str = ""
    log: tuple[str, ...] = ()
    """The redacted last log lines of a program that failed."""
    build: Build | None = None
    """What a successful `Check` has staged, if the task needs an image."""
    images: tuple[ImageResult, ...] = ()
    """The result of `Pull` for each image."""
    changes: tuple[str, ...] = ()
    """The settings that a ConfigUpdateJob changes on this host, with their secrets masked."""
    wait_seconds: float = 0.0
    """After a successful `Check`, for how long the change may keep the host silent beyond the job's timeout, such as
    for a reboot. With the code `Busy`, the host has deferred the task, and the cloud starts it again after this time.
    """
    remarks: tuple[Remark, ...] = ()
    """What `Upgrade` or `RollBack` has done or noticed besides its result."""


class StepProgress(Event, frozen=True, kw_only=True, gc=False, tag="host.step-progress"):
    """Published by upgrader during a long step. If it is lost, the status shows an older message."""

    uid: str
    attempt: int
    step: str
    text: str
    images: tuple[ImageResult, ...] = ()
    """During `Pull`, the result for each image that has been begun."""


class ConfirmationGiven(Event, frozen=True, kw_only=True, gc=False, tag="host.owner-said"):
    """Published by upgrader when the host administrator confirms or rejects an upgrade.

    If it is lost, the administrator repeats the command.
    """

    uid: str
    attempt: int
    confirmed: bool
    reason: str = ""


class AttemptResult(Struct, frozen=True, gc=False, omit_defaults=True):
    """The result of an attempt according to keadm's record."""

    step: str
    ok: bool
    code: str = ""
    reason: str = ""
    from_version: str = ""
    to_version: str = ""
    log: tuple[str, ...] = ()
    remarks: tuple[Remark, ...] = ()


class ObservedState(Struct, frozen=True, gc=False):
    """The observed state of the host for one attempt, independent of the task manager's journal."""

    installed: str
    """The version that the installed binary reports, or an empty string if it reports none."""
    healthy: bool
    """Whether the target's service is active and running that version."""
    complete: bool
    """Whether the binary on disk is a complete copy of either the old or the new version."""
    unit_runs: bool
    """Whether keadm is still running for this attempt."""
    verdict: AttemptResult | None = None
    """The result that keadm recorded for this attempt, if any."""
    undecided: bool = False
    """Whether keadm started this attempt but recorded no result, so the running version is unverified."""
    busy_with: str = ""
    """A description of any other operation that holds the host. It is empty if there is none."""


class Inspect(Request[ObservedState], frozen=True, kw_only=True, gc=False, tag="host.inspect"):
    """A request from the edge task manager for the host's state, before it resumes an attempt."""

    uid: str
    attempt: int
    version: str
    """The version that the attempt installs."""
    target: str = ""
    """The name of the attempt's target, or empty for the default one."""
    work: Work | None = None
    """What the attempt does, if it is not an upgrade."""


class FindLastResult(Command, frozen=True, kw_only=True, gc=False, tag="host.find-last-result"):
    """Sent by the edge task manager when its journal was damaged. If it is lost, the next start sends it again."""


class LastResultFound(Event, frozen=True, kw_only=True, gc=False, tag="host.last-result-found"):
    """Published by upgrader after `FindLastResult`, once keadm has ended its latest upgrade for a job.

    If it is lost, the cloud has only keadm's own report of that result.
    """

    job: str
    uid: str
    attempt: int
    spec: TaskSpec
    """The task's version, image and target."""
    result: AttemptResult


class HostDescribed(Event, frozen=True, kw_only=True, gc=False, tag="host.host-described"):
    """Published by upgrader when a session with the cloud starts, and when a target changes.

    If it is lost, the cloud's inventory is outdated until the next of these.
    """

    architecture: str
    os: str
    targets: tuple[TargetInfo, ...]
    default_target: str
    kernel: str = ""
    reboot_pending: bool = False
    allows_reboot: bool = False
    reboot_unknown: bool = False
    reboot_asked_at: int = 0
    is_uninstalled: bool = False


class Waiting(Struct, frozen=True, kw_only=True, gc=False):
    """An upgrade that is waiting for the host administrator's confirmation."""

    job: str
    uid: str
    attempt: int
    version: str
    since: float
    """When the wait began, in seconds since the epoch."""
    target: str = ""
    """The target that the job names, if any."""


class LastAttempt(Struct, frozen=True, kw_only=True, gc=False, omit_defaults=True):
    """The last attempt that keadm finished on this host."""

    job: str = ""
    """The job's name. It is empty if a person ran keadm directly."""
    target: str = ""
    """The target's name. It is empty for `upgrader.target`."""
    event: str
    """The requested operation: `Upgrade`, `Rollback`, `ConfigUpdate` or `Reboot`."""
    from_version: str
    to_version: str
    result: str
    """For an upgrade, `upgrade_success`, `upgrade_failed`, `upgrade_failed_rollback_success` or
    `upgrade_failed_rollback_failed`. For a requested rollback, `rollback_success` or `rollback_failed`.
    """
    reason: str = ""
    at: float = 0.0
    """When the attempt ended, in seconds since the epoch."""
    seconds: float = 0.0
    """How long the attempt took."""


class TargetState(Struct, frozen=True, kw_only=True, gc=False, omit_defaults=True):
    """The current state of one target."""

    name: str
    service: str
    active: bool = False
    pid: int = 0
    version: str = ""


class HostState(Struct, frozen=True, kw_only=True, gc=False, omit_defaults=True):
    """The current state of the host. The service and its version are those of the default target."""

    service: str
    active: bool = False
    pid: int = 0
    version: str = ""
    """The version that the installed binary reports, or an empty string if it reports none."""
    digest: str = ""
    waiting: Waiting | None = None
    holder: str = ""
    """A description of the operation that holds the host, if any."""
    last: LastAttempt | None = None
    targets: tuple[TargetState, ...] = ()
    """All installed targets."""


class GetHostState(Request[HostState], frozen=True, kw_only=True, gc=False, tag="host.look-at-host"):
    """A request from control for the host's state, for `beehive edge status`."""


class LogLines(Struct, frozen=True, gc=False):
    """The most recent log lines of the programs on this host."""

    lines: tuple[str, ...]


class ReadLogs(Request[LogLines], frozen=True, kw_only=True, gc=False, tag="host.read-logs"):
    """A request from control for recent log lines, for `beehive edge logs`."""

    lines: int


class ConfirmationResult(Struct, frozen=True, kw_only=True, gc=False, omit_defaults=True):
    """The outcome of the host administrator's confirmation or rejection."""

    job: str = ""
    version: str = ""
    confirmed: bool = False
    """The decision in effect. The first decision is final."""
    problem: str = ""
    """Why the request had no effect, or an empty string if it succeeded."""


class GiveConfirmation(Request[ConfirmationResult], frozen=True, kw_only=True, gc=False, tag="host.owner-decides"):
    """A request from control with the host administrator's decision, which is saved before the response is sent."""

    confirmed: bool
    job: str = ""
    """The name of the job. If it is empty, the decision applies to whichever job is waiting."""
    reason: str = ""
