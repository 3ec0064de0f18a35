"""What the `beehive job` commands share: cluster selection, output formats and confirmation prompts."""

import asyncio
import contextlib
import functools
import os
import re
import sys
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from beehive.api.nodes.node import Node
from beehive.api.objects.kinds import KINDS, reference
from beehive.api.objects.nodeupgradejob import KIND, NodeUpgradeJob
from beehive.environment import Environment
from beehive.errors import BeehiveError, RejectedError, UnavailableError
from beehive_cli.cluster.connection import reached
from beehive_cli.display.formatting import columns, serialized
from beehive_cli.job.client import Jobs, StoredJob
from beehive_cli.job.listing import listing
from modules.clients.kube.client import Client
from modules.clients.kube.config import Config as ApiConfig
from modules.taskmanager.codes import one_line

if TYPE_CHECKING:
    from modules.rules.attention.model import Work

Decorator = Callable[[Any], Any]
_COMPLETION_TIMEOUT = 3.0
_PREVIEW_TIMEOUT = 15.0
_CLIENT_DRY_RUN = "--dry-run-client"


class JobCommand(click.Command):
    """A command that accepts kubectl's `--dry-run=MODE`. The option stays a flag, so it never consumes a job's name.

    `--dry-run=server` becomes `--dry-run`, `--dry-run=client` becomes a hidden flag, and `--dry-run=none` is dropped. A
    command accepts only the modes whose flags it has.
    """

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        known = {flag for parameter in self.params for flag in parameter.opts}
        flag_by_mode = {"server": "--dry-run", "client": _CLIENT_DRY_RUN}
        modes = {mode: flag for mode, flag in flag_by_mode.items() if flag in known}
        rewritten = []
        for argument in args:
            option, equals, mode = argument.partition("=")
            is_dry_run_with_mode = option == "--dry-run" and bool(equals)
            if not is_dry_run_with_mode or not modes:
                rewritten.append(argument)
            elif mode in modes:
                rewritten.append(modes[mode])
            elif mode != "none":
                raise click.UsageError(f"--dry-run takes {', '.join(modes)} or none here, not {mode!r}", ctx)
        return super().parse_args(ctx, rewritten)


class Cluster(NamedTuple):
    """The options that select the cluster."""

    kubeconfig: str = ""
    context: str = ""
    file: str = ""
    namespace: str = ""

    def settings(self) -> dict[str, Any]:
        """Return all settings, with the cluster that these options select."""
        from beehive_cli.serve.command import load_settings  # noqa: PLC0415 - it imports the settings of every module

        flags = {f"informer.{name}": value for name, value in self._api_flags().items()}
        settings = load_settings(self.file or None, flags)
        if self.context and settings["informer"].server:
            raise click.UsageError("--context cannot be used with informer.server, which the configuration sets")
        return settings

    async def installation(self, client: Client, *, required: bool = False) -> dict[str, Any]:
        """Return the settings of the informer, the hub and etcd, with the names that Beehive's installation uses.

        With `--config`, they are taken from that file. Otherwise the installation is looked up in the cluster. If there
        is none, raise NotInstalledError if it is `required`, and else return the settings as they are.
        """
        from beehive_cli.cluster.namespace import NotInstalledError, locate  # noqa: PLC0415 - as above

        settings = self._naming_settings()
        if self.file:
            return settings
        has_namespace = self.namespace or settings["informer"].namespace != ApiConfig().namespace
        try:
            return await locate(client, settings, search=not has_namespace)
        except NotInstalledError:
            if required:
                raise
            return settings

    def _is_configured(self) -> bool:
        """Return whether the user has given any settings. Only then are those of all modules loaded."""
        command = click.get_current_context(silent=True)
        has_variables = any(key.startswith("BEEHIVE_") for key in os.environ)
        return bool(self.file or (command and command.meta.get("--set")) or has_variables)

    def _naming_settings(self) -> dict[str, Any]:
        """Return at least the settings of the modules that name the installation's objects."""
        if self._is_configured():
            return self.settings()
        from modules import cloudhub, etcdmanager, informer  # noqa: PLC0415 - a list needs only `_api_settings`

        api = informer.Config(**self._api_flags())
        return {"informer": api, "cloudhub": cloudhub.Config(), "etcdmanager": etcdmanager.Config()}

    def _api_flags(self) -> dict[str, Any]:
        return {name: value for name, value in self._asdict().items() if value and name != "file"}

    def _api_settings(self) -> ApiConfig:
        """Return how to reach the cluster."""
        return self.settings()["informer"] if self._is_configured() else ApiConfig(**self._api_flags())

    def connect[T](self, work: Callable[[Client], Awaitable[T]]) -> T:
        """Connect to the cluster, run `work` with its API client and return the result."""
        api = self._api_settings()

        async def go() -> T:
            async with reached(api) as client:
                return await work(client)

        return asyncio.run(go())

    def do[T](self, work: Callable[[Jobs], Awaitable[T]]) -> T:
        """Run `work` with a job client and return its result."""
        return self.connect(lambda client: work(Jobs(client)))


