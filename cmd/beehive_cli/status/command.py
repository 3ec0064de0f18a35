"""`beehive status`."""

import click
import msgspec

from beehive.errors import EXIT_FAILED, EXIT_OK
from beehive_cli.cluster.options import Cluster, lines, now, show, where
from beehive_cli.display.formatting import columns
from beehive_cli.status.cluster_state import read_cluster
from beehive_cli.status.old_agents import read_repository
from beehive_cli.status.render import FleetStatus, format_status, summarize
from modules.clients.kube.client import Client


@click.command()
@where
@click.option("-o", "--output", type=click.Choice(["json", "yaml"]), help="Print all of it as an object.")
@click.option("--all", "shows_all", is_flag=True, help="List every problem and all work, with each host by itself.")
def status(where: Cluster, output: str | None, shows_all: bool) -> int:
    """Show what needs a person, the work in progress, the fleet's versions, and etcd.

    Exit with 1 if something needs a person, or if you may not read all that decides it.
    """

    async def read(client: Client) -> FleetStatus:
        settings = await where.installation(client)
        objects, records = await read_cluster(client, settings, now())
        return summarize(objects, records, now(), await read_repository(client, settings["informer"].namespace))

    result = where.connect(read)
    if output:
        show(msgspec.to_builtins(result), output)
    else:
        lines(format_status(result, now(), columns(), shows_all=shows_all))
    return EXIT_FAILED if result.attention or result.unreadable else EXIT_OK
