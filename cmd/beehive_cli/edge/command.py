"""`beehive edge`: commands that run on an edge host, and commands that revoke a host's certificates."""

from pathlib import Path

import click

from beehive_cli import edition
from beehive_cli.edge import install, local
from beehive_cli.edge import join as edge_join
from beehive_cli.edge.doctor import command as edge_doctor

_REVOCATION = ("revoke", "revoked", "readmit")


class Commands(click.Group):
    """Imports the commands that talk to the cluster only when they are used, because that takes a second."""

    def list_commands(self, context: click.Context) -> list[str]:
        return sorted((*super().list_commands(context), *_REVOCATION))

    def get_command(self, context: click.Context, name: str) -> click.Command | None:
        if name not in _REVOCATION:
            return super().get_command(context, name)
        if not edition.has("beehive_cli.edge.revocation"):
            return edition.placeholder(name)
        from beehive_cli.edge import revocation  # noqa: PLC0415

        command: click.Command = getattr(revocation, name)
        return command


@click.group(cls=Commands)
def edge() -> None:
    """Install, join, inspect and control this edge host, or revoke a host's certificates."""


@edge.command()
@click.option("--cloud", "url", required=True, metavar="URL", help="The hub's HTTPS port: https://cloud.example:10002")
@click.option(
    "--token-file",
    metavar="FILE",
    type=click.Path(path_type=Path),
    help="File with the join token; without it, $BEEHIVE_JOIN_TOKEN.",
)
@click.option(
    "--node", metavar="NAME", default=edge_join.own_name, help="Name of the Node object; default: this host's name."
)
@click.option(
    "--config",
    "file",
    metavar="FILE",
    help="The agent's configuration file, which sets the identity directory and the proxy.",
)
def join(url: str, token_file: Path | None, node: str, file: str | None) -> None:
    """Get this host's certificate from the cloud. Then start the agent: beehive --mode edge"""
    settings = edge_join.uplink(file)
    joined = edge_join.join_cloud(url, edge_join.token(token_file), node, settings)
    click.echo(f"{joined} Now start the agent, or restart it if it runs: systemctl restart beehive-edge")


@edge.command()
@local.agent_config_option
@local.socket_option
@click.option("-o", "--output", type=click.Choice(["json"]), help="Print machine-readable output.")
def status(file: str | None, socket: Path | None, output: str | None) -> None:
    """Show this host's version, connection and current upgrade, even if the agent is down."""
    local.status(file, socket, output)


@edge.command()
@local.agent_config_option
@local.socket_option
@click.argument("job", default="")
def confirm(file: str | None, socket: Path | None, job: str) -> None:
    """Confirm the upgrade that is waiting on this host. With JOB, confirm only that job's."""
    local.decide(file, socket, confirmed=True, job=job, reason="")


@edge.command()
@local.agent_config_option
@local.socket_option
@click.argument("job", default="")
@click.option("--reason", default="", metavar="TEXT", help="A reason that appears in the job's status.")
def reject(file: str | None, socket: Path | None, job: str, reason: str) -> None:
    """Reject the upgrade that is waiting on this host. This cannot be undone."""
    local.decide(file, socket, confirmed=False, job=job, reason=reason)


@edge.command()
@local.agent_config_option
@local.socket_option
@click.option("--lines", "count", default=100, show_default=True, type=click.IntRange(1, 1000), help="Lines per log.")
def logs(file: str | None, socket: Path | None, count: int) -> None:
    """Print the latest log lines of keadm and of the upgraded service."""
    local.logs(file, socket, count)


edge.add_command(edge_doctor.doctor)
edge.add_command(install.install)
edge.add_command(install.uninstall)
edge.add_command(install.install_from_pod)
