"""A keadm before 0.3.0 would resume a configuration update as an upgrade, and restore a program and a database."""

import json

from msgspec.structs import replace

from modules.upgrader.attempt.record import Record, load_record, save_record
from modules.upgrader.attempt.request import load_request, plan_of, request_of, write_request
from modules.upgrader.config import NamedTarget
from modules.upgrader.kinds.configuration.plan import ConfigPlan, Location, config_of
from tests.compat.released import WITH_KINDS
from tests.support.fakes.memory_host import MemoryHost


def test_a_release_reads_an_upgrade_and_an_update_only_if_it_knows_updates(released, tmp_path):
    host = MemoryHost(tmp_path)
    config = replace(host.config, targets={"kubelet": NamedTarget(config_fields=("maxPods",))})
    update = replace(
        host.plan(), uid="cf", work="ConfigUpdate", details=ConfigPlan(fields={"a": "b"}, location=Location(path="/c"))
    )
    for plan in (host.plan(), update, replace(host.plan(), uid="later", work="OfALaterRelease")):
        save_record(host.files, host.layout, f"{plan.uid}-0", Record(plan=plan))
        write_request(host.files, host.layout, request_of(plan, config))
    for plan in (load_record(host.layout, "cf-0").plan, plan_of(load_request(host.layout, "cf", 0))):
        assert (plan.work, config_of(plan)) == ("ConfigUpdate", update.details)
    keys = ("6b1f-0", "cf-0") if released.release in WITH_KINDS else ("6b1f-0",)
    if released.release in WITH_KINDS[1:]:  # From 0.4.0 on, unknown work is read, and refused by its name.
        keys += ("later-0",)
    read = json.loads(released.run("tests.compat.config_update", tmp_path))
    assert read == [f"{kind} {key}" for kind in ("record", "request") for key in keys]
