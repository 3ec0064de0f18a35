"""`beehive image build` and `beehive image delta`."""

import asyncio
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import click

from beehive.api.values import limits
from beehive.api.values.target_names import name_advice
from beehive.api.values.text_rules import is_text
from beehive.api.values.version import canonical, is_version_for
from beehive.errors import RejectedError
from beehive_cli.display.formatting import columns, serialized, table
from beehive_cli.image.build import publish
from beehive_cli.image.delta import DeltaMaker, StoredPatch
from beehive_cli.image.own_release import Release
from beehive_cli.image.release import place
from beehive_cli.image.repository import Location, create_layout, opened
from modules.clients.oci.reference import parse_repository, tag_of, without_tag

_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)


def _registry_options(command: Any) -> Any:
    options = (
        click.option(
            "--auth-file", type=_FILE, metavar="FILE", help="Registry logins; by default those of skopeo or Docker."
        ),
        click.option("--ca-file", type=_FILE, metavar="FILE", help="Further certificate authorities to trust."),
        click.option("--plain-http", is_flag=True, help="Contact the registry without TLS."),
    )
    for option in reversed(options):
        command = option(command)
    return command


@click.group()
def image() -> None:
    """Publish a release as an image, and prepare it for hosts on thin links."""


@image.command()
@click.argument("files", nargs=-1, required=True, type=click.Path(exists=True, path_type=Path), metavar="FILE…")
@click.option("--image", "name", required=True, metavar="REPOSITORY", help="Where to publish it, without a tag.")
@click.option("--target", required=True, metavar="NAME", help="The target, such as kubelet, kubernetes or edgecore.")
@click.option("--version", required=True, metavar="V", help="The release's version, which becomes the tag.")
@click.option("--arch", "architecture", required=True, metavar="NAME", help="The files' architecture, such as arm64.")
@click.option(
    "--layout",
    type=click.Path(file_okay=False, path_type=Path),
    metavar="DIRECTORY",
    help="Write to this OCI layout instead of the registry.",
)
@click.option("--replace", is_flag=True, help="Replace other content that the tag has for this architecture.")
@click.option("--unversioned", is_flag=True, help="Do not look for the version, because the program shows none.")
@_registry_options
def build(
    files: tuple[Path, ...],
    name: str,
    target: str,
    version: str,
    architecture: str,
    layout: Path | None,
    replace: bool,
    unversioned: bool,
    auth_file: Path | None,
    ca_file: Path | None,
    plain_http: bool,
) -> None:
    """Publish a release as an image, and print its digest.

    Give its programs, its .deb or .rpm packages, or one .tar.gz, .tar.xz, .tar.bz2, .tar, .zip or directory.

    It refuses a file of another version or architecture, and runs each program in a sandbox to learn its version.
    Run it once for each architecture; the tag collects them all.

    \b
    beehive image build --image registry.example/kubelet --target kubelet --version v1.34.3 --arch amd64 kubelet
    """
    architecture = {"x86_64": "amd64", "aarch64": "arm64", "arm64/v8": "arm64"}.get(architecture, architecture)
    if not is_version_for(version, target):
        raise click.UsageError(f"{version!r} is not a version; write one like v1.34.3")
    if not is_text(target, limits.TARGET, limits.MAX_LABEL_LENGTH):
        raise click.UsageError(f"{target!r} is not the name of a target; {name_advice(target)}")
    if unversioned and target in limits.PRESET_NAMES:
        raise click.UsageError(f"--unversioned is for your own services; {target} shows its version")
    if not is_text(architecture, limits.ARCHITECTURE, limits.MAX_LABEL_LENGTH):
        raise click.UsageError(f"{architecture!r} is not an architecture; write one like amd64")
    if without_tag(name) != name:
        raise click.UsageError(f"Write {without_tag(name)} without a tag or digest; --version names the tag.")
    location = Location(
        repository=parse_repository(name),
        layout=layout,
        plain_http=plain_http,
        ca_file=ca_file,
        auth_file=auth_file,
        names_in_full=True,
    )
    tag = tag_of(canonical(version))
    release = Release(
        target=target,
        version=canonical(version),
        architecture=architecture,
        say=lambda text: click.echo(text, err=True),
        work=Path(click.get_current_context().with_resource(tempfile.TemporaryDirectory(prefix="beehive-build-"))),
        is_unversioned=unversioned,
    )
    placed = place(files, release)
    if layout:
        create_layout(layout)

    async def store() -> tuple[str, list[str]]:
        async with opened(location) as (images, writer):
            return await publish(images, writer, tag, architecture, placed, replace=replace)

    digest, architectures = asyncio.run(store())
    click.echo(f"Published {name}:{tag} for {', '.join(architectures)}, with {', '.join(placed)}.", err=True)
    click.echo(digest)


