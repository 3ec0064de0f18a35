"""`beehive ui`."""

import asyncio

import click

from beehive_cli.cluster.options import Cluster, where


@click.command()
@where
@click.option("--port", default=0, type=click.IntRange(0, 65535), help="The port on 127.0.0.1; default any free one.")
@click.option("--read-only", is_flag=True, help="Offer no actions.")
def ui(where: Cluster, port: int, read_only: bool) -> None:
    """Serve a page that shows the fleet, its rollouts and jobs, and etcd.

    It listens only on this machine and uses your kubeconfig, so it can see and do only what you can. Open the address
    that it prints, and keep that to yourself: it contains a token that is valid until the command ends.
    """
    from beehive_cli.ui.server import serve  # noqa: PLC0415 - only this command needs the web server

    def announce(address: str) -> None:
        click.echo("Open this address in a browser on this machine. Press Ctrl-C to stop.", err=True)
        click.echo(address)

    settings = where.connect(where.installation)
    asyncio.run(serve(settings["informer"], settings["etcdmanager"].report, port, announce, read_only=read_only))
