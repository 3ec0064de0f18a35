"""`beehive job …`: the operator commands for jobs, also run as `kubectl nuj …` or `kubectl beehive job …`."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import click

from beehive.api.nodes.node import Node
from beehive.api.objects.kinds import KINDS, UPGRADES, JobKind, find_kind, kind_of, reference
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.api.validation.warnings import spec_warnings
from beehive.api.values.limits import ON_OFFLINE
from beehive.errors import EXIT_FAILED, EXIT_OK, EXIT_USAGE
from beehive_cli.cluster.list_options import ListOptions, list_options, show_each, watch_objects
from beehive_cli.cluster.list_watch import Update
from beehive_cli.cluster.options import (
    Cluster,
    JobCommand,
    client_dry_run,
    confirmed,
    dry_run,
    in_time,
    lines,
    listed,
    name,
    names,
    now,
    output,
    print_attention,
    print_result,
    print_warnings,
    qualified,
    restore_data,
    show,
    unknown_effect,
    where,
    yes,
)
from beehive_cli.cluster.verbs import GroupWithSynonyms
from beehive_cli.display.formatting import columns, wrapped
from beehive_cli.job import actions, build, listing, rehearsal
from beehive_cli.job.client import Jobs, StoredJob
from beehive_cli.job.spec_options import duration, joined, manifests_of, moment, spec_options
from beehive_cli.job.validate import validate
from modules.clients.kube.client import Client

if TYPE_CHECKING:
    from beehive_cli.job.plan.preview import Preview


@click.group(
    cls=GroupWithSynonyms,
    synonyms={"pause": "suspend", "status": "watch", "undo": "rollback"},
    advice={"history": "For a job's Events and steps, run: beehive job logs NAME"},
)
def job() -> None:
    """Create, watch, stop and roll back jobs: upgrades, image pulls, configuration updates and reboots.

    NAME may be KIND/NAME, such as ippj/warm or cuj/heartbeat, if jobs of several kinds have the same name.
    """


job.command_class = JobCommand
job.add_command(validate)


# ---- read-only commands ---------------------------------------------------------------------------------------------


@job.command("list")
@where
@output
@click.option(
    "--kind",
    type=click.Choice(["all", *(one.short_name for one in KINDS.values())]),
    help="Default all for a table, and nuj (upgrades) with -o json, yaml or name.",
)
@list_options()
def list_(output: str | None, kind: str | None, options: ListOptions, where: Cluster) -> None:
    """List the jobs, newest first."""
    only_kind = _kind_to_list(kind, output)
    if options.watch:
        where.connect(lambda client: _watch_list(client, only_kind, options, output))
    elif output in ("json", "yaml"):
        stored = where.do(lambda jobs: jobs.all(only_kind, options.selector))
        show({"apiVersion": "v1", "kind": "List", "items": [item.raw for item in stored]}, output)
    elif (outlines := where.do(lambda jobs: jobs.outlines(only_kind, options.selector))) or output == "name":
        _print_list(outlines, options, output)
    else:
        click.echo("No job has these labels." if options.selector else listing.EMPTY, err=True)


def _kind_to_list(short_name: str | None, output: str | None) -> JobKind | None:
    """Return the one kind to list, or None for all. By default a table has all kinds, and other formats upgrades."""
    if short_name:
        return find_kind(short_name)
    is_table = output in (None, "wide")
    return None if is_table else UPGRADES


async def _watch_list(client: Client, only: JobKind | None, options: ListOptions, output: str | None) -> None:
    resources = await Jobs(client).watchable(only)

    def print_updates(updates: list[Update]) -> None:
        stored = [resources[update.kind].decode(update.body) for update in updates]
        if output in ("json", "yaml"):
            show_each((item.raw for item in stored), output)
        else:
            _print_list([item.object for item in stored], options, output)

    await watch_objects(client, dict.fromkeys(resources, options.selector), print_updates)


def _print_list(jobs: list[NodeUpgradeJob], options: ListOptions, output: str | None) -> None:
    if output == "name":
        listed(jobs, output)
    else:
        screen = columns()
        rows = listing.list_rows(jobs, now(), wide=output == "wide", screen=screen)
        options.print_rows(rows, gap=2 if screen else 3)


@job.command()
@name
@where
@output
def get(name: str, output: str | None, where: Cluster) -> None:
    """Print one job as a table row, or in full with -o json or yaml."""
    stored = where.do(lambda jobs: jobs.get(name))
    if output in ("json", "yaml"):
        show(stored.raw, output)
    else:
        listed([stored.job], output)


@job.command()
@name
@where
@output
@click.option("--all", "everything", is_flag=True, help="Show all nodes and full messages, as -o wide does.")
def describe(name: str, output: str | None, everything: bool, where: Cluster) -> None:
    """Show a job's progress, what it is waiting for, and what to do."""
    from beehive_cli.job import logs as job_logs  # noqa: PLC0415 - a list does not need these
    from beehive_cli.job import render  # noqa: PLC0415

    async def read(jobs: Jobs) -> tuple[StoredJob, list[job_logs.Event]]:
        return await jobs.get(name), await job_logs.events_of(jobs)

    stored, events = where.do(read)
    if output in ("json", "yaml"):
        show(stored.raw, output)
    elif output == "name":
        listed([stored.job], output)
    else:
        wide = everything or output == "wide"
        lines(render.described(stored.job, now(), everything=wide, screen=columns()))
        lines([*wrapped(job_logs.foreign_writer_warning(stored.job, events, now()), columns())])
        print_attention(where, stored.job, jobs=[stored.job])


