"""The options with which `beehive job create` and `plan` specify a job."""

import sys
from pathlib import Path
from typing import Any

import click

from beehive.api import limits
from beehive.config import Duration
from beehive.errors import RejectedError
from modules.console.job import build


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


def made_of(command: Any) -> Any:
    """Add the options that specify a new job to a command."""
    options = (
        click.option("-f", "--filename", default="", metavar="FILE", help="A job in YAML or JSON; - is stdin."),
        click.option("--version", default="", metavar="V", help="The version to upgrade to, such as v1.23.0."),
        click.option("--selector", "-l", default="", callback=selector, metavar="LABELS", help="Nodes by label."),
        click.option("--nodes", default="", metavar="A,B", help="Nodes by name."),
        click.option("--concurrency", type=int, metavar="N", help="How many at once; default 1."),
        click.option("--tolerate", metavar="SHARE", help="Share that may fail, such as 0.1 or 10%; default 0.1."),
        click.option("--timeout", default="", callback=duration, metavar="T", help="Longest silence; default 5m."),
        click.option("--on-offline", type=click.Choice(limits.ON_OFFLINE), help="Absent nodes; default Skip."),
        click.option("--check", metavar="ITEMS", help="What each node checks first: cpu,mem,disk."),
        click.option("--image", metavar="REPOSITORY", help="Repository of the installation image."),
        click.option("--confirm", is_flag=True, help="The owner of each node must confirm on it."),
        click.option("--allow-downgrade", is_flag=True, help="Also nodes that run a newer version."),
        click.option("--allow-not-ready", is_flag=True, help="Also start connected nodes that are NotReady."),
        click.option("--verify", type=click.Choice(limits.VERIFY_MODES), help="How Nodes are verified; default Auto."),
        click.option("--verify-timeout", default="", callback=duration, metavar="T",
                     help="Time for a Node to become healthy; default 5m."),
        click.option("--min-ready", default="", callback=duration, metavar="T",
                     help="Time that a Node must stay healthy; default 0s."),
        click.option("--verify-pods", is_flag=True, help="Pods that were Ready must be Ready again."),
        click.option("--suspend", is_flag=True, help="Create it, but start no node yet."),
    )  # fmt: skip
    for option in reversed(options):
        command = option(command)
    return command


def manifest_of(name: str, words: dict[str, Any]) -> build.Manifest:
    file, version = words.pop("filename"), words.pop("version")
    given = {key: value for key, value in words.items() if value is not None and value is not False and value != ""}
    if file and (version or given or name):
        raise click.UsageError("give either -f FILE or the words of a job, not both")
    if file:
        text = sys.stdin.read() if file == "-" else _text(file)
        return build.from_text(text, "stdin" if file == "-" else file)
    if not version:
        raise click.UsageError("a job needs --version, and --selector or --nodes; or -f FILE")
    return build.manifest(name, build.spec(version, given))


def _text(file: str) -> str:
    try:
        return Path(file).read_text(encoding="utf-8")
    except UnicodeDecodeError:
        raise RejectedError(f"{file} is not text in UTF-8.") from None
