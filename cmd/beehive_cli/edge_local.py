"""The commands of an edge host's administrator: `beehive edge status|confirm|reject|logs` and `keadm ctl`."""

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import click
import msgspec

from beehive.config import load
from beehive.environment import Environment
from beehive.errors import RejectedError, UnavailableError
from beehive.journal import Journal
from beehive.messages.host import ConfirmationResult, GiveConfirmation
from beehive.runtime import sections
from beehive_cli.serve import read
from modules import control, edgehub, taskmanager, upgrader
from modules.console.screen import columns
from modules.console.table import folded
from modules.control.client import call
from modules.control.requests import ControlRequest, ControlResponse, Decide, Logs, Status
from modules.registry import MODULES

_SETTINGS = Path("/etc/beehive/edge.yaml")

on_this_host: Callable[[Any], Any] = click.option(
    "--config", "file", metavar="FILE",
    help=f"The agent's configuration: it says where this host keeps its things. Default: {_SETTINGS}, if it is there.",
)  # fmt: skip
by_socket: Callable[[Any], Any] = click.option(
    "--socket", metavar="FILE", type=click.Path(path_type=Path),
    help="The agent's socket (control.socket), for who may not read its configuration.",
)  # fmt: skip


class AgentAddress(NamedTuple):
    """The socket of this host's agent, and the settings that locate its data."""

    place: Path
    settings: dict[str, Any] | None
    """None if only the socket was given."""

    @classmethod
    def of(cls, file: str | None, socket: Path | None) -> "AgentAddress":
        if socket:
            return cls(socket, None)
        found = file or (str(_SETTINGS) if _SETTINGS.exists() else None)
        settings = load(sections(MODULES), read(found, {}))
        return cls(control.socket_path(settings["control"], Path(settings["runtime"].data)), settings)

    def ask(self, question: ControlRequest) -> ControlResponse:
        """Send a request to the agent. Raise UnavailableError if no agent is running."""
        return call(self.place, question)

    def journal(self, module: str) -> Journal:
        """Return the journal of one of the agent's modules."""
        assert self.settings
        return Journal(Path(self.settings["runtime"].data) / "journal" / module)


def status(file: str | None, socket: Path | None, output: str | None) -> None:
    """Print the host's status from the agent or, if it is not running, from its records on disk."""
    from modules.console.host import NAME, Seen, lines  # noqa: PLC0415 - only this command needs it

    desk, now = AgentAddress.of(file, socket), time.time()
    try:
        answer = desk.ask(Status())
    except UnavailableError as error:
        answer = _from_disk(desk, error, now)
    if answer.problem and not (answer.node or answer.attempts or answer.link):
        raise RejectedError(answer.problem)
    seen = Seen(
        agent=answer.version, trouble=answer.problem, node=answer.node, attempts=answer.attempts, link=answer.link
    )
    if output == "json":
        click.echo(msgspec.json.format(msgspec.json.encode(seen), indent=2).decode())
        return
    for line in folded(lines(seen, now), columns(), NAME):
        click.echo(line)


def decide(file: str | None, socket: Path | None, *, confirmed: bool, job: str, reason: str) -> None:
    """Confirm or reject an upgrade. If no agent is running, store the decision for its next start."""
    desk = AgentAddress.of(file, socket)
    try:
        answer = desk.ask(Decide(confirmed=confirmed, job=job, reason=reason))
        decided, note = answer.decided or ConfirmationResult(problem=answer.problem), ""
    except UnavailableError:
        if desk.settings is None:
            raise
        decided = upgrader.decide_on(
            desk.settings["upgrader"], GiveConfirmation(confirmed=confirmed, job=job, reason=reason)
        )
        note = " The agent does not run now; it acts when it does."
    if decided.problem:
        raise RejectedError(decided.problem)
    click.echo(f"{'Confirmed' if confirmed else 'Rejected'}: job {decided.job}, to {decided.version}.{note}")


def logs(file: str | None, socket: Path | None, count: int) -> None:
    """Print the latest log lines of keadm and of the upgraded service."""
    desk = AgentAddress.of(file, socket)
    try:
        answer = desk.ask(Logs(lines=count))
    except UnavailableError:
        if desk.settings is None:
            raise
        answer = ControlResponse(lines=upgrader.logs_on(desk.settings["upgrader"], count).lines)
    if answer.problem:
        raise RejectedError(answer.problem)
    for line in answer.lines:
        click.echo(line)
    if not answer.lines:
        click.echo("No upgrade was tried on this host, and its program wrote nothing.", err=True)


def _from_disk(desk: AgentAddress, why: UnavailableError, now: float) -> ControlResponse:
    if desk.settings is None:
        raise why
    return ControlResponse(
        problem=why.reason,
        node=upgrader.state_on(desk.settings["upgrader"], now),
        attempts=taskmanager.summarize_in(desk.journal("taskmanager"), Environment()),
        link=edgehub.link_in(desk.settings["edgehub"], desk.journal("edgehub")),
    )