@image.command()
@click.argument("name", metavar="IMAGE")
@click.option(
    "--from",
    "origins",
    required=True,
    multiple=True,
    metavar="VERSION",
    help="The version that hosts run; can be repeated.",
)
@click.option("--to", "version", required=True, metavar="VERSION", help="The version that they will be upgraded to.")
@click.option(
    "--layout",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    metavar="DIRECTORY",
    help="Use this OCI layout instead of the image's registry.",
)
@click.option(
    "--path",
    "paths",
    multiple=True,
    metavar="PATH",
    help="The program's path in the image, if it is not that of a preset; can be repeated.",
)
@click.option(
    "--arch",
    "architectures",
    multiple=True,
    metavar="NAME",
    help="Only this architecture, such as arm64; can be repeated.",
)
@_registry_options
@click.option("-o", "--output", type=click.Choice(["json", "yaml"]), help="Print machine-readable output.")
def delta(
    name: str,
    origins: tuple[str, ...],
    version: str,
    layout: Path | None,
    paths: tuple[str, ...],
    architectures: tuple[str, ...],
    auth_file: Path | None,
    ca_file: Path | None,
    plain_http: bool,
    output: str | None,
) -> None:
    """Compute the patches from one version of IMAGE to another, and store them beside the image.

    IMAGE is a repository without a tag, or oci:DIRECTORY for a layout that names its images by their tags. A host that
    runs the older version then downloads the patches instead of the image.

    \b
    beehive image delta registry.example/kubeedge/installation-package --from v1.23.0 --to v1.23.1
    """
    if name.startswith("oci:"):
        layout = Path(name.removeprefix("oci:"))
        name = "layout.invalid/image"
    try:
        repository = parse_repository(name)
        tags = {tag_of(origin): origin for origin in origins}
        if without_tag(name) != name:
            raise RejectedError(
                f"Write {without_tag(name)} without a tag or digest; --from and --to name the versions."
            )
        if tag_of(version) in tags:
            raise RejectedError("--from and --to name the same version.")
    except RejectedError as error:
        raise click.UsageError(error.reason) from None
    location = Location(
        repository=repository, layout=layout, plain_http=plain_http, ca_file=ca_file, auth_file=auth_file
    )

    async def make(work: Path) -> list[StoredPatch]:
        async with opened(location) as (images, writer):
            maker = DeltaMaker(images, writer, name, work, lambda text: click.echo(text, err=True))
            return await maker.make(list(tags.values()), version, paths, architectures)

    with tempfile.TemporaryDirectory(prefix="beehive-delta-") as work:
        _print(asyncio.run(make(Path(work))), output)


def _print(stored: Sequence[StoredPatch], output: str | None) -> None:
    if output:
        click.echo(serialized({"patches": stored}, output))
    else:
        rows = [
            (
                patch.architecture,
                patch.from_version,
                str(patch.layer),
                _mb(patch.layer_bytes),
                _mb(patch.patch_bytes),
                ", ".join(patch.bases),
            )
            for patch in stored
        ]
        click.echo(
            "\n".join(table([("ARCH", "FROM", "LAYER", "SIZE", "PATCH", "HOST NEEDS"), *rows], screen=columns()))
        )
        tags = dict.fromkeys(patch.tag for patch in stored)
        click.echo("".join(f"\nStored at the tag {tag}" for tag in tags))


def _mb(size: int) -> str:
    return f"{size / 1e6:.2f} MB"
