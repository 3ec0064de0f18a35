"""`beehive ca show|rotate|retire`."""

import hashlib
import sys

import click

from beehive.errors import EXIT_OK, EXIT_USAGE
from beehive_cli.job_options import Cluster, confirmed, now, where, yes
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
@yes
@click.option("--dry-run", "dry", is_flag=True, help="Say what would happen; change nothing.")
def rotate(where: Cluster, yes: bool, dry: bool) -> int:
    """Create a new CA. The old one stays trusted until it is retired, so no host is locked out.

    Connected hosts get a certificate from the new CA within ten minutes, and the others when they reconnect.
    Existing join tokens become invalid. It asks for confirmation only on a terminal.
    """
    if dry or (not yes and sys.stdin.isatty()):
        unexpired = sum(one.expires > now() for one in with_pki_admin(where, lambda admin: admin.all()))
        effect = f"A new CA would sign all certificates. Join tokens that would become invalid: {unexpired}."
        click.echo(effect, err=not dry)
        if dry:
            click.echo("Nothing was changed.")
            return EXIT_OK
        if not confirmed("Rotate the CA?"):
            return EXIT_USAGE
    created = with_pki_admin(where, lambda admin: admin.rotate())
    click.echo(
        f"The new CA is {hashlib.sha256(created.ca.certificate).hexdigest()}. "
        "When all hosts have reconnected, run: beehive ca retire"
    )
    return EXIT_OK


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
