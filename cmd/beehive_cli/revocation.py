"""`beehive edge revoke`, `readmit` and `revoked`, which an operator runs against the cluster."""

import click

from beehive.environment import rfc3339
from beehive_cli.job_options import Cluster, lines, now, show, where
from beehive_cli.token import with_pki_admin
from modules.console.output import columns, table, until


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
    """Let the installer's Pod join the revoked NODE again. Its old certificates stay revoked."""
    with_pki_admin(where, lambda admin: admin.readmit_node(node))
    click.echo(f"The Pod of beehive-agent on {node} may join again. It retries within five minutes.")


@click.command()
@where
@click.option("-o", "--output", type=click.Choice(["json", "yaml"]), help="Print machine-readable output.")
def revoked(where: Cluster, output: str | None) -> None:
    """List the nodes whose certificates are revoked."""
    found = with_pki_admin(where, lambda admin: admin.revoked())
    if output:
        show([{"node": one.node, "before": rfc3339(one.before), "reason": one.reason} for one in found], output)
        return
    if not found:
        click.echo("No certificates are revoked. To revoke one: beehive edge revoke NODE")
        return
    rows = [
        (one.node, until(one.before, now()), f"{one.reason} (readmitted)".lstrip() if one.readmitted else one.reason)
        for one in found
    ]
    lines(table([("NODE", "ISSUED BEFORE", "REASON"), *rows], screen=columns()))
