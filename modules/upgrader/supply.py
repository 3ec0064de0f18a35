"""Ensures that a version's binary is staged, by reusing an earlier extraction or fetching the image if space allows."""

import anyio.to_thread

from modules.upgrader import checks, staging
from modules.upgrader.checks import Objection
from modules.upgrader.host.host import Host
from modules.upgrader.images import ImageRequest
from modules.upgrader.room import rooms


async def supply(host: Host, request: ImageRequest) -> staging.Extracted | Objection:
    """Return the staged binary after checking its version, or the check failure if disk space is short.

    An image is never fetched twice, because a retried job would repeat the download on every node. Raises RejectedError
    or UnavailableError.
    """
    staging.check_policy(host.config.images, request)
    found = await staging.find(host, request)
    size = 0 if isinstance(found, staging.Extracted) else found.size
    if objection := checks.judge_room(await anyio.to_thread.run_sync(rooms, host, request.version, size)):
        return objection
    if not isinstance(found, staging.Extracted):
        found = await staging.bring(host, request)
    await anyio.to_thread.run_sync(staging.check_program, host, request.version)
    return found
