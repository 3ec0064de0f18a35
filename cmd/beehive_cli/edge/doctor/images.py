"""The check that a host can get the images that it allows, through the same sources as an upgrade."""

import asyncio
import contextlib
from collections.abc import Iterator

from msgspec.structs import replace

from beehive.errors import BeehiveError, RejectedError
from beehive_cli.doctor.findings import Check, Finding
from modules.clients.images import ImageRequest, RegistrySource, registry
from modules.clients.images.request import Limits
from modules.clients.oci.reference import parse_repository
from modules.clients.oci.registry import ImageNotFoundError
from modules.upgrader.agent.interface import Hosts, access_of, signers_of, sources_of
from modules.upgrader.config import Config


def registries(hosts: Hosts, check: Check) -> Iterator[Finding]:
    """Check each allowed repository that is not a pattern. A host may allow more than it uses, so this only warns."""
    configs = {
        repository: host.config
        for host in hosts.installed().values()
        for repository in host.config.images.allow
        if "*" not in repository
    }
    for image, config in configs.items():
        try:
            signers_of(config.images, image)
        except RejectedError as error:
            yield check.error(error.reason, "correct upgrader.images.signatures")
        yield _of_image(check, config, image)


def _of_image(check: Check, config: Config, image: str) -> Finding:
    """Return whether any of the host's sources can provide this repository, as a finding.

    The finding is ok as soon as one registry responds. If none does, it is unknown if the hub or a local copy may have
    the image, and otherwise a warning.
    """
    repository = parse_repository(image)
    problems = []
    has_unchecked_source = False  # Whether there is a source that cannot be asked now, but may have the image.
    for source in sources_of(config, ImageRequest(image=image, version="v0.0.0", architecture="")):
        if not isinstance(source, RegistrySource):
            if config.images.layout or config.images.archive:
                has_unchecked_source = True
        elif source.is_hub:  # It serves an image only while a job names it.
            has_unchecked_source = True
        elif source.mirrors in ("", repository.host):  # It serves every registry, or this one.
            try:
                return check.ok(f"{asyncio.run(_ask(config, source, image))} responds for {image}")
            except BeehiveError as error:
                problems.append(str(error))
    if has_unchecked_source:
        return check.unknown(f"{image} can come only from the hub or a local copy. {' '.join(problems)}")
    text = f"no registry responds for {image}. {' '.join(problems)}"
    return check.warning(text, "set upgrader.images.mirrors, or the chart value mirror.enabled=true")


async def _ask(config: Config, source: RegistrySource, image: str) -> str:
    """Ask for a manifest, and return the registry's name. "Not found" also shows that the address and login work."""
    access = replace(access_of(config), attempts=1)
    async with registry.opened(source, parse_repository(image), access, Limits()) as images:
        with contextlib.suppress(ImageNotFoundError):
            await images.document("latest")
        return images.name
