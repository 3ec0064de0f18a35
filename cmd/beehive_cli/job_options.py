"""What the `beehive job` commands share: cluster selection, spec options, output formats and confirmation prompts."""

import asyncio
import functools
import sys
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, BinaryIO, NamedTuple, TypeVar, cast

import click
import msgspec
import yaml

from beehive.api import limits
from beehive.api.nodeupgradejob import GROUP, KIND
from beehive.config import Duration, load
from beehive.documents import DocumentError, read_text
from beehive.environment import Environment
from beehive.errors import BeehiveError, RejectedError
from beehive.runtime import sections
from beehive_cli.serve import read
from modules.console.job import build, render
from modules.console.job.client import Found, Jobs, open_jobs
from modules.console.output import columns
from modules.registry import MODULES
from modules.taskmanager.codes import one_line

T = TypeVar("T")
Decorator = Callable[[Any], Any]
_COMPLETION_TIMEOUT = 3.0
_QUALIFIER = f"{KIND.lower()}.{GROUP}/"
_CLIENT_DRY_RUN = "--dry-run-client"


class JobCommand(click.Command):
    """A command that accepts kubectl's `--dry-run=MODE`. The option stays a flag, so it never consumes a job's name."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        known = {flag for parameter in self.params for flag in parameter.opts}
        modes = {mode: flag for mode, flag in (("server", "--dry-run"), ("client", _CLIENT_DRY_RUN)) if flag in known}
        rewritten = []
        for argument in args:
            option, equals, mode = argument.partition("=")
            if option != "--dry-run" or not equals or not modes:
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

    def settings(self) -> dict[str, Any]:
        """Return all settings, with the cluster that these options select."""
        flags = {f"informer.{name}": getattr(self, name) for name in ("kubeconfig", "context") if getattr(self, name)}
        settings = load(sections(MODULES), read(self.file or None, flags))
        if self.context and settings["informer"].server:
            raise click.UsageError("--context cannot be used with informer.server, which the configuration sets")
        return settings

    def do(self, work: Callable[[Jobs], Awaitable[T]]) -> T:
        """Connect to the cluster, run `work` with a job client and return its result."""
        settings = self.settings()

        async def go() -> T:
            async with open_jobs(settings["informer"]) as jobs:
                return await work(jobs)

        return asyncio.run(go())


def where(command: Any) -> Any:
    """Add the cluster options to a command and pass them as its `where` parameter."""

    @functools.wraps(command)
    def found(kubeconfig: str, context: str, file: str, **rest: Any) -> Any:
        return command(where=Cluster(kubeconfig, context, file), **rest)

    options = (
        click.option("--kubeconfig", default="", metavar="FILE", help="Default $KUBECONFIG or ~/.kube/config."),
        click.option("--context", default="", metavar="NAME", help="A context in the kubeconfig."),
        click.option("--config", "file", default="", metavar="FILE", help="Use the cloud's configuration file."),
    )
    decorated: Any = found
    for option in reversed(options):
        decorated = option(decorated)
    return decorated


def _complete(context: click.Context, _: click.Parameter, prefix: str) -> list[str]:
    """Return the job names with this prefix. On an error or timeout return none, as completion must be silent."""
    flags = (context.params.get(name) or "" for name in Cluster._fields)

    async def names(jobs: Jobs) -> list[str]:
        async with asyncio.timeout(_COMPLETION_TIMEOUT):
            return [found.job.metadata.name for found in await jobs.all()]

    try:
        return [name for name in Cluster(*flags).do(names) if name.startswith(prefix)]
    except (BeehiveError, TimeoutError, OSError):
        return []


output: Decorator = click.option(
    "-o", "--output", type=click.Choice(["wide", "json", "yaml", "name"]), default=None,
    help="wide: more columns; json, yaml: the complete object; name: only the name.",
)  # fmt: skip
yes: Decorator = click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
dry_run: Decorator = click.option("--dry-run", "dry", is_flag=True, help="Validate on the server; change nothing.")
client_dry_run: Decorator = click.option(_CLIENT_DRY_RUN, "offline", is_flag=True, hidden=True)
name: Decorator = click.argument("name", shell_complete=_complete, callback=lambda _, __, given: _unqualified(given))
names: Decorator = click.argument(
    "names", nargs=-1, required=True, metavar="NAME…", shell_complete=_complete,
    callback=lambda _, __, given: [_unqualified(one) for one in given],
)  # fmt: skip


def _unqualified(name: str | None) -> str | None:
    return name and name.removeprefix(_QUALIFIER)


def now() -> float:
    """Return the current time in seconds since the epoch."""
    return Environment().now()


def show(value: object, output: str) -> None:
    """Print an object as JSON or YAML."""
    if output == "json":
        click.echo(msgspec.json.format(msgspec.json.encode(value), indent=2).decode())
    else:
        click.echo(
            yaml.safe_dump(_without_managed_fields(value), sort_keys=False, allow_unicode=True, width=120), nl=False
        )


def _without_managed_fields(value: object) -> object:
    """Return an object or List without `metadata.managedFields`, which kubectl hides too."""
    if not isinstance(value, dict):
        return value
    result = dict(value)
    if isinstance(metadata := value.get("metadata"), dict):
        result["metadata"] = {key: one for key, one in metadata.items() if key != "managedFields"}
    if value.get("kind") == "List":
        result["items"] = [_without_managed_fields(item) for item in value["items"]]
    return result


def qualified(name: str) -> str:
    """Return a job's name as `-o name` prints it, which kubectl accepts as an argument."""
    return f"{_QUALIFIER}{name}"


