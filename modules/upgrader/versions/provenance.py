"""Reads from keadm's records how a target got the version that it runs."""

from collections.abc import Iterable

from msgspec.structs import replace

from beehive.api.nodes.installed_release import SUCCEEDED, Installation
from beehive.api.values.version import is_newer, same
from modules.upgrader.attempt.record import Plan, Record


def list_changes(records: Iterable[Record]) -> list[Plan]:
    """Return the plans of the attempts that left their new version running, in the order of the records."""
    return [
        record.plan
        for record in records
        if record.result and record.result.ok and same(record.result.to_version, record.plan.to_version)
    ]


def is_revised(records: Iterable[Record], version: str) -> bool:
    """Return whether this version was installed over itself, and no rollback has taken that back."""
    changes = list_changes(record for record in records if not record.reason)
    within = [plan for plan in changes if same(plan.from_version, version) and same(plan.to_version, version)]
    return bool(within) and not within[-1].is_rollback


def find_installation(changes: list[Plan]) -> Installation | None:
    """Return the last of these changes that a rollout made."""
    plan = next((change for change in reversed(changes) if change.origin), None)
    if plan is None or plan.origin is None:
        return None
    return replace(plan.origin, from_version=plan.from_version, result=SUCCEEDED, runs=plan.to_version)


def find_withdrawn(changes: list[Plan], running: str) -> str:
    """Return the version that was last taken off the host without a rollout, if nothing was installed since.

    That is a version which somebody has rolled back or replaced with an older one. `changes` is the result of
    `list_changes`, and a change has an `origin` only if a rollout has made it. The result is empty if there is no such
    version.
    """
    if not changes or not running:
        return ""
    last = changes[-1]
    if not same(running, last.to_version):  # The program was replaced without keadm.
        return last.to_version if is_newer(last.to_version, running) else ""
    if last.packages and same(last.from_version, last.to_version):  # Only the revision has changed.
        return find_withdrawn(changes[:-1], running)
    went_back = last.is_rollback or is_newer(last.from_version, last.to_version)
    return last.from_version if went_back and last.origin is None else ""
