"""Run the boot-time recovery on a simulated host."""

import json
from pathlib import Path

import msgspec

from modules.clients.file_digests import digest_of
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Plan, Record, save_record
from modules.upgrader.host.backups.backup_writer import make_backup
from modules.upgrader.keadm import main
from tests.support.fakes.edge_host import EdgeHost
from tests.support.fakes.memory_host import NEW, OLD, MemoryHost

KEY = "6b1f-0"


def run(host: EdgeHost) -> int:
    place = host.root / "edge.yaml"
    target = {"format": "any", "start": host.config.target.start}
    section = {"root": str(host.root), "serviceManager": "process", "soak": "100ms", "target": target}
    place.write_text(json.dumps({"upgrader": section}))
    return main(["recover", "edge", "--settings", str(place)])


def given_up(host: EdgeHost, directory: Path) -> Plan:
    """Leave the host with the new binary installed and a record without a result, and return the plan."""
    artefact = host.layout.artefact(NEW)
    artefact.parent.mkdir(parents=True)
    artefact.write_bytes(host.layout.executable.read_bytes().replace(OLD.encode(), NEW.encode()))
    plan = msgspec.structs.replace(
        MemoryHost(directory / "memory").plan(),
        old_digest=digest_of(host.layout.executable),
        new_digest=digest_of(artefact),
    )
    make_backup(host.host.files, host.layout, OLD)
    host.install(artefact.read_bytes())
    save_record(host.host.files, host.layout, KEY, Record(plan=plan, phase=Phase.VERIFY, starts=3))
    return plan