def lines(text: Sequence[str], *, err: bool = False) -> None:
    """Print each line, to stderr if `err` is set."""
    for line in text:
        click.echo(line, err=err)


def listed(found: Sequence[Found], output: str | None) -> None:
    """Print the jobs as a table, with more columns for `-o wide`, or only their names."""
    if output == "name":
        lines([qualified(one.job.metadata.name) for one in found])
        return
    lines(render.listing([one.job for one in found], now(), wide=output == "wide", screen=columns()))


def print_warnings(warnings: Sequence[str]) -> None:
    """Print warnings to stderr as kubectl does."""
    lines([f"Warning: {one_line(warning)}" for warning in warnings], err=True)


def print_result(found: Found, output: str | None, dry: bool, text: str) -> None:
    """Print the result of a change: the job if `-o` was given, otherwise a message."""
    print_warnings(found.warnings)
    if output in ("json", "yaml"):
        show(found.raw, output)
    elif output:
        listed([found], output)
    else:
        click.echo("The API server would accept it. Nothing was changed." if dry else text)


def confirmed(question: str) -> bool:
    """Ask for confirmation. Return False without asking if stdin is not a terminal."""
    if not sys.stdin.isatty():
        click.echo("Nothing was changed, because there is no terminal to confirm on. Add --yes to proceed.", err=True)
        return False
    if not click.confirm(question, err=True):
        click.echo("Nothing was changed.", err=True)
        return False
    return True


def selector(_: click.Context, __: click.Parameter, given: tuple[str, ...]) -> dict[str, Any] | None:
    """Combine the selectors. A node must match all of them."""
    try:
        return build.selector(",".join(given)) if any(given) else None
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def joined(_: click.Context, __: click.Parameter, given: tuple[str, ...]) -> str | None:
    """Combine the values of a repeated, comma-separated option."""
    return ",".join(given) if given else None


