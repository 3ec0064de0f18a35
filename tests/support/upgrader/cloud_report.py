"""A joined host and an attempt for the tests of keadm's POST."""

from typing import Any

import msgspec

from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.record import Plan
from modules.upgrader.attempt.request import AttemptRequest, settings_of, write_request
from modules.upgrader.config import Cloud
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import unit_key
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost, program
from tests.support.hub.loopback import UID, Hub

ORDER = Plan(
    job="north", uid=UID, attempt=2, from_version=OLD, to_version=NEW, old_digest="", new_digest="", backup=OLD
)
GOOD = AttemptResult("Upgrade", True, "", "", OLD, NEW)


async def joined(cloud: Hub, host: Host, node: str = "edge-a") -> None:
    host.layout.identity.mkdir(parents=True)
    await cloud.join(node, host.layout.identity)


def write_upgrade_request(host: EdgeHost, **cloud: Any) -> str:
    """Stage the new binary, write the agent's request to keadm, and return the request's path."""
    config = msgspec.structs.replace(host.config, cloud=Cloud(**cloud))
    artefact = host.layout.artefact(NEW)
    artefact.parent.mkdir(parents=True)
    artefact.write_bytes(program(NEW))
    artefact.chmod(0o755)
    request = AttemptRequest(
        job="north", uid=UID, attempt=2, from_version=OLD, to_version=NEW,
        digest=host.host.program.digest_of(artefact), settings=settings_of(config),
    )  # fmt: skip
    write_request(host.host.files, host.layout, request)
    return str(host.layout.request(unit_key(UID, 2)))
