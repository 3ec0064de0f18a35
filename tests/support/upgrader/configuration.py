"""Hosts in a directory whose program reads its configuration, and the steps of a ConfigUpdateJob on them."""

from pathlib import Path

from beehive.api.objects.kind_specs import ConfigUpdate
from beehive.messages.host import RunStep, StepDone
from beehive.messages.tasks import TaskSpec
from tests.support.fakes.edge_host import OLD, EdgeHost, program
from tests.support.fakes.peers import Peers
from tests.support.upgrader.driver import UID

HEARTBEAT = "modules.edgeHub.heartbeat"
FILE = "# Site 7.\nmodules:\n  edgeHub:\n    heartbeat: 15  # seconds\n    projectID: north\n"
READS = 'if grep -q -e "heartbeat: 0" -e broken "$2"; then echo 9 > "$database"; echo "invalid setting" >&2; exit 1; fi'
"""A line for the fake EdgeCore. It writes to its database and exits if the heartbeat is 0 or the file is `broken`."""


def configured(host: EdgeHost, manner: str = READS) -> Path:
    """Restart the host with a commented file and a program that reads it, and return the file's path."""
    assert host.layout.config
    host.host.services.stop(host.host.service)
    host.layout.config.write_text(FILE)
    host.layout.config.chmod(0o640)
    host.install(program(OLD, manner=manner))
    host.start()
    return host.layout.config


def task(step: str, fields: dict[str, str], *, job: str = "tune", restores: str = "", revert: bool = False) -> RunStep:
    spec = TaskSpec(
        version="", image="", rollback=bool(restores), work=ConfigUpdate(update_fields=fields, restores=restores)
    )
    return RunStep(job=job, uid=f"{job:0<8}{UID[8:]}", attempt=0, step=step, spec=spec, revert=revert)


async def step(peers: Peers, name: str, fields: dict[str, str], **more) -> StepDone:
    await peers.send(task(name, fields, **more))
    return await peers.receive(StepDone, 60)


async def updated(peers: Peers, fields: dict[str, str], **more) -> StepDone:
    """Run the steps of one task, and return the first that fails, or else the last."""
    for name in ("Check", "BackUp", "Upgrade"):
        if not (ended := await step(peers, name, fields, **more)).ok:
            break
    return ended
