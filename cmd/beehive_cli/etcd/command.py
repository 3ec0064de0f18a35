"""`beehive etcd`."""

import asyncio
import re

import click
import msgspec

from beehive.api.objects.etcd import TURN_KEY, Turn, decode_turn
from beehive.environment import Environment
from beehive.errors import EXIT_FAILED, EXIT_OK, RejectedError, UnavailableError
from beehive.text import one_line
from beehive_cli.cluster.options import Cluster, confirmed, show, where
from beehive_cli.display.formatting import columns
from beehive_cli.etcd import changes
from beehive_cli.etcd.status import (
    NoObserverError,
    describe_turn,
    fetch,
    healthy,
    lines,
    probe,
    problems_of,
    stale,
    stored_data,
    stored_report,
    stored_turn,
    with_turn,
)
from beehive_cli.status.fleet import as_items
from modules.etcdmanager.config import Config
from modules.etcdmanager.publish.report import Report


@click.group()
def etcd() -> None:
    """Show the etcd members and whether a node may go down, or remove a member."""


@etcd.command()
@where
@click.option("-o", "--output", type=click.Choice(["json", "yaml"]), help="Print machine-readable output.")
@click.option("--direct", is_flag=True, help="Ask etcd itself, by default with this server's certificates.")
@click.option("--endpoints", default="", metavar="URL,…", help="The members to ask. It implies --direct.")
@click.option("--cacert", "ca_file", default="", metavar="FILE", help="The CA of the members' certificates.")
@click.option("--cert", "cert_file", default="", metavar="FILE", help="A client certificate for etcd.")
@click.option("--key", "key_file", default="", metavar="FILE", help="The key of that certificate.")
def status(where: Cluster, output: str | None, direct: bool, endpoints: str, **files: str) -> int:
    """Print the latest report on the members. Exit with 1 if it is unhealthy or stale.

    If the API server is down and the --config file has endpoints, etcd is asked directly.
    """
    settings = where.settings()
    given: dict[str, object] = {name: path for name, path in files.items() if path}
    if endpoints:
        given["endpoints"] = tuple(url.strip() for url in endpoints.split(","))
    config = msgspec.structs.replace(settings["etcdmanager"], **given)
    if given and (problem := next(config.problems(), None)):
        raise click.UsageError(_in_terms_of_flags(": ".join(problem)))
    asks_etcd = direct or bool(given)  # Each option about the connection implies --direct.
    stored = None if asks_etcd else _read_stored(where, config, is_for_program=bool(output))
    report, turn = stored or (asyncio.run(probe(config, Environment().now())), None)
    now = Environment().now()
    if output:
        attention = as_items(problems_of(report, turn, now), now)
        more = {"stale": stale(report, now) or "", "turn": msgspec.to_builtins(turn), "attention": attention}
        show(msgspec.to_builtins(with_turn(report, turn)) | more, output)
    else:
        click.echo("\n".join(lines(report, now, columns(), turn)))
    return EXIT_OK if healthy(report, now) else EXIT_FAILED


@etcd.command()
@where
@click.argument("name", metavar="NAME-OR-ID")
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")
@click.option("--cancel", is_flag=True, help="Withdraw a request that is still waiting.")
def remove(where: Cluster, name: str, yes: bool, cancel: bool) -> int:
    """Remove a member, even one that has no Node. Show first what will remain."""
    location = where.connect(where.installation)["etcdmanager"].report
    report = where.connect(lambda client: stored_report(client, location))
    member = changes.find_member(report, name)
    label = one_line(member.member)
    if cancel:
        where.connect(lambda client: changes.request_removal(client, location, member, is_wanted=False))
        click.echo(f"This command's request to remove {label} is withdrawn.")
        return EXIT_OK
    click.echo("\n".join(changes.preview_removal(report, member, Environment().now())))
    if not (yes or confirmed(f"Remove {label}?")):
        return EXIT_FAILED
    where.connect(lambda client: changes.request_removal(client, location, member))
    click.echo(f"Waiting for the observer. To withdraw the request: beehive etcd remove {member.id} --cancel", err=True)
    if why := where.connect(lambda client: changes.await_removal(client, location, member, report)):
        click.echo(f"{label} is still a member, and the request stands: {why}.", err=True)
        return EXIT_FAILED
    click.echo(f"{label} was removed.")
    if member.node != "-":
        click.echo(f"Shut its server down. If its Node still exists, run: kubectl delete node {member.node}")
    return EXIT_OK


@etcd.command("end-turn")
@where
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")
def end_turn(where: Cluster, yes: bool) -> int:
    """End the turn of a server that does not answer, so that jobs can restart the others."""
    location = where.connect(where.installation)["etcdmanager"].report
    stored = where.connect(lambda client: stored_data(client, location)).get(TURN_KEY, "")
    turn = decode_turn(stored)
    if turn is None:
        click.echo("No server has the turn to go down.")
        return EXIT_OK
    click.echo(f"At present, {one_line(turn.describe())}.")
    if turn.is_assigned:
        raise RejectedError("That job still has the node in progress. Wait for its timeout, or delete the job.")
    click.echo("If that host is still at work, it may stop together with the next one, and etcd may lose its quorum.")
    if not (yes or confirmed("Is it idle or switched off?")):
        return EXIT_FAILED
    where.connect(lambda client: changes.end_turn(client, location, stored))
    click.echo("The turn has ended.")
    return EXIT_OK


def _in_terms_of_flags(text: str) -> str:
    """Replace the names of settings in an error message with the corresponding flags."""
    for setting, flag in {
        "endpoints": "--endpoints",
        "caFile": "--cacert",
        "certFile": "--cert",
        "keyFile": "--key",
    }.items():
        text = re.sub(rf"(?<![\w/.-]){setting}\b", flag, text)
    return text


def _read_stored(where: Cluster, config: Config, *, is_for_program: bool) -> tuple[Report, Turn | None] | None:
    """Return the stored report and turn, or None if the API server is unavailable and etcd can be asked instead."""
    try:
        settings = where.connect(where.installation)
        location = settings["etcdmanager"].report
        turn = where.connect(lambda client: stored_turn(client, location))
        try:
            return asyncio.run(fetch(settings["informer"], location)), turn
        except NoObserverError:
            if turn:  # The servers take turns without observers too.
                click.echo("\n".join(describe_turn(turn, Environment().now(), columns())), err=is_for_program)
            raise
    except UnavailableError as error:
        if not config.endpoints:
            advice = "If etcd has lost its quorum, run beehive etcd status --direct as root on a server."
            raise UnavailableError(f"{error.reason.rstrip('.')}. {advice}") from None
        click.echo(f"Asking etcd directly, because the report cannot be read. {error.reason}", err=True)
    return None
