"""`beehive etcd status`."""

import asyncio

import click
import msgspec

from beehive.environment import Environment
from beehive.errors import EXIT_FAILED, EXIT_OK
from beehive_cli.job_options import Cluster, show, where
from modules.console.etcd import fetch, healthy, lines, stale
from modules.console.output import columns


@click.group()
def etcd() -> None:
    """Show the etcd members and whether a node may go down."""


@etcd.command()
@where
@click.option("-o", "--output", type=click.Choice(["json", "yaml"]), help="Print machine-readable output.")
def status(where: Cluster, output: str | None) -> int:
    """Print the cloud's latest report on the members. Exit with 1 if it is unhealthy or stale."""
    settings = where.settings()
    report = asyncio.run(fetch(settings["informer"], settings["etcdmanager"].report))
    now = Environment().now()
    if output:
        show({**msgspec.to_builtins(report), "stale": stale(report, now)}, output)
    else:
        click.echo("\n".join(lines(report, now, columns())))
    return EXIT_OK if healthy(report, now) else EXIT_FAILED
