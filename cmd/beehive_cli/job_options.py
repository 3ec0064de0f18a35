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

T = TypeVar("T")
Decorator = Callable[[Any], Any]
_COMPLETION_TIMEOUT = 3.0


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
    "-o", "--output", type=click.Choice(["wide", "json", "yaml"]), default=None,
    help="wide: more columns; json, yaml: the complete object.",
)  # fmt: skip
yes: Decorator = click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
dry_run: Decorator = click.option("--dry-run", "dry", is_flag=True, help="Validate on the server; change nothing.")
name: Decorator = click.argument("name", shell_complete=_complete)


def now() -> float:
    """Return the current time in seconds since the epoch."""
    return Environment().now()


def show(value: object, output: str) -> None:
    """Print an object as JSON or YAML."""
    if output == "json":
        click.echo(msgspec.json.format(msgspec.json.encode(value), indent=2).decode())
    else:
        click.echo(yaml.safe_dump(value, sort_keys=False, allow_unicode=True, width=120), nl=False)


def lines(text: Sequence[str], *, err: bool = False) -> None:
    """Print each line, to stderr if `err` is set."""
    for line in text:
        click.echo(line, err=err)


def listed(found: Sequence[Found], output: str | None) -> None:
    """Print the jobs as a table, with more columns for `-o wide`."""
    lines(render.listing([one.job for one in found], now(), wide=output == "wide", screen=columns()))


def print_result(found: Found, output: str | None, dry: bool, text: str) -> None:
    """Print the result of a change: the job if `-o` was given, otherwise a message."""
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


def selector(_: click.Context, __: click.Parameter, text: str) -> dict[str, Any] | None:
    try:
        return build.selector(text) if text else None
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def duration(_: click.Context, __: click.Parameter, value: str) -> float | None:
    try:
        return float(Duration.parse(value)) if value else None
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def spec_options(command: Any) -> Any:
    """Add the options that specify a new job to a command."""
    options = (
        click.option("-f", "--filename", default="", metavar="FILE", help="Jobs in YAML or JSON; - is stdin."),
        click.option("--version", default="", metavar="V", help="The version to upgrade to, such as v1.23.0."),
        click.option("--selector", "-l", default="", callback=selector, metavar="LABELS", help="Nodes by label."),
        click.option("--nodes", default="", metavar="A,B", help="Nodes by name."),
        click.option("--concurrency", type=int, metavar="N", help="Nodes at once; default 1."),
        click.option("--tolerate", metavar="SHARE", help="Share that may fail, such as 0.1 or 10%; default 0.1."),
        click.option("--timeout", default="", callback=duration, metavar="T", help="Report timeout; default 5m."),
        click.option("--on-offline", type=click.Choice(limits.ON_OFFLINE), help="Offline nodes; default Skip."),
        click.option("--check", metavar="ITEMS", help="What each node checks first: cpu,mem,disk."),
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
        click.option("--suspend", is_flag=True, help="Create the job suspended."),
    )  # fmt: skip
    for option in reversed(options):
        command = option(command)
    return command


def manifests_of(name: str, flags: dict[str, Any]) -> list[build.Manifest]:
    """Return the jobs in the file that `-f` names, or the one job that the other options describe."""
    file, version = flags.pop("filename"), flags.pop("version")
    given = {key: value for key, value in flags.items() if value is not None and value is not False and value != ""}
    if file and (version or given or name):
        raise click.UsageError("give either -f FILE or a name and options, not both")
    if file:
        source = "stdin" if file == "-" else file
        manifests, notes = build.from_text(_text(file, source), source)
        lines(notes, err=True)
        return manifests
    if not version:
        raise click.UsageError("a job needs --version, and --selector or --nodes; or -f FILE")
    return [build.manifest(name, build.spec(version, given))]


def _text(file: str, source: str) -> str:
    try:
        with click.open_file(file, "rb") as opened:
            return read_text(cast("BinaryIO", opened))
    except DocumentError as error:
        raise RejectedError(f"{source} cannot be read: {error}.") from None