def duration(_: click.Context, __: click.Parameter, value: str) -> float | None:
    try:
        return float(Duration.parse(value)) if value else None
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def spec_options(command: Any) -> Any:
    """Add the options that specify a new job to a command."""
    options = (
        click.option("-f", "--filename", multiple=True, metavar="FILE", help="Jobs in YAML or JSON; - is stdin."),
        click.option("--version", default="", metavar="V", help="The version to upgrade to, such as v1.23.0."),
        click.option("--selector", "-l", multiple=True, callback=selector, metavar="LABELS",
                     help="Nodes by label. If repeated, all must match."),
        click.option("--nodes", multiple=True, callback=joined, metavar="A,B", help="Nodes by name; may be repeated."),
        click.option("--nodes-file", multiple=True, metavar="FILE", help="Nodes by name, one per line; - is stdin."),
        click.option("--concurrency", type=int, metavar="N", help="Nodes at once; default 1."),
        click.option("--tolerate", metavar="SHARE", help="Share that may fail, such as 0.1 or 10%; default 0.1."),
        click.option("--timeout", default="", callback=duration, metavar="T", help="Report timeout; default 5m."),
        click.option("--on-offline", type=click.Choice(limits.ON_OFFLINE), help="Offline nodes; default Skip."),
        click.option("--check", multiple=True, callback=joined, metavar="ITEMS",
                     help="What each node checks first: cpu,mem,disk."),
        click.option("--image", metavar="REPOSITORY", help="Repository of the installation image."),
        click.option("--confirm", is_flag=True, help="Each host's administrator must confirm."),
        click.option("--allow-downgrade", is_flag=True, help="Downgrade nodes that run a newer version."),
        click.option("--allow-not-ready", is_flag=True, help="Also start connected nodes that are NotReady."),
        click.option("--verify", type=click.Choice(limits.VERIFY_MODES), help="How Nodes are verified; default Auto."),
        click.option("--verify-timeout", default="", callback=duration, metavar="T",
                     help="Time for a Node to become healthy; default 5m."),
        click.option("--min-ready", default="", callback=duration, metavar="T",
                     help="Time that a Node must stay healthy; default 0s."),
        click.option("--verify-pods", is_flag=True, help="Pods that were Ready must be Ready again."),
        click.option("--ttl", default="", callback=duration, metavar="T", help="Delete it this long after it ends."),
        click.option("--suspend", is_flag=True, help="Create the job suspended."),
    )  # fmt: skip
    for option in reversed(options):
        command = option(command)
    return command


def manifests_of(name: str, flags: dict[str, Any]) -> list[build.Manifest]:
    """Return the jobs in the files that `-f` names, or the one job that the other options describe."""
    files, version = flags.pop("filename"), flags.pop("version")
    flags["nodes"] = ",".join(filter(None, (flags["nodes"], *map(_names_in, flags.pop("nodes_file")))))
    given = {key: value for key, value in flags.items() if value is not None and value is not False and value != ""}
    if files and (version or given or name):
        raise click.UsageError("give either -f FILE or a name and options, not both")
    if files:
        return [manifest for file in files for manifest in _manifests_in(file)]
    if not version:
        raise click.UsageError("a job needs --version, and --selector or --nodes; or -f FILE")
    return [build.manifest(name, build.spec(version, given))]


def _manifests_in(file: str) -> list[build.Manifest]:
    manifests, notes = build.from_text(_text(file), _source(file))
    lines(notes, err=True)
    return manifests


def _names_in(file: str) -> str:
    """Return a file's node names, separated by commas. It may have comments, and be the output of `kubectl -o name`."""
    words = " ".join(line.partition("#")[0] for line in _text(file).splitlines()).replace(",", " ").split()
    if not words:
        raise RejectedError(f"{_source(file)} names no node; write one name per line.")
    return ",".join(word.removeprefix("node/") for word in words)


def _source(file: str) -> str:
    return "stdin" if file == "-" else file


def _text(file: str) -> str:
    try:
        with click.open_file(file, "rb") as opened:
            return read_text(cast("BinaryIO", opened))
    except DocumentError as error:
        raise RejectedError(f"{_source(file)} cannot be read: {error}.") from None
