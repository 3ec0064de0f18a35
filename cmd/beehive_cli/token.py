"""`beehive token create|list|revoke`."""

from collections.abc import Awaitable, Callable
from typing import TypeVar

import click

from beehive.config import Duration
from beehive.environment import Environment, rfc3339
from beehive_cli.job_options import Cluster, lines, now, show, where
from modules.console.output import table, until
from modules.console.tokens import PkiAdmin, pki_admin
from modules.kube.client import Client

T = TypeVar("T")


def with_pki_admin(where: Cluster, do: Callable[[PkiAdmin], Awaitable[T]]) -> T:
    """Run `do` with a PkiAdmin for the selected cluster, and return its result."""

    async def go(client: Client) -> T:
        settings = await where.installation(client, required=True)
        return await do(pki_admin(client, settings["informer"].namespace, settings["cloudhub"], Environment()))

    return where.connect(go)


def _duration(_: click.Context, __: click.Parameter, value: str) -> float:
    try:
        return float(Duration.parse(value))
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


@click.group()
def token() -> None:
    """Manage the tokens with which edge hosts join."""


@token.command()
@where
@click.option("--node", default="", metavar="NAME", help="Only this node may use it.")
@click.option("--uses", default=1, type=click.IntRange(0), show_default=True, help="Number of nodes; 0 for no limit.")
@click.option("--ttl", default="24h", callback=_duration, show_default=True, help="How long it is valid.")
def create(where: Cluster, node: str, uses: int, ttl: float) -> None:
    """Print a new token. It is shown once and is not stored: beehive token create > join.token"""
    click.echo(with_pki_admin(where, lambda admin: admin.create(node, uses, ttl)))


@token.command("list")
@where
@click.option("-o", "--output", type=click.Choice(["json", "yaml"]), help="Print machine-readable output.")
def list_(where: Cluster, output: str | None) -> None:
    """List the tokens, without their secret values."""
    known = with_pki_admin(where, lambda admin: admin.all())
    if output:
        fields = [
            {
                "id": one.id,
                "node": one.node,
                "used": len(one.used) if one.uses else None,
                "uses": one.uses,
                "expires": rfc3339(one.expires),
            }
            for one in known
        ]
        show(fields, output)
        return
    if not known:
        click.echo("No tokens. Create one: beehive token create", err=True)
        return
    rows = [
        (one.id, one.node or "any", f"{len(one.used)}/{one.uses}" if one.uses else "any", until(one.expires, now()))
        for one in known
    ]
    lines(table([("ID", "NODE", "USED", "EXPIRES"), *rows]))


@token.command()
@where
@click.argument("token_id", metavar="ID")
def revoke(where: Cluster, token_id: str) -> None:
    """Revoke a token."""
    with_pki_admin(where, lambda admin: admin.revoke(token_id))
    click.echo(f"Token {token_id} is revoked.")
