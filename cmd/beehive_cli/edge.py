"""`beehive edge`: commands that run on an edge host, and commands that revoke a host's certificates."""

import asyncio
import os
from pathlib import Path
from socket import gethostname

import click

from beehive.config import load
from beehive.environment import rfc3339
from beehive.errors import RejectedError
from beehive.runtime import sections
from beehive_cli import edge_local
from beehive_cli.job_options import lines, now, show
from beehive_cli.serve import read
from beehive_cli.token import at_the_desk, on_cluster
from modules.console.screen import columns
from modules.console.table import table
from modules.console.times import until
from modules.registry import MODULES


@click.group()
def edge() -> None:
    """Join this host to a cloud, see it, speak for it; or, in the cloud, turn a host away."""


@edge.command()
@click.option("--cloud", "url", required=True, metavar="URL", help="The hub's HTTPS port: https://cloud.example:10002")
@click.option("--token-file", metavar="FILE", type=click.Path(path_type=Path),
              help="File with the join token; without it, $BEEHIVE_JOIN_TOKEN.")  # fmt: skip
@click.option("--node", metavar="NAME", default=lambda: gethostname().lower(),
              help="Name of the Node object; default: this host's name.")  # fmt: skip
@click.option(
    "--config",
    "file",
    metavar="FILE",
    help="The agent's configuration: where the identity lies, and by which proxy the cloud is reached.",
)
def join(url: str, token_file: Path | None, node: str, file: str | None) -> None:
    """Get this host's identity from the cloud. Then start the agent: beehive --mode edge"""
    from modules.edgehub.join import join as joined  # noqa: PLC0415 - only this command needs certificates

    settings = load(sections(MODULES), read(file, {}))["edgehub"]
    directory = Path(settings.identity)
    asyncio.run(joined(url, _token(token_file), node, directory, proxy=settings.proxy, ca_file=settings.ca_file))
    click.echo(f"{node} has joined {url}; its identity is in {directory}. Now start the agent: beehive --mode edge")


@edge.command()
@on_cluster
@click.argument("node")
@click.option("--reason", default="", metavar="TEXT", help="Is told to the node and stands in the log.")
def revoke(file: str | None, node: str, reason: str) -> None:
    """Refuse the certificates that NODE has now, within two seconds. With a new token it may join again."""
    at_the_desk(file, lambda desk: desk.revoke_node(node, reason))
    click.echo(f"The certificates that {node} has are refused. To let it in again: beehive token create --node {node}")


@edge.command()
@on_cluster
@click.option("-o", "--output", type=click.Choice(["json", "yaml"]), help="For programs.")
def revoked(file: str | None, output: str | None) -> None:
    """List the nodes whose certificates are refused."""
    found = at_the_desk(file, lambda desk: desk.revoked())
    if output:
        show([{"node": one.node, "before": rfc3339(one.before), "reason": one.reason} for one in found], output)
        return
    if not found:
        click.echo("No certificates are refused. To refuse one: beehive edge revoke NODE")
        return
    rows = [(one.node, until(one.before, now()), one.reason) for one in found]
    lines(table([("NODE", "GIVEN BEFORE", "REASON"), *rows], screen=columns()))


@edge.command()
@edge_local.on_this_host
@edge_local.by_socket
@click.option("-o", "--output", type=click.Choice(["json"]), help="For programs.")
def status(file: str | None, socket: Path | None, output: str | None) -> None:
    """See what this host runs, whether the cloud is reached, and what is under way; also while the agent is down."""
    edge_local.status(file, socket, output)


@edge.command()
@edge_local.on_this_host
@edge_local.by_socket
@click.argument("job", default="")
def confirm(file: str | None, socket: Path | None, job: str) -> None:
    """Say yes to the upgrade that waits for this host's owner; with JOB, to that one only."""
    edge_local.decide(file, socket, confirmed=True, job=job, reason="")


@edge.command()
@edge_local.on_this_host
@edge_local.by_socket
@click.argument("job", default="")
@click.option("--reason", default="", metavar="TEXT", help="Is told to who made the job.")
def reject(file: str | None, socket: Path | None, job: str, reason: str) -> None:
    """Say no to the upgrade that waits for this host's owner; that is final."""
    edge_local.decide(file, socket, confirmed=False, job=job, reason=reason)


@edge.command()
@edge_local.on_this_host
@edge_local.by_socket
@click.option("--lines", "count", default=100, show_default=True, type=click.IntRange(1, 1000), help="Of each program.")
def logs(file: str | None, socket: Path | None, count: int) -> None:
    """See what the last upgrade's tool and the program of this host wrote last."""
    edge_local.logs(file, socket, count)


def _token(file: Path | None) -> str:
    """Read the join token from a file or the environment. An argument would be visible to other processes."""
    if file is not None:
        try:
            return file.read_text(encoding="utf-8").strip()
        except UnicodeDecodeError:
            raise RejectedError(f"{file} holds no join token: it is not text. Make one: beehive token create") from None
    if "BEEHIVE_JOIN_TOKEN" in os.environ:
        return os.environ["BEEHIVE_JOIN_TOKEN"].strip()
    raise RejectedError(
        "A join token is needed: --token-file FILE, or $BEEHIVE_JOIN_TOKEN. Make one: beehive token create"
    )
