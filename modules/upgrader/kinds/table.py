"""The table of all kinds of change. A kind is imported when it is first needed, so an idle agent has loaded none."""

import pkgutil
from collections.abc import Callable
from typing import TYPE_CHECKING, Literal, NamedTuple, cast

from beehive.api.work import Work
from beehive.errors import RejectedError
from modules.upgrader.attempt.executor import Attempt, Workflow
from modules.upgrader.attempt.kind import Kind
from modules.upgrader.attempt.record import Goal, all_records
from modules.upgrader.host.layout import Layout

if TYPE_CHECKING:
    from modules.upgrader.versions.steps import Installer


class Row(NamedTuple):
    """Where a kind is defined, and which attempts are of it."""

    place: str
    """`module:name` of its `Kind`. With the scope `agent`, it is a class whose objects run one step."""
    work: str = ""
    """The tag of the job's `work`, or empty for an upgrade."""
    scope: Literal["target", "machine", "agent"] = "target"
    """Whether keadm changes one target or the whole machine, or the agent does the work without keadm."""
    applies: Callable[[Layout, tuple[str, ...]], object] = lambda _layout, _packages: True
    """A further condition on the target, and on the packages that the attempt installs."""


_HERE = "modules.upgrader.kinds"
KINDS = (
    Row(f"{_HERE}.kubeadm.kind:WITH_PACKAGES", applies=lambda layout, packages: layout.runs_kubeadm and packages),
    Row(f"{_HERE}.kubeadm.kind:WITH_PROGRAM", applies=lambda layout, _: layout.runs_kubeadm),
    Row(f"{_HERE}.packages.kind:KIND", applies=lambda _, packages: packages),
    Row(f"{_HERE}.program.kind:KIND"),
    Row(f"{_HERE}.configuration.kind:KIND", "ConfigUpdate"),
    Row(f"{_HERE}.reboot.kind:KIND", "Reboot", scope="machine"),
    Row(f"{_HERE}.pull.kind:PullStep", "Pull", scope="agent"),
)
"""The first row that matches counts."""


def row_for(layout: Layout, work: Work | None) -> Row:
    """Return the row for a job's work on this target. Its scope is the same on all targets."""
    return _find(layout, str(work.__struct_config__.tag) if work else "", layout.packages)


def kind_of(layout: Layout, goal: Goal) -> Kind:
    """Return the kind of an attempt that keadm runs. Raises RejectedError."""
    return cast(Kind, pkgutil.resolve_name(_find(layout, goal.work, goal.packages).place))


def workflow_of(attempt: Attempt) -> Workflow:
    """Return the workflow of the attempt's kind, for the executor."""
    layout, plan = attempt.host.layout, attempt.record.plan
    workflow = kind_of(layout, plan).workflow(attempt)
    if plan.changes_program and all_records(layout, "ConfigUpdate"):
        pkgutil.resolve_name(f"{_HERE}.configuration.later_settings:keep_later_settings")(workflow)
    return workflow


def installer_of(layout: Layout) -> "Installer":
    """Return what installs the versions of this target."""
    return cast("Installer", pkgutil.resolve_name(row_for(layout, None).place).installer)


def _find(layout: Layout, work: str, packages: tuple[str, ...]) -> Row:
    for row in KINDS:
        if row.work == work and row.applies(layout, packages):
            return row
    raise RejectedError(f"this release cannot run an attempt of the kind {work[:64]!r}; use the release that began it")
