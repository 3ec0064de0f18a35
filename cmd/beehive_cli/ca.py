"""`beehive ca show|rotate|retire`."""

import hashlib

import click

from beehive_cli.job_options import Cluster, where
from beehive_cli.token import with_pki_admin


@click.group()
def ca() -> None:
    """Show or replace the hub's certificate authority (CA)."""


@ca.command()
@where
def show(where: Cluster) -> None:
    """Print the digests of the current CA and of earlier ones that are still trusted."""
    found = with_pki_admin(where, lambda admin: admin.authority())
    click.echo(f"{'SHA-256':<64}  ROLE")
    click.echo(f"{hashlib.sha256(found.ca.certificate).hexdigest()}  signs")
    for one in found.trusted:
        click.echo(f"{hashlib.sha256(one).hexdigest()}  trusted until: beehive ca retire")


@ca.command()
@where
def rotate(where: Cluster) -> None:
    """Create a new CA. The old one stays trusted until it is retired, so no host is locked out.

    Connected hosts get a certificate from the new CA within ten minutes, and the others when they reconnect.
    Existing join tokens become invalid.
    """
    created = with_pki_admin(where, lambda admin: admin.rotate())
    click.echo(
        f"The new CA is {hashlib.sha256(created.ca.certificate).hexdigest()}. "
        "When all hosts have reconnected, run: beehive ca retire"
    )


@ca.command()
@where
@click.confirmation_option(
    prompt="Hosts that still have a certificate from the old CA must join again. Connected ones should have a new one "
    "ten minutes after the rotation; `beehive edge status` on a host shows a failed renewal. Continue?"
)
def retire(where: Cluster) -> None:
    """Stop trusting the earlier CAs. All hosts reconnect."""
    with_pki_admin(where, lambda admin: admin.retire())
    click.echo("Only certificates from the current CA are trusted now.")
