"""KubeEdge's own formats: a task's resource name, the spec sent to a node, and the report sent back."""

import re

import msgspec
from msgspec import UNSET, Raw, Struct, UnsetType

from beehive.api.objects.nodeupgradejob import (
    API_VERSION,
    BACK_UP,
    CHECK,
    DEFAULT_IMAGE,
    DEFAULT_TIMEOUT,
    ROLL_BACK,
    UPGRADE,
    WAITING_CONFIRMATION,
    ActionResult,
)
from beehive.api.objects.reasons import ReasonCode
from beehive.errors import RejectedError
from beehive.messages.tasks import LEGACY_ATTEMPT, StartTask, TaskReport, TaskSpec
from beehive.messages.wire.frame import decoded

LEGACY_UID = ""
NO_LEASE = 10 * 365 * 86400.0
"""The lease in seconds for a task from an upstream CloudCore, which has no leases. In effect it never expires."""

RESOURCE = f"{API_VERSION}/nodeupgradejob"
_RESOURCE_PARTS = RESOURCE.split("/")
_NAME = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*")


class Task(Struct, frozen=True, gc=False):
    """The job and node in the resource of a NodeUpgradeJob task."""

    job: str
    node: str
    possible: bool
    """Whether both are valid Kubernetes names."""


def task_of(resource: str) -> Task | None:
    """Parse `operations.kubeedge.io/v1alpha2/nodeupgradejob/{job}/node/{node}`. Return None for other resources."""
    parts = resource.split("/")
    if len(parts) != 6 or parts[:3] != _RESOURCE_PARTS:
        return None
    job, _, node = parts[3:]
    return Task(job, node, is_name(job) and is_name(node))


def resource_of(job: str, node: str) -> str:
    """Build the resource of a job's task on a node."""
    return f"{RESOURCE}/{job}/node/{node}"


def is_name(text: str) -> bool:
    """Return whether the text is a Kubernetes name (RFC 1123 subdomain), which is safe in paths, headers and logs."""
    return len(text) <= 253 and _NAME.fullmatch(text) is not None


# ---- the spec ----------------------------------------------------------------------------------------------------


class Pins(Struct, frozen=True, gc=False, omit_defaults=True):
    """The image digests of the two architectures that KubeEdge supports."""

    arm64: str = ""
    amd64: str = ""


class Spec(Struct, frozen=True, gc=False, rename="camel"):
    """The fields of a job's spec that a node needs, in the order of KubeEdge's Go struct."""

    version: str
    timeout_seconds: int | UnsetType | None = UNSET
    image: str | None = ""
    image_digest_gatter: Pins | None = None
    check_items: tuple[str, ...] | UnsetType | None = UNSET
    require_confirmation: bool | UnsetType = UNSET


def spec_of(spec: TaskSpec) -> Spec:
    """Convert a spec to KubeEdge's form.

    KubeEdge has digests only for amd64 and arm64. If only other architectures are pinned, both are empty, and EdgeCore
    then refuses the task as intended.
    """
    pins = None
    if spec.digests is not None:
        pins = Pins(spec.digests.get("arm64", ""), spec.digests.get("amd64", ""))
    return Spec(
        version=spec.version,
        timeout_seconds=spec.timeout_seconds,
        image=spec.image or DEFAULT_IMAGE,
        image_digest_gatter=pins,
        check_items=spec.check_items or UNSET,
        require_confirmation=spec.require_confirmation or UNSET,
    )


def legacy_task(content: Raw, message_id: str, task: Task) -> StartTask:
    """Decode a `Check` from an upstream CloudCore. Raise RejectedError if it is invalid."""
    spec = decoded(content, _SPEC, "the spec of a Check")
    pins = spec.image_digest_gatter
    digests = None
    if pins is not None:
        by_architecture = {"arm64": pins.arm64, "amd64": pins.amd64}
        digests = {architecture: digest for architecture, digest in by_architecture.items() if digest}
    return StartTask(
        job=task.job,
        uid=message_id,
        attempt=LEGACY_ATTEMPT,
        lease_seconds=NO_LEASE,
        spec=TaskSpec(
            version=spec.version,
            image=spec.image or DEFAULT_IMAGE,
            digests=digests,
            check_items=spec.check_items or (),
            require_confirmation=bool(spec.require_confirmation),
            timeout_seconds=spec.timeout_seconds or DEFAULT_TIMEOUT,
        ),
    )