def where(command: Any) -> Any:
    """Add the cluster options to a command and pass them as its `where` parameter."""

    @functools.wraps(command)
    def with_cluster(kubeconfig: str, context: str, file: str, namespace: str, **rest: Any) -> Any:
        if not re.fullmatch(r"[a-z0-9-]{0,63}", namespace):
            raise click.BadParameter("a namespace has lower-case letters, digits and '-'", param_hint="--namespace")
        return command(where=Cluster(kubeconfig, context, file, namespace), **rest)

    options = (
        click.option("--kubeconfig", default="", metavar="FILE", help="Default $KUBECONFIG or ~/.kube/config."),
        click.option("--context", default="", metavar="NAME", help="A context in the kubeconfig."),
        click.option("--config", "file", default="", metavar="FILE", help="Use the cloud's configuration file."),
        click.option("-n", "--namespace", default="", metavar="NAME", help="Beehive's namespace, if it is not found."),
    )
    decorated: Any = with_cluster
    for option in reversed(options):
        decorated = option(decorated)
    return decorated


def restore_data(command: Any) -> Any:
    """Add the choice of the commands that go back, as the parameter `restores_data`."""

    def refuse_both(context: click.Context, _: click.Parameter, is_given: bool) -> None:
        if is_given and context.params["restores_data"]:
            raise click.UsageError("--keep-data is the opposite of --restore-data; give only one")

    restore_help = "Also replace today's data with the backup's, which loses what was stored since the upgrade."
    keep_help = "Leave the data as it is, which is the default."
    keep = click.option("--keep-data", is_flag=True, expose_value=False, callback=refuse_both, help=keep_help)
    restore = click.option("--restore-data", "restores_data", is_flag=True, is_eager=True, help=restore_help)
    return restore(keep(command))


def _complete(context: click.Context, _: click.Parameter, prefix: str) -> list[str]:
    """Return the job names with this prefix. On an error or timeout return none, as completion must be silent."""
    flags = (context.params.get(name) or "" for name in Cluster._fields)

    async def names(jobs: Jobs) -> list[str]:
        async with asyncio.timeout(_COMPLETION_TIMEOUT):
            return [reference(job) for job in await jobs.outlines(None, "")]

    try:
        return [name for name in Cluster(*flags).do(names) if name.startswith(prefix)]
    except BeehiveError, TimeoutError, OSError:
        return []


output: Decorator = click.option(
    "-o",
    "--output",
    type=click.Choice(["wide", "json", "yaml", "name"]),
    default=None,
    help="wide: more columns; json, yaml: the complete object; name: only the name.",
)
yes: Decorator = click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
dry_run: Decorator = click.option("--dry-run", "dry", is_flag=True, help="Validate on the server; change nothing.")
client_dry_run: Decorator = click.option(_CLIENT_DRY_RUN, "offline", is_flag=True, hidden=True)
name: Decorator = click.argument("name", shell_complete=_complete)
names: Decorator = click.argument("names", nargs=-1, required=True, metavar="NAME…", shell_complete=_complete)


