"""`beehive image delta`."""

import asyncio
import os
import tempfile
from collections.abc import Sequence
from pathlib import Path

import click

from beehive.errors import RejectedError
from modules.console.image.delta import DeltaMaker, StoredPatch
from modules.console.image.repository import Location, opened
from modules.console.output import serialized, table
from modules.net.reference import parse_repository, tag_of, without_tag

_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.group()
def image() -> None:
    """Prepare images for hosts on thin links."""


@image.command()
@click.argument("name", metavar="IMAGE")
@click.option("--from", "origins", required=True, multiple=True, metavar="VERSION",
              help="The version that hosts run; can be repeated.")  # fmt: skip
@click.option("--to", "version", required=True, metavar="VERSION", help="The version that they will be upgraded to.")
@click.option("--layout", type=click.Path(exists=True, file_okay=False, path_type=Path), metavar="DIRECTORY",
              help="Use this OCI layout instead of the image's registry.")  # fmt: skip
@click.option("--path", "paths", multiple=True, metavar="PATH",
              help="The program's path in the image, if it is not that of a preset; can be repeated.")  # fmt: skip
@click.option("--arch", "architectures", multiple=True, metavar="NAME",
              help="Only this architecture, such as arm64; can be repeated.")  # fmt: skip
@click.option("--auth-file", type=_FILE, metavar="FILE",
              help="Registry logins; by default those of skopeo or Docker.")  # fmt: skip
@click.option("--ca-file", type=_FILE, metavar="FILE", help="Further certificate authorities to trust.")
@click.option("--plain-http", is_flag=True, help="Contact the registry without TLS.")
@click.option("-o", "--output", type=click.Choice(["json", "yaml"]), help="Print machine-readable output.")
def delta(
    name: str, origins: tuple[str, ...], version: str, layout: Path | None, paths: tuple[str, ...],
    architectures: tuple[str, ...], auth_file: Path | None, ca_file: Path | None, plain_http: bool, output: str | None,
) -> None:  # fmt: skip
    """Compute the patches from one version of IMAGE to another, and store them beside the image.

    IMAGE is a repository without a tag, or oci:DIRECTORY for a layout that names its images by their tags. A host that
    runs the older version then downloads the patches instead of the image.

    \b
    beehive image delta registry.example/kubeedge/installation-package --from v1.23.0 --to v1.23.1
    """
    if name.startswith("oci:"):
        name, layout = "layout.invalid/image", Path(name.removeprefix("oci:"))
    try:
        repository, tags = parse_repository(name), {tag_of(one): one for one in origins}
        if without_tag(name) != name:
            raise RejectedError(
                f"Write {without_tag(name)} without a tag or digest; --from and --to name the versions."
            )
        if tag_of(version) in tags:
            raise RejectedError("--from and --to name the same version.")
    except RejectedError as error:
        raise click.UsageError(error.reason) from None
    location = Location(
        repository=repository, layout=layout, plain_http=plain_http, ca_file=ca_file, auth_file=auth_file or _logins()
    )

    async def make(work: Path) -> list[StoredPatch]:
        async with opened(location) as (images, writer):
            maker = DeltaMaker(images, writer, name, work, lambda text: click.echo(text, err=True))
            return await maker.make(list(tags.values()), version, paths, architectures)

    with tempfile.TemporaryDirectory(prefix="beehive-delta-") as work:
        _print(asyncio.run(make(Path(work))), output)


def _logins() -> Path | None:
    """Return the first file that exists of those in which skopeo and Docker keep their logins."""
    runtime, docker = os.environ.get("XDG_RUNTIME_DIR"), os.environ.get("DOCKER_CONFIG") or "~/.docker"
    names = (
        os.environ.get("REGISTRY_AUTH_FILE"),
        runtime and f"{runtime}/containers/auth.json",
        f"{docker}/config.json",
    )
    return next((path for name in names if name and os.access(path := Path(name).expanduser(), os.R_OK)), None)


def _print(stored: Sequence[StoredPatch], output: str | None) -> None:
    if output:
        click.echo(serialized({"patches": stored}, output))
    else:
        rows = [
            (one.architecture, one.from_version, str(one.layer), _mb(one.layer_bytes), _mb(one.patch_bytes),
             ", ".join(one.bases))
            for one in stored
        ]  # fmt: skip
        click.echo("\n".join(table([("ARCH", "FROM", "LAYER", "SIZE", "PATCH", "HOST NEEDS"), *rows])))
        click.echo("".join(f"\nStored at the tag {tag}" for tag in dict.fromkeys(one.tag for one in stored)))


def _mb(size: int) -> str:
    return f"{size / 1e6:.2f} MB"
