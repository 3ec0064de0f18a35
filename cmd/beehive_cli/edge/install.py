"""`beehive edge install` and `beehive edge uninstall`."""

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

import click

from beehive.errors import EXIT_BUSY, EXIT_FAILED, BeehiveError
from beehive_cli.edge import join as edge_join
from beehive_cli.installer import host
from beehive_cli.installer.install import Cloud
from beehive_cli.installer.install import install as install_on
from beehive_cli.installer.layout import Layout
from beehive_cli.installer.package import own_package
from modules.edgehub.config import Config as Uplink

_HOST = r"\[[0-9a-fA-F:]*\]|[A-Za-z0-9.-]+"
_URL = re.compile(rf"https://(?P<host>{_HOST})(:[0-9]{{1,5}})?/*")
_ADDRESS = re.compile(rf"({_HOST}):[0-9]{{1,5}}")
_ALLOWANCE = re.compile(r"[A-Za-z0-9._:/*-]+=[A-Za-z0-9._:/*-]+")
_HUB_PORT = 10000


class ScriptCommand(click.Command):
    """A command to which a shell script passes its arguments. It reports wrong ones as that script would."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        last_argument = args[-1] if args else None  # Parsing consumes the list.
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            raise click.UsageError(f"{error.option_name} is not an option.", ctx) from None
        except click.BadOptionUsage as error:
            if last_argument != error.option_name:
                raise
            raise click.UsageError(f"{error.option_name} needs a value.", ctx) from None


@click.command(cls=ScriptCommand)
@click.option("--cloud", "url", default="", metavar="URL", help="Join this cloud: https://cloud.example:10002")
@click.option(
    "--hub",
    default="",
    metavar="HOST:PORT",
    help="The address that the agent connects to; default: the same host, port 10000.",
)
@click.option(
    "--token-file", default="", metavar="FILE", help="File with the join token; without it, $BEEHIVE_JOIN_TOKEN."
)
@click.option("--token", metavar="TOKEN", help="The token itself. Other processes can read it, so prefer --token-file.")
@click.option("--node", default="", metavar="NAME", help="Name of the Node object; default: this host's name.")
@click.option(
    "--allow",
    multiple=True,
    metavar="TARGET=REPOSITORY",
    help="Let jobs install this target from this image repository; can be repeated.",
)
@click.option("--no-start", is_flag=True, help="Install, but start nothing.")
@click.option("--root", metavar="DIR", help="Install below DIR, for images; implies --no-start.")
def install(
    url: str,
    hub: str,
    token_file: str,
    token: str | None,
    node: str,
    allow: tuple[str, ...],
    no_start: bool,
    root: str | None,
) -> None:
    """Install the agent on this host, join a cloud and start it. It is safe to run again."""
    layout = _layout(root)
    if token is not None:
        click.echo("beehive: --token is visible in the process list; prefer --token-file.", err=True)
    for allowance in allow:
        if not _ALLOWANCE.fullmatch(allowance):
            raise click.UsageError(f"{allowance} is not TARGET=REPOSITORY, such as kubelet=registry.example/kubelet.")
    if token_file and not (Path(token_file).is_file() and os.access(token_file, os.R_OK)):
        raise click.UsageError(f"{token_file} cannot be read.")
    if url and not (token_file or token or os.environ.get(edge_join.TOKEN_VARIABLE)):
        raise click.UsageError("--cloud needs --token-file FILE.")
    if url and not layout.is_this_host:
        raise click.UsageError(
            "--cloud cannot be combined with --root, because each host must join with its own identity."
        )
    if not url and (hub or token_file or node):
        raise click.UsageError("--hub, --token-file and --node require --cloud URL.")

    def join(settings: Uplink) -> None:
        if token_file:
            secret = edge_join.token(Path(token_file))
        elif token:
            secret = token.strip()
        else:
            secret = edge_join.token(None)
        host.print_progress(edge_join.join_cloud(url, secret, node or edge_join.own_name(), settings))

    cloud = Cloud(_hub(url, hub), join) if url else None
    with _exit_codes():
        host.require_root()
        install_on(
            layout,
            own_package(layout),
            uplink=lambda: edge_join.uplink(str(layout.settings)),
            cloud=cloud,
            allow=allow,
            start=not no_start and root is None,
        )


@click.command(cls=ScriptCommand)
@click.option("--purge", is_flag=True, help="Also remove the settings and the host's identity.")
@click.option("--root", metavar="DIR", help="Remove the installation below DIR.")
def uninstall(purge: bool, root: str | None) -> None:
    """Stop the agent and remove it from this host. Its settings, identity and backups stay."""
    from beehive_cli.installer.uninstall import uninstall as uninstall_from  # noqa: PLC0415 - loads the upgrader

    with _exit_codes():
        host.require_root()
        uninstall_from(_layout(root), purge=purge)


@click.command("install-from-pod", hidden=True)
@click.option("--directory", required=True, type=click.Path(path_type=Path), help="The Pod's projected volume.")
@click.option("--result", required=True, type=click.Path(path_type=Path), help="The file for the outcome.")
@click.option("--node", required=True, help="The Node to which the Pod is bound.")
def install_from_pod(directory: Path, result: Path, node: str) -> None:
    """Make this host what the chart's DaemonSet asks for. Its Pod runs this command in a unit of the host."""
    from beehive_cli.installer.pod.run import run  # noqa: PLC0415

    with _exit_codes():
        host.require_root()
        run(directory, result, node)


def _layout(root: str | None) -> Layout:
    return Layout(Path(root).resolve()) if root else Layout()


def _hub(url: str, given: str) -> str:
    """Return the address that the agent connects to. Raises UsageError if either argument is malformed."""
    match = _URL.fullmatch(url)
    if not match:
        raise click.UsageError(f"{url} is not a URL such as https://cloud.example:10002.")
    if given and not _ADDRESS.fullmatch(given):
        raise click.UsageError(f"{given} is not an address such as cloud.example:10000.")
    return given or f"{match['host']}:{_HUB_PORT}"


@contextlib.contextmanager
def _exit_codes() -> Iterator[None]:
    """Print an error of the block, and exit with 3 if an upgrade is running or with 1 after any other failure."""
    try:
        yield
    except (BeehiveError, OSError) as error:
        text = f"{error.filename or 'System error'}: {error.strerror}." if isinstance(error, OSError) else error
        click.echo(f"beehive: {text}", err=True)
        raise click.exceptions.Exit(EXIT_BUSY if isinstance(error, host.UpgradingError) else EXIT_FAILED) from None