@job.command()
@name
@where
@click.option("--node", default="", metavar="NAME", help="Show only this node.")
@click.option("--follow", "-f", is_flag=True, help="Continue until the job has ended.")
@click.option("-o", "--output", type=click.Choice(["json"]), default=None, help="Print one JSON object per line.")
def logs(name: str, node: str, follow: bool, output: str | None, where: Cluster) -> None:
    """Print a job's Events and the steps that its nodes reported, in time order.

    With --node, it also prints the last log lines of a program whose upgrade failed there.
    """
    from beehive_cli.job import logs as job_logs  # noqa: PLC0415 - a list does not need it

    where.do(lambda jobs: job_logs.print_history(jobs, name, job_logs.Options(node, follow, output == "json")))


@job.command()
@name
@where
@click.option("--timeout", default="", callback=duration, metavar="T", help="Stop watching after this time.")
@click.option("--require-all", is_flag=True, help="Also exit with 1 unless every selected node is at the version.")
def watch(name: str, timeout: float | None, require_all: bool, where: Cluster) -> int:
    """Watch a job until it ends. Exit with 0 if it is Completed, and with 1 otherwise."""
    passed = where.do(lambda jobs: actions.watch(jobs, name, timeout, require_all=require_all))
    return EXIT_OK if passed else EXIT_FAILED


@job.command()
@spec_options
@where
@output
@click.option("--at", default="", callback=moment, metavar="TIME", help="Plan for this time: 2027-01-02T22:00+01:00.")
@rehearsal.option
def plan(output: str | None, at: float | None, rehearse: bool, where: Cluster, **flags: Any) -> int:
    """Show what a job would do, without creating it.

    With -f, it also takes a reboot policy, and plans one job for all of its nodes.
    """
    from beehive_cli.job.plan import preview as job_plan  # noqa: PLC0415 - it loads the whole planner

    if output == "name":
        raise click.UsageError("a plan has no name; use -o wide, json or yaml")
    manifests = manifests_of("", flags, where, with_policies=True)
    plain = []
    is_blocked = False
    for manifest, expected in zip(manifests, _previews(where, manifests, at), strict=True):
        if output not in ("json", "yaml"):
            lines(job_plan.lines(expected, everything=output == "wide", screen=columns()))
        result = rehearsal.run(where, manifest, output) if rehearse else rehearsal.NOT_RUN
        plain.append(job_plan.plain(expected) | result.plain)
        is_blocked |= result.is_blocked
    if output in ("json", "yaml"):
        show(plain[0] if len(plain) == 1 else {"items": plain}, output)
    else:
        click.echo("Nothing was changed.")
    return EXIT_FAILED if is_blocked else EXIT_OK


def _previews(where: Cluster, manifests: list[build.Manifest], at: float | None = None) -> list[Preview]:
    """Return what each of these jobs would do if it were created now, or at the time `at`."""
    from beehive_cli.cluster.namespace import READABLE  # noqa: PLC0415
    from beehive_cli.job.plan import cluster  # noqa: PLC0415

    async def preview(client: Client) -> list[Preview]:
        jobs = Jobs(client)
        settings = await where.installation(client)
        quorum = await jobs.quorum(settings["etcdmanager"], now())
        prometheus = where.settings()["rollout"].prometheus
        readable = settings["informer"].wait_for_resources if where.file else settings.get(READABLE)
        planned_at = now() if at is None else at
        return [
            await cluster.preview(jobs, manifest, planned_at, quorum, prometheus, readable) for manifest in manifests
        ]

    return where.connect(preview)


# ---- commands that change jobs --------------------------------------------------------------------------------------


