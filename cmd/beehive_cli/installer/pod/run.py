"""The entry point of a run, and the result that the Pod's process reads afterwards."""

from pathlib import Path
from typing import Literal

import msgspec
from msgspec import Struct

from beehive.errors import RejectedError
from beehive_cli.installer import host
from beehive_cli.installer.layout import Layout
from beehive_cli.installer.package import own_package
from beehive_cli.installer.pod import reconcile, request


class Result(Struct, frozen=True):
    """The outcome of a run. A run that fails has none, and the end of its output says why."""

    outcome: Literal["installed", "removed", "busy"]
    socket: str = ""
    """The agent's control socket."""
    watched: tuple[str, ...] = ()
    """The files whose change calls for another run."""


def run(directory: Path, result: Path, node: str) -> None:
    """Do what the Pod with this projected volume asks for, and write the result. Raises BeehiveError or OSError."""
    try:
        outcome = _outcome(Layout(), request.read(directory, node))
    except host.UpgradingError as error:
        host.print_progress(f"waiting until the upgrade has ended: {str(error).partition('. ')[0]}")
        outcome = Result("busy")
    result.write_bytes(msgspec.json.encode(outcome))


def _outcome(layout: Layout, pod: request.Pod) -> Result:
    if pod.request.uninstall:
        reconcile.remove(layout)
        return Result("removed")
    package = own_package(layout)
    if package is None:
        raise RejectedError("only the Pod of the DaemonSet beehive-agent runs this command")
    reconcile.undo_interrupted(layout)
    reconciler = reconcile.Reconciler(layout, package, pod)
    reconciler.run()
    # Only the directory is resolved, because a watched path such as `current` may itself be a link.
    watched = tuple(str(path.parent.resolve() / path.name) for path in reconciler.watched())
    return Result("installed", str(reconciler.agent.socket.resolve()), watched)
