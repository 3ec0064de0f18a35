"""No release takes anything that a rollback which keeps the data stores or sends for an ordinary rollback."""

import json
import subprocess

import msgspec
import pytest
from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec, RollbackKeepingData
from modules.taskmanager.cloud.rules.task_spec import task_spec
from modules.upgrader.attempt.record import Record, save_record
from modules.upgrader.attempt.request import request_of, write_request
from modules.upgrader.versions import planning
from tests.compat.released import RELEASES, Released
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost, program
from tests.support.upgrader.broker import put

pytestmark = pytest.mark.history

SPEC = NodeUpgradeJobSpec(
    version=OLD, node_names=("edge",), allow_downgrade=True, rollback_keeping_data=RollbackKeepingData(job="up")
)
READ = """
import json, sys, msgspec
from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.messages.tasks import TaskSpec
specs = [msgspec.json.decode(text, type=kind) for text, kind in zip(sys.argv[1:], (NodeUpgradeJobSpec, TaskSpec))]
print(json.dumps([[bool(getattr(spec, "rollback", None)), spec.allow_downgrade, spec.version] for spec in specs]))
"""


@pytest.fixture(
    scope="module",
    params=[*(pytest.param(one, marks=pytest.mark.exhaustive) for one in RELEASES[:4]), RELEASES[4]],
    ids=str,
)
def python(request, tmp_path_factory):
    """The interpreter of each release that lacks the feature."""
    return Released(request.param, tmp_path_factory.mktemp("released")).python


def test_released_cloud_and_agent_see_a_downgrade(python):
    encoded = [msgspec.json.encode(spec).decode() for spec in (SPEC, task_spec(SPEC))]
    output = subprocess.run((*python, "-c", READ, *encoded), capture_output=True, text=True, check=True).stdout
    assert json.loads(output) == [[False, True, OLD]] * 2


@pytest.mark.parametrize("has_record", [False, True])
def test_released_keadm_does_not_restore_the_data(python, tmp_path, has_record):
    host = EdgeHost(tmp_path)
    try:
        host.start()
        put(host.layout.database, "the backup's")
        host.host.back_up(OLD)
        host.install(program(NEW))
        put(host.layout.database, "today's")
        plan = replace(planning.rollback(host.host, "6b1f", NEW, OLD), keeps_data=True)
        write_request(host.host.files, host.layout, request_of(plan, host.config))
        if has_record:
            save_record(host.host.files, host.layout, "6b1f-0", Record(plan=plan, number=1))
        command = (
            "-m",
            "modules.upgrader.tool",
            "upgrade",
            "edge",
            "--force",
            "--request",
            host.layout.request("6b1f-0"),
        )
        done = subprocess.run((*python, *command), capture_output=True, text=True, check=False)
    finally:
        host.end()
    assert (host.layout.database.read_text(), done.returncode != 0) == ("today's", True), done.stdout + done.stderr