@job.command()
@click.argument("name", default="")
@spec_options
@where
@yes
@dry_run
@client_dry_run
@output
def create(name: str, yes: bool, dry: bool, offline: bool, output: str | None, where: Cluster, **flags: Any) -> int:
    """Create a job, after showing which nodes it will change.

    With --dry-run=client, it validates the job without a cluster and prints its manifest.
    """
    manifests = manifests_of(name, flags, None if offline else where)
    return create_jobs(manifests, where, output, yes=yes, dry=dry, offline=offline)


def create_jobs(
    manifests: list[build.Manifest], where: Cluster, output: str | None, *, yes: bool, dry: bool, offline: bool
) -> int:
    """Show the plans, ask for confirmation, create the jobs, and return the exit code."""
    from beehive_cli.job.plan import preview as job_plan  # noqa: PLC0415 - it loads the whole planner

    if offline:
        _print_manifests(manifests, output)
        return EXIT_OK
    if not yes and not dry:
        for expected in _previews(where, manifests):
            lines(job_plan.lines(expected, screen=columns()), err=True)
        if not confirmed("Create it?" if len(manifests) == 1 else f"Create these {len(manifests)} jobs?"):
            return EXIT_USAGE
    for manifest in manifests:
        build.job_of(manifest)  # This raises for an invalid manifest, before any job is created.
    as_list = len(manifests) > 1 and output in ("json", "yaml")

    async def create_all(jobs: Jobs) -> list[StoredJob]:
        if len(manifests) > 1 and not dry:
            # All are tried first, so that a rejected job does not leave the earlier ones running.
            for manifest in manifests:
                await jobs.create(manifest, dry=True)
        results = []
        for manifest in manifests:
            stored = await jobs.create(manifest, dry=dry)
            results.append(stored)
            created = reference(stored.job)
            if as_list:
                print_warnings(stored.warnings)
            else:
                print_result(stored, output, dry, f"Created job {created}. Follow it with: beehive job watch {created}")
        return results

    results = where.do(create_all)
    if as_list and output:
        show({"apiVersion": "v1", "kind": "List", "items": [result.raw for result in results]}, output)
    return EXIT_OK


def _print_manifests(manifests: list[build.Manifest], output: str | None) -> None:
    from modules.rules.node_warnings import selector_warnings  # noqa: PLC0415 - a list does not need it

    for manifest in manifests:
        spec = build.job_of(manifest).spec
        print_warnings([*spec_warnings(spec), *selector_warnings(spec, None)])
    if output == "name":
        lines(
            [
                qualified(manifest["metadata"].get("name") or manifest["metadata"]["generateName"], manifest["kind"])
                for manifest in manifests
            ]
        )
    else:
        whole = manifests[0] if len(manifests) == 1 else {"apiVersion": "v1", "kind": "List", "items": manifests}
        show(whole, "json" if output == "json" else "yaml")


@job.command()
@names
@where
@yes
@dry_run
@click.option("-o", "--output", type=click.Choice(["name"]), help="Print only the names.")
def delete(names: list[str], yes: bool, dry: bool, output: str | None, where: Cluster) -> int:
    """Delete jobs. A running job stops as after an abort. Each node keeps its version and its upgrade history."""

    async def read(jobs: Jobs) -> list[StoredJob]:
        return [await jobs.get(name) for name in dict.fromkeys(names)]

    async def delete_all(jobs: Jobs) -> None:
        for stored in stored_jobs:
            await jobs.delete(stored.job, dry=dry)
            name = stored.job.metadata.name
            verb = "Would delete" if dry else "Deleted"
            click.echo(qualified(name, stored.job.kind) if output else f"{verb} job {name}.")

    stored_jobs = where.do(read)
    if not yes and not dry:
        lines([*wrapped((actions.would_delete(stored.job) for stored in stored_jobs), columns())], err=True)
        if not confirmed("Delete it?" if len(stored_jobs) == 1 else f"Delete these {len(stored_jobs)} jobs?"):
            return EXIT_USAGE
    where.do(delete_all)
    return EXIT_OK


@job.command()
@name
@where
@yes
@dry_run
@output
def abort(name: str, yes: bool, dry: bool, output: str | None, where: Cluster) -> int:
    """Stop a job permanently. Nodes that are already replacing their program finish."""
    if not yes and not dry:
        lines(actions.would_abort(where.do(lambda jobs: jobs.get(name)).job), err=True)
        if not confirmed("Abort it?"):
            return EXIT_USAGE
    changed = where.do(lambda jobs: jobs.change(name, actions.abort, dry=dry))
    print_result(changed, output, dry, f"Job {name} is aborted. Follow it with: beehive job watch {name}")
    return EXIT_OK


