"""Evaluates the checks that precede a change."""

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from beehive.api.objects.reasons import ReasonCode
from beehive.api.values.version import is_newer, same
from beehive.errors import RejectedError
from modules.clients.linux import resources
from modules.upgrader.config import Limits

KEADM = "keadm"
IMAGE_KEADM = "image-keadm"
"""The built-in providers: Beehive's keadm, and the keadm that the image contains."""
SKIP_CODES = (ReasonCode.ALREADY_AT_VERSION, ReasonCode.NEWER)
"""The codes of the checks that fail because the host needs no upgrade."""
_ITEMS = ("cpu", "mem", "disk")
_GIB = 1024**3
_MIB = 1024**2


class CheckFailure(Struct, frozen=True):
    """A failed check: the reason code and message that explain why the upgrade does not start."""

    code: str
    reason: str


class ExplainedError(RejectedError):
    """A failure with the lines that explain it."""

    def __init__(self, reason: str, lines: Sequence[str]) -> None:
        super().__init__(reason)
        self.lines = tuple(lines)


class DiskSpace(Struct, frozen=True):
    """The free and the required space of one file system, in bytes."""

    path: str
    free: int
    needs: Mapping[str, int]
    """Required bytes by purpose."""


def check_tool(tool: str, more: Iterable[str] = ()) -> CheckFailure | None:
    """Fail the check if the provider is neither built in nor in `more`, the providers configured on this host."""
    known = (KEADM, IMAGE_KEADM, *more)
    if tool in known:
        return None
    return CheckFailure(
        ReasonCode.CHECK_FAILED,
        f"upgradeTool {tool[:64]!r} is not configured on this host; available: {', '.join(known)}",
    )


def check_version(installed: str, wanted: str, *, allow_downgrade: bool, running: bool = True) -> CheckFailure | None:
    """Fail the check if the wanted version is already running, or would be a downgrade that is not allowed."""
    if running and same(installed, wanted):
        return CheckFailure(ReasonCode.ALREADY_AT_VERSION, f"already at {installed}")
    if is_newer(installed, wanted) and not allow_downgrade:
        return CheckFailure(ReasonCode.NEWER, f"{installed} is installed, newer than {wanted}; allowDowngrade is false")
    return None


def check_items(items: Sequence[str]) -> CheckFailure | None:
    """Fail on an unknown check item, because a check that cannot be run must not count as passed."""
    unknown = [item[:32] for item in items if item not in _ITEMS]
    if not unknown:
        return None
    return CheckFailure(
        ReasonCode.CHECK_FAILED, f"check item {unknown[0]!r} is not supported; supported items: {', '.join(_ITEMS)}"
    )


def check_load(measured: Mapping[str, float], limits: Limits) -> CheckFailure | None:
    """Fail the check if any usage is strictly above its limit, as KubeEdge does.

    `measured` maps `cpu`, `mem` and `disk /path` to percentages.
    """
    allowed = {"cpu": limits.cpu_percent, "mem": limits.mem_percent, "disk": limits.disk_percent}
    over = []
    for resource, percent in measured.items():
        item = resource.partition(" ")[0]
        if percent > allowed[item]:
            over.append(f"{resource}: {percent:.1f} % used, {allowed[item]:g} % allowed")
    return CheckFailure(ReasonCode.CHECK_FAILED, "; ".join(over)) if over else None


def check_disk_space(disk_space: Sequence[DiskSpace]) -> CheckFailure | None:
    """Fail the check for the first file system that lacks space, with a breakdown of the space required."""
    for space in disk_space:
        needed = sum(space.needs.values())
        if space.free < needed:
            unit, name = (_GIB, "GiB") if needed >= _GIB else (_MIB, "MiB")
            parts = ", ".join(f"{purpose} {size / unit:.1f}" for purpose, size in space.needs.items())
            text = (
                f"disk: {space.free / unit:.1f} {name} free on {space.path}, {needed / unit:.1f} {name} needed: {parts}"
            )
            return CheckFailure(ReasonCode.CHECK_FAILED, text)
    return None


def check_usage(items: Sequence[str], disks: Mapping[str, Path], limits: Limits) -> CheckFailure | None:
    """Measure and check the job's `checkItems`. `disks` has the paths to measure by their names in messages. Blocks."""
    if failure := check_items(items):
        return failure
    measures = {"cpu": resources.cpu_percent, "mem": resources.mem_percent}
    measured = {item: measure() for item, measure in measures.items() if item in items}
    if "disk" in items:
        measured |= {f"disk {name}": resources.disk_percent(path) for name, path in disks.items()}
    return check_load(measured, limits)


def require_disk_space(disk_space: Sequence[DiskSpace]) -> None:
    """Like `check_disk_space`, but raise RejectedError."""
    if failure := check_disk_space(disk_space):
        raise RejectedError(failure.reason)
