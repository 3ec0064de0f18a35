"""The kind that replaces the target's program with the one in the job's image."""

import sys

import anyio.to_thread

from modules.upgrader.attempt.change import Restorer
from modules.upgrader.attempt.executor import Attempt, Workflow
from modules.upgrader.attempt.kind import Step
from modules.upgrader.host.host import Host
from modules.upgrader.host.system.ownership import ownership_note
from modules.upgrader.kinds.program.change import ProgramChange
from modules.upgrader.versions.steps import Installer, version_kind
from modules.upgrader.versions.workflow import version_workflow


async def _warn_of_package(step: Step, _current: str) -> str:
    """Return a warning if a package owns the program that the upgrade replaces, or else an empty string."""
    return await anyio.to_thread.run_sync(ownership_note, step.host)


def _warn_of_package_by_hand(host: Host, _installed: str, _version: str, digest: str) -> str:
    if note := ownership_note(host):
        print(f"Warning: {note}.", file=sys.stderr)
    return digest


def _workflow(attempt: Attempt, restorer: Restorer) -> Workflow:
    return version_workflow(attempt, ProgramChange(attempt), restorer)


KIND = version_kind(Installer(fetch=_warn_of_package, fetch_by_hand=_warn_of_package_by_hand), _workflow)
