"""Every release from 0.2.0 on reads what today's code sends and stores during the agent's own upgrade or rollback."""

import json

import pytest
from msgspec.structs import replace

from modules.upgrader.attempt.operation import Operation
from modules.upgrader.attempt.record import Record, save_record
from modules.upgrader.attempt.request import request_of, write_request
from modules.upgrader.config import NamedTarget
from modules.upgrader.targets import Targets
from tests.compat import formats, frames
from tests.support.fakes.memory_host import MemoryHost

FRAMES = (
    "down-start", "down-start-minimal", "down-start-target", "down-start-build", "down-start-rollback",
    "down-roll-back", "down-cancel", "down-report-seen", "down-ca-changed", "down-error",
)  # fmt: skip
FORMATS = (
    "journal", "outbox", "identity", "hub-mirror", "keadm-request", "keadm-record", "backup-manifest",
    "extracted-manifest", "lock", "confirmation-request", "confirmation-answer",
)  # fmt: skip


def test_agent_reads_the_frames_of_its_own_upgrade(released, tmp_path):
    written = frames.written()
    recorded = {name: one["read"] for name, one in released.release.recorded("wire.json").items() if name in FRAMES}
    (tmp_path / "frames.json").write_text(json.dumps({name: written[name] for name in recorded}))

    read = json.loads(released.run("tests.compat.frames", tmp_path / "frames.json"))

    assert "down-start-target" in read
    assert list(formats.lost(recorded, read)) == []


def test_agent_reads_every_value_of_the_files_that_an_upgrade_leaves(released, tmp_path):
    (tmp_path / "samples").mkdir()
    for name in FORMATS:
        (tmp_path / f"samples/{name}.json").write_text(json.dumps(formats.samples(name)))

    found = json.loads(released.run("tests.compat.formats", tmp_path))

    assert found == {"read": sorted(FORMATS), "problems": []}


@pytest.mark.parametrize("operation", [Operation.UPGRADE, Operation.ROLLBACK_JOB])
def test_keadm_reads_the_record_and_the_request_of_the_agents_own_change(released, tmp_path, operation):
    """Another target has a setting that releases up to 0.7.0 refuse."""
    host = MemoryHost(tmp_path)
    targets = {"beehive": NamedTarget(), "kubelet": NamedTarget(pod_probe=False)}
    config = Targets(replace(host.config, targets=targets)).settings("beehive")
    plan = replace(host.plan(), operation=operation)
    save_record(host.files, host.layout, "6b1f-0", Record(plan=plan))
    write_request(host.files, host.layout, request_of(plan, config))

    read = json.loads(released.run("tests.compat.read_attempts", tmp_path))

    assert read == ["record 6b1f-0", "request 6b1f-0"]
