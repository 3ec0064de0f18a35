"""`beehive edge`: commands that run on an edge host, and commands that revoke a host's certificates."""

import asyncio
import os
from pathlib import Path
from socket import gethostname

import click

from beehive.config import load
from beehive.documents import DocumentError, read_text
from beehive.environment import rfc3339
from beehive.errors import RejectedError
from beehive.runtime import sections
from beehive_cli import edge_local
from beehive_cli.job_options import Cluster, lines, now, show, where
from beehive_cli.serve import read
from beehive_cli.token import with_pki_admin
from modules.console.output import columns, table, until
from modules.registry import MODULES


@click.group()
def edge() -> None:
    """Join, inspect and control this edge host, or revoke a host's certificates."""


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
    help="The agent's configuration file, which sets the identity directory and the proxy.",
)
def join(url: str, token_file: Path | None, node: str, file: str | None) -> None:
    """Get this host's certificate from the cloud. Then start the agent: beehive --mode edge"""
    from modules.edgehub.join import join as join_cloud  # noqa: PLC0415 - only this command needs certificates

    settings = load(sections(MODULES), read(file, {}))["edgehub"]
    directory = Path(settings.identity)
    asyncio.run(join_cloud(url, _token(token_file), node, directory, proxy=settings.proxy, ca_file=settings.ca_file))
    click.echo(f"{node} has joined {url}; its identity is in {directory}. Now start the agent: beehive --mode edge")


@edge.command()
@where
@click.argument("node")
@click.option("--reason", default="", metavar="TEXT", help="A reason that is sent to the node and logged.")
def revoke(where: Cluster, node: str, reason: str) -> None:
    """Revoke NODE's current certificates within two seconds. It can rejoin with a new token."""
    with_pki_admin(where, lambda admin: admin.revoke_node(node, reason))
    if where.do(lambda jobs: jobs.lacks_node(node)):
        click.echo(
            f"Warning: there is no Node {node}. If you mistyped the name, the host that you meant can still connect. "
            "To list the Nodes, run: kubectl get nodes",
            err=True,
        )
    click.echo(f"The certificates of {node} are revoked. To let it rejoin: beehive token create --node {node}")


@edge.command()
@where
@click.option("-o", "--output", type=click.Choice(["json", "yaml"]), help="Print machine-readable output.")
def revoked(where: Cluster, output: str | None) -> None:
    """List the nodes whose certificates are revoked."""
    found = with_pki_admin(where, lambda admin: admin.revoked())
    if output:
        show([{"node": one.node, "before": rfc3339(one.before), "reason": one.reason} for one in found], output)
        return
    if not found:
        click.echo("No certificates are revoked. To revoke one: beehive edge revoke NODE")
        return
    rows = [(one.node, until(one.before, now()), one.reason) for one in found]
    lines(table([("NODE", "ISSUED BEFORE", "REASON"), *rows], screen=columns()))


@edge.command()
@edge_local.agent_config_option
@edge_local.socket_option
@click.option("-o", "--output", type=click.Choice(["json"]), help="Print machine-readable output.")
def status(file: str | None, socket: Path | None, output: str | None) -> None:
    """Show this host's version, connection and current upgrade, even if the agent is down."""
    edge_local.status(file, socket, output)


@edge.command()
@edge_local.agent_config_option
@edge_local.socket_option
@click.argument("job", default="")
def confirm(file: str | None, socket: Path | None, job: str) -> None:
    """Confirm the upgrade that is waiting on this host. With JOB, confirm only that job's."""
    edge_local.decide(file, socket, confirmed=True, job=job, reason="")


@edge.command()
@edge_local.agent_config_option
@edge_local.socket_option
@click.argument("job", default="")
@click.option("--reason", default="", metavar="TEXT", help="A reason that appears in the job's status.")
def reject(file: str | None, socket: Path | None, job: str, reason: str) -> None:
    """Reject the upgrade that is waiting on this host. This cannot be undone."""
    edge_local.decide(file, socket, confirmed=False, job=job, reason=reason)


@edge.command()
@edge_local.agent_config_option
@edge_local.socket_option
@click.option("--lines", "count", default=100, show_default=True, type=click.IntRange(1, 1000), help="Lines per log.")
def logs(file: str | None, socket: Path | None, count: int) -> None:
    """Print the latest log lines of keadm and of the upgraded service."""
    edge_local.logs(file, socket, count)


def _token(file: Path | None) -> str:
    """Read the join token from a file or the environment. An argument would be visible to other processes."""
    if file is not None:
        try:
            with file.open("rb") as opened:
                return read_text(opened)
        except DocumentError:
            raise RejectedError(f"{file} is too large to hold a join token. Create one: beehive token create") from None
    if "BEEHIVE_JOIN_TOKEN" in os.environ:
        return os.environ["BEEHIVE_JOIN_TOKEN"].strip()
    raise RejectedError(
        "A join token is needed: --token-file FILE, or $BEEHIVE_JOIN_TOKEN. Create one: beehive token create"
    )
