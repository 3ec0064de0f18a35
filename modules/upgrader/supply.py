"""The program of a version on this host's disk: what is here already, or an image's, if there is room for it."""

import anyio.to_thread

from modules.upgrader import checks, staging
from modules.upgrader.checks import Objection
from modules.upgrader.host.host import Host
from modules.upgrader.images import ImageRequest
from modules.upgrader.room import rooms


async def supply(host: Host, request: ImageRequest) -> staging.Extracted | Objection:
    """What was extracted, now or before, and said its version; or why there is no room. Raises Refused, Unavailable.

    The same image is never fetched twice: a fleet that tries again would fetch it ten thousand times.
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