@job.command()
@name
@where
@dry_run
@output
def suspend(name: str, dry: bool, output: str | None, where: Cluster) -> None:
    """Pause a job. No further node starts, and nodes in progress finish."""
    changed = where.do(lambda jobs: jobs.change(name, actions.suspend, dry=dry))
    print_result(changed, output, dry, f"Job {name} is suspended. To continue, run: beehive job resume {name}")


@job.command()
@name
@where
@dry_run
@output
def resume(name: str, dry: bool, output: str | None, where: Cluster) -> None:
    """Resume a suspended job."""
    _show_effect(where, name, actions.resume)
    changed = where.do(lambda jobs: jobs.change(name, actions.resume, dry=dry))
    print_result(changed, output, dry, f"Job {name} is resumed. Follow it with: beehive job watch {name}")


@job.command()
@name
@where
@yes
@dry_run
@output
def retry(name: str, yes: bool, dry: bool, output: str | None, where: Cluster) -> int:
    """Retry the nodes that failed, timed out, were offline, or were skipped for the failure budget."""
    if not yes and not dry:
        _show_effect(where, name, actions.retry)
        if not confirmed("Retry them?"):
            return EXIT_USAGE
    changed = where.do(lambda jobs: jobs.change(name, actions.retry, dry=dry))
    print_result(changed, output, dry, f"Job {name} is being retried. Follow it with: beehive job watch {name}")
    return EXIT_OK


@job.command()
@name
@click.option("--nodes", multiple=True, callback=joined, metavar="A,B", help="Only these; default all that it changed.")
@click.option("--name", "new_name", default="", metavar="NAME", help="The new job's name; default generated.")
@click.option("--concurrency", type=int, metavar="N", help="How many nodes at once; default as in the job.")
@click.option("--tolerate", metavar="SHARE", help="The share that may fail, such as 10%; default as in the job.")
@click.option("--on-offline", type=click.Choice(ON_OFFLINE), help="What to do with disconnected nodes; default Skip.")
@restore_data
@where
@yes
@dry_run
@output
def rollback(name: str, yes: bool, dry: bool, output: str | None, where: Cluster, **flags: Any) -> int:
    """Create a job that returns each node that a job upgraded to its previous version.

    Each host restores the program and the configuration from its local backup, keeps its data, and downloads nothing.
    Nodes that are NotReady but connected are included. For a ConfigUpdateJob, each restores only the configuration.
    """
    from beehive_cli.job import effect  # noqa: PLC0415 - a list does not need these
    from beehive_cli.job import rollback as job_rollback  # noqa: PLC0415

    listed_names = flags.pop("nodes")
    new_name = flags.pop("new_name")
    restores_data = flags.pop("restores_data")
    chosen = build.split_list(listed_names or "")
    if listed_names is not None and not chosen:
        raise click.UsageError("--nodes names no node; leave it out to roll back all nodes")

    async def read(jobs: Jobs) -> tuple[StoredJob, dict[str, Node]]:
        return await jobs.get(name), await jobs.nodes()

    source, nodes = where.do(read)
    selection = job_rollback.select(source.job, nodes, chosen, restores_data=restores_data)
    overrides = build.fields({flag: value for flag, value in flags.items() if value is not None})
    manifests = job_rollback.manifests(source.job, selection, new_name, overrides)
    summary = effect.describe_rollback(source.job, selection, manifests, nodes, now())
    lines([*wrapped(summary, columns())], err=True)
    if not yes and not dry and not confirmed("Roll back?"):
        return EXIT_USAGE
    for manifest in manifests:
        _create_rollback(manifest, where, output, dry=dry)
    return EXIT_OK


def _show_effect(where: Cluster, name: str, change: Callable[[NodeUpgradeJob], actions.Change]) -> None:
    from beehive_cli.job import effect  # noqa: PLC0415 - a list does not need the planner

    stored = where.do(lambda jobs: jobs.get(name)).job
    changes = change(stored)
    with unknown_effect():
        alike = where.do(lambda jobs: in_time(jobs.of_kind(kind_of(stored))))
        summary = effect.describe(stored, changes, alike, where.do(lambda jobs: in_time(jobs.nodes())), now())
        lines([*wrapped(summary, columns())], err=True)


def _create_rollback(manifest: build.Manifest, where: Cluster, output: str | None, *, dry: bool) -> None:
    result = where.do(lambda jobs: jobs.create(manifest, dry=dry))
    created = reference(result.job)
    print_result(result, output, dry, f"Created job {created}. Follow it with: beehive job watch {created}")
