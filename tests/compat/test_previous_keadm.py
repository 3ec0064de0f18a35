"""The previous release's keadm understands each kind of attempt as today's stores it."""

import json
import subprocess

import pytest
from msgspec.structs import replace

from modules.upgrader.attempt.record import Record, save_record
from modules.upgrader.attempt.request import request_of, write_request
from modules.upgrader.config import NamedTarget
from modules.upgrader.kinds.configuration.plan import ConfigPlan, Location
from tests.support.fakes.memory_host import MemoryHost

pytestmark = pytest.mark.history

UPDATE = {"work": "ConfigUpdate", "details": ConfigPlan(fields={"a": "hunter2hunter2"}, location=Location(path="/c"))}
READ_ATTEMPT = """
import json, sys
from modules.upgrader.attempt.record import load_record
from modules.upgrader.attempt.request import read_request
from modules.upgrader.config import Config
from modules.upgrader.host.layout import Layout
layout = Layout(Config(root=sys.argv[1]))
request, config = read_request(layout.request("6b1f-0"))
goals = [[goal.work, goal.keeps_data, goal.packages] for goal in (load_record(layout, "6b1f-0").plan, request)]
print(json.dumps([*goals, config.targets["kubelet"].config_fields]))
"""
READ_LOG = """
import sys
from pathlib import Path
from modules.upgrader.host.services.service import Service
from modules.upgrader.host.services.service_log import without_given_values
print(without_given_values(Service("broker", records=Path(sys.argv[1])), ["started with hunter2hunter2"]))
"""


def output_of(previous, script, argument):
    return subprocess.run((*previous.python, "-c", script, argument), capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize(
    "fields",
    [UPDATE, {"work": "Reboot"}, {"work": "OfALaterRelease"}, {"keeps_data": True}, {"packages": ("broker",)}],
    ids=["update", "reboot", "later work", "keeping the data", "packages"],
)
def test_attempt_is_not_taken_for_a_plain_upgrade(previous, tmp_path, fields):
    host = MemoryHost(tmp_path)
    config = replace(host.config, targets={"kubelet": NamedTarget(config_fields=("maxPods",))})
    plan = replace(host.plan(), **fields)
    save_record(host.files, host.layout, "6b1f-0", Record(plan=plan))
    write_request(host.files, host.layout, request_of(plan, config))

    read = json.loads(output_of(previous, READ_ATTEMPT, tmp_path))

    goal = [plan.work, plan.keeps_data, list(plan.packages)]
    assert read == [goal, goal, ["maxPods"]]


def test_value_of_an_update_is_still_hidden_from_the_services_log(previous, tmp_path):
    host = MemoryHost(tmp_path)
    save_record(host.files, host.layout, "6b1f-0", Record(plan=replace(host.plan(), **UPDATE)))

    log = output_of(previous, READ_LOG, host.layout.records)

    assert "started with" in log
    assert "hunter2" not in log
