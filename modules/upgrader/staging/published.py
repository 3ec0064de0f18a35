"""Makes the record of a version that Beehive has not installed from its image. Nothing of it is installed."""

import logging

import anyio.to_thread
from msgspec.structs import replace

from beehive.api.values.version import is_any_version, same
from beehive.errors import RejectedError, UnavailableError
from modules.clients.images import Access, ImageRequest
from modules.clients.oci.registry import RegistryUnavailableError
from modules.upgrader.host.application import records
from modules.upgrader.host.application.trees import Tree, places_of, trees_of
from modules.upgrader.host.backups.covered import disk_of
from modules.upgrader.host.health.preflight import viewer
from modules.upgrader.host.host import Host
from modules.upgrader.staging import stager

_log = logging.getLogger(__name__)


async def record_installed(host: Host, request: ImageRequest, access: Access) -> None:
    """Look for the installed version in the repository of `request`.

    If no source offers it, the upgrade goes on without a record, and so keeps or refuses whatever is in doubt.
    Raises UnavailableError if a registry that may have it does not answer, or if its download fails.
    """
    lacking = await anyio.to_thread.run_sync(_unrecorded, host)
    if lacking is None:
        return
    installed, known_image = lacking
    is_repair = same(installed, request.version)
    wanted = request if is_repair else stager.pinned_request(request.image, installed, "")
    try:
        release = await stager.find(host, wanted, replace(access, attempts=1))
    except RegistryUnavailableError as error:
        if known_image:  # The record from an earlier answer serves.
            return
        problem = f"Cannot tell whether the installed {installed} is published; try again, or put its image on the host"
        raise type(error)(f"{problem}. {error.reason}", error.retry_after) from None
    except (RejectedError, UnavailableError) as error:  # A host may name a layout that nobody has made yet.
        _log.info("the installed %s has no image: %s", installed, error)
        return
    if known_image and known_image == release.manifest_digest:
        return
    if not isinstance(release, stager.Extracted):
        try:
            release = await stager.stage(host, wanted, access)
        except RejectedError as error:
            _log.warning("the image of the installed %s does not fit the target: %s", installed, error)
            return
    await anyio.to_thread.run_sync(_save, host, installed, release.manifest_digest or "")
    if not is_repair:
        await anyio.to_thread.run_sync(host.files.discard_tree, host.layout.upgrade(installed))


def _trees(host: Host) -> list[Tree]:
    return trees_of(host.layout, disk_of(host.layout, viewer(host))) if places_of(host.layout) else []


def _unrecorded(host: Host) -> tuple[str, str] | None:
    """Return the installed version and the digest of the image that was last read for it, unless it needs none."""
    if all(tree.only for tree in _trees(host)):
        return None
    installed = host.current_or_none().version
    if not is_any_version(installed):
        return None
    record = records.of_version(host.layout, installed)
    if record and same(record.version, installed) and records.is_complete(host.layout, record):
        return (installed, record.image) if record.image else None  # It may have been published again.
    return installed, ""


def _save(host: Host, version: str, image: str) -> None:
    layout = host.layout
    trees = {tree.key: records.TreeRecord(tree.release(layout.upgrade(version))[0]) for tree in _trees(host)}
    records.save(host.files, layout.releases / records.PUBLISHED, records.ReleaseRecord(version, trees, image=image))