def now() -> float:
    """Return the current time in seconds since the epoch."""
    return Environment().now()


def show(value: object, output: str) -> None:
    """Print an object as JSON or YAML."""
    click.echo(serialized(value if output == "json" else _without_managed_fields(value), output))


def _without_managed_fields(value: object) -> object:
    """Return an object or List without `metadata.managedFields`, which kubectl hides too."""
    if not isinstance(value, dict):
        return value
    result = dict(value)
    if isinstance(metadata := value.get("metadata"), dict):
        result["metadata"] = {key: field for key, field in metadata.items() if key != "managedFields"}
    if value.get("kind") == "List":
        result["items"] = [_without_managed_fields(item) for item in value["items"]]
    return result


def qualified(name: str, kind: str = KIND) -> str:
    """Return a job's name as `-o name` prints it, which kubectl accepts as an argument."""
    return f"{kind.lower()}.{KINDS[kind].group}/{name}"


def lines(text: Sequence[str], *, err: bool = False) -> None:
    """Print each line, to stderr if `err` is set."""
    for line in text:
        click.echo(line, err=err)


def listed(jobs: Sequence[NodeUpgradeJob], output: str | None) -> None:
    """Print the jobs as a table, with more columns for `-o wide`, or only their names."""
    if output == "name":
        lines([qualified(job.metadata.name, job.kind) for job in jobs])
        return
    lines(listing(jobs, now(), wide=output == "wide", screen=columns()))


def print_warnings(warnings: Sequence[str]) -> None:
    """Print warnings to stderr as kubectl does."""
    lines([f"Warning: {one_line(warning)}" for warning in warnings], err=True)


def print_result(changed: StoredJob, output: str | None, dry: bool, text: str) -> None:
    """Print the result of a change: the job if `-o` was given, otherwise a message."""
    print_warnings(changed.warnings)
    if output in ("json", "yaml"):
        show(changed.raw, output)
    elif output:
        listed([changed.job], output)
    else:
        click.echo("The API server would accept it. Nothing was changed." if dry else text)


@contextlib.contextmanager
def unknown_effect(*warnings: str) -> Iterator[None]:
    """Let a command go on if its preview cannot be read, as for a user who may not list Nodes, or on a slow server.

    `warnings` are the parts of the preview that must be said in any case.
    """
    try:
        yield
    except (RejectedError, UnavailableError) as error:
        lines([f"What the hosts will do is not known: {error}", *warnings], err=True)


async def in_time[T](reading: Awaitable[T]) -> T:
    """Limit the reading for a preview, so that it does not hold up an urgent command. Raise UnavailableError."""
    try:
        return await asyncio.wait_for(reading, _PREVIEW_TIMEOUT)
    except TimeoutError:
        raise UnavailableError(f"the cluster could not be read within {_PREVIEW_TIMEOUT:g} s.") from None


def confirmed(question: str) -> bool:
    """Ask for confirmation. Return False without asking if stdin is not a terminal."""
    if not sys.stdin.isatty():
        click.echo("Nothing was changed, because there is no terminal to confirm on. Add --yes to proceed.", err=True)
        return False
    if not click.confirm(question, err=True):
        click.echo("Nothing was changed.", err=True)
        return False
    return True


def print_attention(where: Cluster, *subjects: Work | Node, jobs: Sequence[NodeUpgradeJob] | None = None) -> None:
    """Say why these objects need a person, if they do. `find_own_problems` describes `jobs`."""
    from beehive_cli.display import attention  # noqa: PLC0415 - only `describe` judges the cluster
    from beehive_cli.status.own_problems import find_own_problems  # noqa: PLC0415 - as above

    async def settings(client: Client) -> dict[str, Any]:
        try:
            return await where.installation(client)
        except RejectedError:  # There are several installations, and no object's problem depends on which is meant.
            return where.settings()

    problems = where.connect(lambda client: find_own_problems(client, subjects, jobs, lambda: settings(client), now()))
    if paragraph := attention.described(problems, now(), columns()):
        lines(paragraph)