# ---- the report --------------------------------------------------------------------------------------------------


class Status(Struct, frozen=True, gc=False, rename="camel"):
    """KubeEdge's report of one action."""

    action: str
    succ: bool = False
    finish_time: str = ""
    reason: str = ""
    extend: str = ""
    """Either `{from},{to}` with exactly one comma, or empty."""


def status_of(report: TaskReport, result: ActionResult) -> Status:
    """Convert one action result to KubeEdge's form."""
    succeeded = result.status == "True"
    extend = ""
    if result.action in (BACK_UP, UPGRADE, ROLL_BACK):
        extend = ",".join(version.replace(",", "") for version in (report.from_version, report.to_version))
    return Status(result.action, succeeded, result.time, "" if succeeded else result.reason, extend)


def legacy_results(report: TaskReport) -> tuple[ActionResult, ...]:
    """Return the results to send to an upstream CloudCore, which frees a node's slot only when its flow ends.

    If the attempt ended before changing anything, a result that ends KubeEdge's flow is appended. A node that already
    has the version reports a successful Upgrade. A node that runs a newer version reports a failed Check, and so does a
    busy one, because CloudCore never sends the task again.

    KubeEdge's flow ends after any failed action except Upgrade, after a successful Upgrade, and after a RollBack.
    `CODES` lists this.
    """
    last = report.results[-1] if report.results else None
    ends_flow = last is not None and _final_code(last.action, succeeded=last.status == "True") is not None
    has_ended_early = report.final and not ends_flow
    if not has_ended_early and report.code != BUSY:
        return report.results
    succeeded = report.code in ("", ALREADY_AT_VERSION)
    action = UPGRADE if succeeded else CHECK
    time = last.time if last else ""
    return (*report.results, ActionResult(action=action, status=str(succeeded), reason=report.reason, time=time))


def _final_code(action: str, *, succeeded: bool) -> str | None:
    """Return the reason code with which KubeEdge's flow ends after this result, or None if the flow continues."""
    after_failure, after_success = CODES.get(action, _GOES_ON)
    return after_success if succeeded else after_failure


def legacy_report(content: Raw, task: Task) -> TaskReport:
    """Decode an upstream EdgeCore's report of one action. Raise RejectedError if it is invalid."""
    status = decoded(content, _STATUS, "the report of a node")
    if status.action not in CODES:
        raise RejectedError(f"a report names the action {status.action[:40]!r}, which is not an upgrade action")
    code = _final_code(status.action, succeeded=status.succ)
    before, _, after = status.extend.partition(",")
    result = ActionResult(action=status.action, status=str(status.succ), reason=status.reason, time=status.finish_time)
    return TaskReport(
        job=task.job,
        uid=LEGACY_UID,
        attempt=LEGACY_ATTEMPT,
        revision=0,
        action=status.action,
        results=(result,),
        final=code is not None,
        code=code or "",
        reason=status.reason,
        from_version=before,
        to_version=after,
    )


BUSY = ReasonCode.BUSY.value
ALREADY_AT_VERSION = ReasonCode.ALREADY_AT_VERSION.value
_GOES_ON = (None, None)
CODES: dict[str, tuple[str | None, str | None]] = {
    CHECK: (ReasonCode.CHECK_FAILED, None),
    WAITING_CONFIRMATION: (ReasonCode.REJECTED, None),
    BACK_UP: (ReasonCode.BACK_UP_FAILED, None),
    UPGRADE: (None, ""),
    ROLL_BACK: (ReasonCode.ROLLBACK_FAILED, ReasonCode.ROLLED_BACK),
}
"""By action, the reason code after failure and after success. None means that KubeEdge's flow continues."""
_SPEC = msgspec.json.Decoder(Spec)
_STATUS = msgspec.json.Decoder(Status)
