"""Today's code reads the rollouts, inventories, targets, prefetches and deltas that a release stored."""

import json
import shutil

import msgspec
import pytest

from beehive.api.nodes import inventory
from beehive.api.nodes.node import Node
from beehive.api.objects import noderollout, rollout_revisions
from beehive.api.validation.rollout_rules import rollout_problems
from modules.clients.images import ImageRequest
from modules.upgrader import targets
from modules.upgrader.config import Config, Images, Target
from modules.upgrader.host.host import Host
from modules.upgrader.staging import stager
from tests.compat import formats
from tests.compat.recording import padded
from tests.compat.released import LATER
from tests.support.fakes.edge_host import NEW, OLD

pytestmark = pytest.mark.parametrize("old", LATER, ids=str)


def objects(release, moment, kind):
    found = [one for one in release.recorded(f"cluster/rollout-{moment}.json")["items"] if one["kind"] == kind]
    assert found
    return found


@pytest.mark.parametrize("moment", ["waiting", "completed"])
def test_a_rollout_is_read_whole_and_keeps_its_revision_and_approval(old, moment):
    (stored,) = objects(old, moment, "NodeRollout")
    read = formats.reread("rollout", stored)
    assert list(formats.lost(read["spec"], stored["spec"])) == []
    assert set(formats.without_zeros([stored["status"]])[0]) <= set(read["status"])
    assert list(formats.lost(read["status"], stored["status"])) == []
    rollout = msgspec.convert(stored, noderollout.NodeRollout)
    assert rollout_problems(rollout.metadata.name, rollout.spec) == []
    assert not rollout_revisions.is_revised(rollout), "it would start again from its first stage"
    assert rollout_revisions.is_approved(rollout, rollout.status, "canary") is (moment == "completed")


@pytest.mark.parametrize("moment", ["waiting", "completed"])
def test_the_jobs_of_a_rollout_are_read_whole(old, moment):
    jobs = [one for one in objects(old, moment, "NodeUpgradeJob") if "labels" in one["metadata"]]
    assert "canary" in {job["metadata"]["labels"].get(noderollout.STAGE_LABEL) for job in jobs}
    for stored in jobs:
        read = formats.reread("job-v1alpha2", stored)
        assert list(formats.lost(read, stored)) == []
        assert (
            list(formats.lost(formats.without_zeros(stored["status"]["nodeStatus"]), read["status"]["nodeStatus"]))
            == []
        )


def test_a_node_keeps_its_inventory_and_the_history_of_each_target(old):
    stored = objects(old, "completed", "Node")[-1]
    node, annotations = msgspec.convert(stored, Node), stored["metadata"]["annotations"]
    read = json.loads(inventory.encoded(inventory.inventory_of(node)))
    assert list(formats.lost(json.loads(annotations["beehive/inventory"]), read)) == []
    assert inventory.is_connected(node)
    assert annotations[inventory.history_key(node, "sensor")] == f"{OLD}->{NEW}"


def test_the_targets_file_loads(old):
    enabled = targets.load_enabled(Config(root=str(old.golden / "disk/prefetched")))
    assert (enabled["kubelet"].allow, "beehive" in enabled) == (("registry.example/kubelet",), True)


def test_a_journal_for_a_named_target_is_read_with_its_target(old):
    stored = old.recorded("disk/unconfirmed/var/lib/beehive/journal/taskmanager/attempt.json")
    assert stored["schema"] == 2
    assert '"target": "sensor"' in json.dumps(formats.reread("journal", stored))


def test_a_prefetched_program_needs_no_second_download(old):
    target = Target(name="sensor", executable="/usr/local/bin/sensor", format="any")
    layout = Host(Config(root=str(old.golden / "disk/prefetched"), target=target)).layout
    assert stager.load_extracted(layout, NEW).image == f"docker.io/kubeedge/installation-package:{NEW}"


@pytest.mark.anyio
async def test_a_delta_rebuilds_a_layer_that_no_source_has(old, tmp_path):
    images = Images(layout=str(shutil.copytree(old.golden / "delta", tmp_path / "images")), registry=False)
    host = Host(Config(root=str(tmp_path / "host"), target=Target(format="any"), images=images))
    host.layout.executable.parent.mkdir(parents=True)
    host.layout.executable.write_bytes(padded(OLD))
    await stager.stage(host, ImageRequest(image="kubeedge/installation-package", version=NEW, architecture="amd64"))
    assert host.layout.artefact(NEW).read_bytes() == padded(NEW)
