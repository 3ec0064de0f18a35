"""`beehive edge revoke`, `readmit` and `revoked`, which an operator runs against the cluster."""

from collections.abc import Sequence

import click

from beehive.api.nodes.identities import PREVIOUS_IDENTITY, identity_on
from beehive.environment import rfc3339
from beehive.errors import RejectedError
from beehive_cli.cluster.list_options import ListOptions, list_options, poll, show_each
from beehive_cli.cluster.options import Cluster, now, show, where
from beehive_cli.display.formatting import until
from beehive_cli.node.client import get_node
from beehive_cli.token.command import with_pki_admin
from modules.cloudhub.credentials.revocations import Revocation


@click.command()
@where
@click.argument("node")
@click.option("--reason", default="", metavar="TEXT", help="A reason that is sent to the node and logged.")
def revoke(where: Cluster, node: str, reason: str) -> None:
    """Revoke NODE's current certificates within two seconds. It can rejoin with a new token."""
    with_pki_admin(where, lambda admin: admin.revoke_node(node, reason))
    if where.do(lambda jobs: jobs.lacks_node(node)):
        click.echo(
            f"Warning: there is no Node {node}. If you mistyped the name, the host that you meant can still connect. "
            "To list the Nodes, run: kubectl get nodes",
            err=True,
        )
    click.echo(f"The certificates of {node} are revoked. To let it rejoin: beehive token create --node {node}")


@click.command()
@where
@click.argument("node")
def readmit(where: Cluster, node: str) -> None:
    """Let a host that is locked out connect as NODE again.

    If NODE is revoked, the installer's Pod may join it again, and its old certificates stay revoked. Otherwise the name
    goes back to the box that another one has replaced.
    """
    if with_pki_admin(where, lambda admin: admin.readmit_node(node)):
        click.echo(f"The Pod of beehive-agent on {node} may join again. It retries within five minutes.")
        return
    found = where.connect(lambda client: get_node(client, node))
    current = identity_on(found)
    if not current:
        raise RejectedError(f"{node} is neither revoked nor replaced. To list the revoked nodes: beehive edge revoked")
    previous = identity_on(found, PREVIOUS_IDENTITY)
    with_pki_admin(where, lambda admin: admin.give_name_back(node, previous, current))
    click.echo(
        f"If a box has replaced another as {node}, the earlier one has the name again when it next connects, "
        "and the later one is refused from then on. A refused agent retries within ten minutes."
    )


@click.command()
@where
@click.option("-o", "--output", type=click.Choice(["json", "yaml"]), help="Print machine-readable output.")
@list_options(has_labels=False)
def revoked(where: Cluster, output: str | None, options: ListOptions) -> None:
    """List the nodes whose certificates are revoked."""

    def read() -> Sequence[Revocation]:
        return with_pki_admin(where, lambda admin: admin.revoked())

    if options.watch:
        poll(read, lambda revocations: _print_revocations(revocations, options, output))
    elif output:
        show([_fields(revocation) for revocation in read()], output)
    elif revocations := read():
        _print_revocations(revocations, options, None)
    else:
        click.echo("No certificates are revoked. To revoke one: beehive edge revoke NODE")


def _fields(revocation: Revocation) -> dict[str, object]:
    return {"node": revocation.node, "before": rfc3339(revocation.before), "reason": revocation.reason}


def _print_revocations(revocations: Sequence[Revocation], options: ListOptions, output: str | None) -> None:
    if output:
        show_each(map(_fields, revocations), output)
        return
    rows = [("NODE", "ISSUED BEFORE", "REASON")]
    for revocation in revocations:
        reason = f"{revocation.reason} (readmitted)".lstrip() if revocation.readmitted else revocation.reason
        rows.append((revocation.node, until(revocation.before, now()), reason))
    options.print_rows(rows)
