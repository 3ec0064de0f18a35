"""`beehive etcd status`."""

import asyncio

import click
import msgspec

from beehive.config import load
from beehive.environment import Environment
from beehive.errors import EXIT_FAILED, EXIT_OK
from beehive.runtime import sections
from beehive_cli.job_options import show
from beehive_cli.serve import read
from modules.console.etcd import fetch, healthy, lines, stale
from modules.console.output import columns
from modules.registry import MODULES


@click.group()
def etcd() -> None:
    """Show the etcd members and whether a node may go down."""


@etcd.command()
@click.option("--config", "file", metavar="FILE", help="The cloud's configuration file, which selects the cluster.")
@click.option("-o", "--output", type=click.Choice(["json", "yaml"]), help="Print machine-readable output.")
def status(file: str | None, output: str | None) -> int:
    """Print the cloud's latest report on the members. Exit with 1 if it is unhealthy or stale."""
    settings = load(sections(MODULES), read(file, {}))
    report = asyncio.run(fetch(settings["informer"], settings["etcdmanager"].report))
    now = Environment().now()
    if output:
        show({**msgspec.to_builtins(report), "stale": stale(report, now)}, output)
    else:
        click.echo("\n".join(lines(report, now, columns())))
    return EXIT_OK if healthy(report, now) else EXIT_FAILED
