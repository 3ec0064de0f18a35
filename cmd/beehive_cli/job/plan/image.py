"""`beehive job plan`: ask the registry whether it has the job's image."""

import contextlib
import enum
from typing import NamedTuple

import anyio

from beehive.api.objects.kind_specs import work_of
from beehive.api.objects.nodeupgradejob import DEFAULT_IMAGE, NodeUpgradeJobSpec
from beehive.errors import RejectedError, UnavailableError

_TIMEOUT = 5.0


class ImageState(enum.StrEnum):
    """What is known about a job's image."""

    FOUND = "Found"
    MISSING = "Missing"
    NOT_CHECKED = "NotChecked"


class ImageCheck(NamedTuple):
    """The result of looking for a job's image, with a sentence for the operator."""

    state: ImageState
    message: str


async def check_image(spec: NodeUpgradeJobSpec) -> ImageCheck | None:
    """Look for the job's image with this user's registry login. Return None for a job that needs no image.

    The hosts may reach registries that this machine cannot, so only a registry's own "not found" counts as missing.
    """
    if work_of(spec) or spec.is_rollback:
        return None
    if spec.image in ("", DEFAULT_IMAGE):
        reason = "the job names no repository, so each host takes the version from its own source"
        return ImageCheck(ImageState.NOT_CHECKED, f"The image was not checked: {reason}.")
    return await _ask_registry(spec.image, spec.version)


async def _ask_registry(image: str, version: str) -> ImageCheck:
    # The other job commands start sooner without the registry client.
    from beehive_cli.image.logins import find_login  # noqa: PLC0415
    from modules.clients.oci import ACCEPT, reference, registry  # noqa: PLC0415

    repository = reference.parse_repository(image)
    tag = reference.tag_of(version)
    name = f"{reference.without_tag(image)}:{tag}"
    is_local = repository.address.partition(":")[0] in ("localhost", "127.0.0.1")
    endpoint = registry.Endpoint(
        address=repository.address,
        http_fallback=is_local,  # Docker also allows plain HTTP on loopback only.
        login=lambda: find_login(repository.address, repository.path),
        missing_login="log in with docker or skopeo",
    )
    try:
        with anyio.fail_after(_TIMEOUT):
            async with registry.opened(endpoint, repository.path) as client:
                for spelling in reference.spellings(tag):
                    with contextlib.suppress(registry.ImageNotFoundError):
                        async with client.get(f"manifests/{spelling}", {"Accept": ACCEPT}):
                            found = f"{reference.without_tag(image)}:{spelling}"
                            return ImageCheck(ImageState.FOUND, f"The image {found} exists.")
        advice = "Every host without another source for it will fail its check. Publish it, or correct the version."
        return ImageCheck(ImageState.MISSING, f"Warning: the image {name} is missing. {advice}")
    except (RejectedError, UnavailableError) as error:
        reason = error.reason.removesuffix(".")
    except TimeoutError:
        reason = f"the registry did not respond within {_TIMEOUT:g} s"
    return ImageCheck(ImageState.NOT_CHECKED, f"The image {name} was not checked: {reason}.")
