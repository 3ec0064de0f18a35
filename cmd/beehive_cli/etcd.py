"""`beehive etcd status`."""

import asyncio
import re

import click
import msgspec

from beehive.environment import Environment
from beehive.errors import EXIT_FAILED, EXIT_OK, UnavailableError
from beehive_cli.console.etcd import fetch, healthy, lines, probe, stale
from beehive_cli.console.output import columns
from beehive_cli.job_options import Cluster, show, where
from modules.etcdmanager.config import Config
from modules.etcdmanager.publish.report import Report


@click.group()
def etcd() -> None:
    """Show the etcd members and whether a node may go down."""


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
    report = asyncio.run(probe(config, Environment().now())) if asks_etcd else _stored_or_probed(where, config)
    now = Environment().now()
    if output:
        show({**msgspec.to_builtins(report), "stale": stale(report, now) or ""}, output)
    else:
        click.echo("\n".join(lines(report, now, columns())))
    return EXIT_OK if healthy(report, now) else EXIT_FAILED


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


def _stored_or_probed(where: Cluster, config: Config) -> Report:
    """Return the stored report. If the API server is unavailable and endpoints are set, ask etcd directly."""
    try:
        settings = where.connect(where.installation)
        return asyncio.run(fetch(settings["informer"], settings["etcdmanager"].report))
    except UnavailableError as error:
        if not config.endpoints:
            advice = "If etcd has lost its quorum, run beehive etcd status --direct as root on a server."
            raise UnavailableError(f"{error.reason.rstrip('.')}. {advice}") from None
        click.echo(f"Asking etcd directly, because the report cannot be read. {error.reason}", err=True)
    return asyncio.run(probe(config, Environment().now()))
