"""`beehive status`."""

import asyncio

import click
import msgspec

from beehive.errors import EXIT_FAILED, EXIT_OK
from beehive_cli.console.etcd import stored_turn
from beehive_cli.console.output import columns
from beehive_cli.console.status import FleetStatus, format_status, read_objects, read_report, summarize
from beehive_cli.job_options import Cluster, lines, now, show, where
from modules.clients.kube.client import Client


@click.command()
@where
@click.option("-o", "--output", type=click.Choice(["json", "yaml"]), help="Print all of it as an object.")
def status(where: Cluster, output: str | None) -> int:
    """Show what needs a person, the work in progress, the fleet's versions, and etcd.

    Exit with 1 if something needs a person, or if you may not read all that decides it.
    """

    async def read(client: Client) -> FleetStatus:
        (objects, unreadable), settings = await asyncio.gather(read_objects(client), where.installation(client))
        location = settings["etcdmanager"].report
        report, turn = await asyncio.gather(read_report(client, location), stored_turn(client, location))
        return summarize(objects, unreadable, report, now(), turn)

    result = where.connect(read)
    if output:
        show(msgspec.to_builtins(result), output)
    else:
        lines(format_status(result, now(), columns()))
    return EXIT_FAILED if result.attention or result.unreadable else EXIT_OK
