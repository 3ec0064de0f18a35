"""The part of the Check step that downloads a target's packages."""

import anyio.from_thread
import anyio.to_thread

from beehive.errors import RejectedError
from beehive.messages.tasks import TaskSpec
from modules.upgrader.host.checks import KEADM
from modules.upgrader.host.host import Host
from modules.upgrader.kinds.packages import target
from modules.upgrader.staging.stager import uses_image


async def fetch(host: Host, spec: TaskSpec, current: str) -> str:
    """Download what the job needs, and return a warning, if any. Its image must have been staged."""
    from_image = uses_image(host, spec.image)
    if spec.upgrade_tool != KEADM and not spec.rollback:
        raise RejectedError(f"upgradeTool {spec.upgrade_tool} cannot be used for a target with install: package")
    if spec.digests and not from_image:
        raise RejectedError("The job pins an image's digest but names no image with packages; set spec.image")

    def download() -> str:
        packages = target.check_target(host, spec.timeout_seconds, anyio.from_thread.check_cancelled)
        if spec.rollback:
            return target.warning(target.fetch_rollback(host, packages, current or spec.version, spec.version))
        return target.warning(target.fetch_upgrade(host, packages, current, spec.version, from_image=from_image))

    return await anyio.to_thread.run_sync(download)
