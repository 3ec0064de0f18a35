"""Stages the new binary: checks the host's image policy, fetches the image, extracts the binary, checks its version."""

import platform
from pathlib import Path

import anyio.to_thread
import msgspec
from msgspec import Struct

from beehive.api.version import same
from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.config import Images
from modules.upgrader.host.files import Files
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import KEADM, MANIFEST, Layout
from modules.upgrader.host.sequence import next_number
from modules.upgrader.host.target import program_of
from modules.upgrader.host.tree import walk
from modules.upgrader.host.version_probe import version_of
from modules.upgrader.images import (
    Access,
    ArchiveSource,
    ImageRequest,
    LayoutSource,
    Limits,
    RegistrySource,
    Resolved,
    Source,
    WantedFile,
    architecture_of,
    check_digest,
    check_image,
    fetch,
    in_full,
    resolve,
)

KEADM_IN_IMAGE = "/usr/local/bin/keadm"


class Extracted(Struct, frozen=True):
    """The `manifest.json` stored with extracted files, which records their source image and digests."""

    version: str
    image: str
    """The fully qualified repository and tag."""
    manifest_digest: str | None
    program: str
    """The binary's digest, as `sha256:…`."""
    size: int
    keadm: str = ""
    """The digest of the image's keadm, or empty if the image has none."""
    number: int = 0
    """A sequence number that increases with each extraction. It is 0 in manifests that predate the numbering."""


def image_request(image: str, version: str, pins: dict[str, str] | None) -> ImageRequest:
    """Build the request for the job's image on this architecture.

    Raises RejectedError if the job pins digests but has no valid one for this architecture.
    """
    architecture = architecture_of(platform.machine())
    pin = (pins or {}).get(architecture) or (pins or {}).get(architecture.partition("/")[0], "")
    if pins and not pin:
        raise RejectedError(f"The job pins image digests for {', '.join(sorted(pins))} but none for {architecture}")
    pin = check_digest(pin) if pin else ""
    return ImageRequest(image=image, version=version, architecture=architecture, pin=pin)


def check_policy(images: Images, request: ImageRequest) -> None:
    """Raise RejectedError if the host's policy does not allow a job to install this image."""
    check_image(request.image, request.pin, allow=images.allow, require_digest=images.require_digest)


async def look_up(host: Host, request: ImageRequest) -> Resolved:
    """Resolve the image without writing anything. Raises RejectedError or UnavailableError."""
    images = host.config.images
    return await resolve(request, sources_of(images), access=access_of(images))


async def find(host: Host, request: ImageRequest) -> Resolved | Extracted:
    """Resolve the request, and return the existing extraction instead if it came from the same image.

    An extraction is never reused for another image of the same version or after its tag has moved. A matching name is
    enough only when no source is reachable. Raises RejectedError or UnavailableError.
    """
    here = await anyio.to_thread.run_sync(load_extracted, host.layout, request.version)
    if here and request.pin and here.manifest_digest == request.pin:
        return here
    try:
        found = await look_up(host, request)
    except UnavailableError:
        if here and not request.pin and here.image == in_full(request.image, request.version):
            return here
        raise
    return here if here and here.manifest_digest and here.manifest_digest == found.manifest_digest else found


async def bring(host: Host, request: ImageRequest) -> Extracted:
    """Fetch the image and extract the binary and the image's keadm into the version's staging directory.

    The directory is built under a temporary name, so an error or power loss during extraction leaves the previous one
    intact. Raises RejectedError, UnavailableError or OSError.
    """
    images, layout, folder = host.config.images, host.layout, host.layout.upgrade(request.version)
    beside = folder.with_name(f".{folder.name}.new")
    await anyio.to_thread.run_sync(host.files.remove_tree, beside)
    program, keadm = beside / layout.program, beside / KEADM
    tool = WantedFile(path=KEADM_IN_IMAGE, to=keadm, mode=0o755, policy="any", optional=True)
    fetched = await fetch(
        request,
        (*_wanted(host, program), tool),
        sources_of(images),
        layout.download(request.version),
        access=access_of(images),
        limits=Limits(reserve=host.config.limits.reserve_bytes),
    )
    if layout.link:
        await anyio.to_thread.run_sync(_let_in, layout, program)
    extracted = Extracted(
        version=request.version,
        image=fetched.image.reference,
        manifest_digest=fetched.image.manifest_digest,
        program=await anyio.to_thread.run_sync(host.program.digest_of, program),
        size=sum(file.size for file in fetched.files if file.to == program or program in file.to.parents),
        keadm=next((file.sha256 for file in fetched.files if file.to == keadm), ""),
        number=next_number(layout.upgrades.glob(f"[!.]*/{MANIFEST}")),
    )
    host.files.replace(beside / MANIFEST, msgspec.json.format(msgspec.json.encode(extracted), indent=1) + b"\n")
    await anyio.to_thread.run_sync(_put, host.files, beside, folder)
    return extracted


def _put(files: Files, beside: Path, folder: Path) -> None:
    files.remove_tree(folder)
    files.rename(beside, folder)
    files.sync(folder.parent)


def _wanted(host: Host, program: Path) -> tuple[WantedFile, ...]:
    target, layout = host.config.target, host.layout
    if layout.link is None:
        return (WantedFile(path=target.image_path, to=program, mode=0o755, policy=target.format),)
    inside = layout.executable.relative_to(layout.link)
    started = WantedFile(path=f"{target.image_path}/{inside}", to=program / inside, mode=0o755, policy=target.format)
    return started, WantedFile(path=target.image_path, to=program, policy="any", folder=True)


def _let_in(layout: Layout, program: Path) -> None:
    """Make an extracted directory accessible to the unprivileged user that runs the version query."""
    for folder in (layout.upgrades, program.parent):
        folder.chmod(0o711)
    for folder in (program, *(path for path in walk(program) if path.is_dir())):
        folder.chmod(0o755)


def check_program(host: Host, version: str) -> None:
    """Check the extracted binary before the host is changed. Raises RejectedError unless it reports this version."""
    said = version_of(host.layout.started(version), host.config.version_timeout)
    if not same(said, version):
        raise RejectedError(f"The program in the image says that it is {said}, not {version}")


def load_extracted(layout: Layout, version: str) -> Extracted | None:
    """Return the manifest of a staged version after verifying its digest, or None if it is missing or damaged."""
    try:
        extracted = msgspec.json.decode((layout.upgrade(version) / MANIFEST).read_bytes(), type=Extracted)
    except (OSError, msgspec.MsgspecError):
        return None
    program = program_of(Files(), layout)
    whole = same(extracted.version, version) and program.digest_of(layout.artefact(version)) == extracted.program
    return extracted if whole else None


def extracted_digests(layout: Layout) -> set[str]:
    """Return the digests of all staged binaries, as recorded in their manifests."""
    found = set()
    for manifest in layout.upgrades.glob(f"[!.]*/{MANIFEST}"):
        try:
            found.add(msgspec.json.decode(manifest.read_bytes(), type=Extracted).program)
        except (OSError, msgspec.MsgspecError):
            continue
    return found


def sources_of(images: Images) -> list[Source]:
    """Return the configured image sources in the order in which they are tried."""
    sources: list[Source] = []
    if images.layout:
        sources.append(LayoutSource(directory=Path(images.layout)))
    if images.archive:
        sources.append(ArchiveSource(file=Path(images.archive)))
    sources += [RegistrySource(host=one.host, prefix=one.prefix, mirrors=one.only_for) for one in images.mirrors]
    return [*sources, RegistrySource()] if images.registry else sources


def access_of(images: Images) -> Access:
    """Return the settings for connecting to registries."""
    return Access(
        plain_http=images.insecure_hosts,
        ca_file=Path(images.ca_file) if images.ca_file else None,
        auth_file=Path(images.auth_file) if images.auth_file else None,
        attempts=images.attempts,
        connect_timeout=float(images.connect_timeout),
        read_timeout=float(images.read_timeout),
    )
