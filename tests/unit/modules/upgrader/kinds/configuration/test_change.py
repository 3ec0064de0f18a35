"""keadm's configuration update on a host in memory: what it does about probes, links and edits in mid-run."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from modules.upgrader.attempt.record import all_records
from modules.upgrader.attempt.request import AttemptRequest, settings_of
from modules.upgrader.host import discovery
from modules.upgrader.keadm.attempts import KEPT, run_attempt, run_request
from modules.upgrader.kinds.configuration.location import locate
from modules.upgrader.kinds.configuration.plan import ConfigPlan
from tests.support.fakes.memory_host import K3S, OLD, MemoryHost
from tests.support.upgrader.updates import preview_of, run_update


@pytest.fixture
def host(tmp_path: Path) -> MemoryHost:
    return MemoryHost(tmp_path)


def update(host: MemoryHost, fields: dict[str, str], attempt: int = 0):
    request = AttemptRequest(
        job="tune", uid="cf", attempt=attempt, from_version=OLD, to_version=OLD, digest="",
        work="ConfigUpdate", details=ConfigPlan(fields=fields, location=locate(host)),
        settings=settings_of(host.config),
    )  # fmt: skip
    return run_request(host, request)


def test_probe_follows_a_changed_port(host):
    probed = []
    host.probes = lambda _: discovery.edgecore_probes(host.layout)[:1]
    host.prober = lambda _: lambda probe: probed.append(probe.arguments[0])
    assert update(host, {"modules.edged.tailoredKubeletConfig.readOnlyPort": "10351"}).step == "Upgrade"
    assert (probed[0], probed[-1]) == ("http://127.0.0.1:10350/healthz", "http://127.0.0.1:10351/healthz")


def test_what_the_program_writes_as_it_stops_is_kept(host):
    stop = host.memory.stop
    host.memory.stop = lambda service: (host.layout.config.write_text("kind: Rewritten\n"), stop(service))[1]
    assert update(host, {"apiVersion": "v2"}).step == "Upgrade"
    assert host.layout.config.read_text() == "kind: Rewritten\napiVersion: v2\n"


def test_file_that_is_damaged_during_the_stop_is_not_written(host):
    stop = host.memory.stop
    host.memory.stop = lambda service: (host.layout.config.write_text("kind: [\n"), stop(service))[1]
    result = update(host, {"apiVersion": "v2"})
    assert (result.code, host.layout.config.read_text(), host.memory.running) == ("RolledBack", "kind: [\n", OLD)
    assert "not valid YAML" in result.reason


def test_symlink_stays_one(host):
    real = host.layout.config.rename(host.layout.root / "site.yaml")
    host.layout.config.symlink_to(real)
    update(host, {"apiVersion": "v2"})
    assert (host.layout.config.is_symlink(), real.read_text()) == (True, "kind: EdgeCore\napiVersion: v2\n")


def test_updates_are_pruned_without_displacing_the_record_of_an_upgrade(host):
    run_attempt(host, host.plan())
    for attempt in range(KEPT + 2):
        update(host, {"apiVersion": f"v{attempt}"}, attempt)
    assert (len(all_records(host.layout)), len(all_records(host.layout, "ConfigUpdate"))) == (1, KEPT)
    assert len(list(host.layout.config_copies.iterdir())) == 2 * KEPT + 1, "with the upgrade's snapshot"


def test_option_that_k3s_skips_is_rolled_back(tmp_path):
    host = MemoryHost(tmp_path, target=replace(K3S, config_fields=("*",)))
    host.memory.log_tail = lambda *_: ['level=warning msg="Unknown flag --node-nam found in config.yaml, skipping"']
    assert run_update(host, {"node-nam": "a"})[0].reason.endswith("does not know the option node-nam")
    assert not run_update(host, {"node-name": "a"}, "right")[0].code


def test_file_that_the_process_has_not_read_needs_a_restart(host):
    host.layout.config.write_text("apiVersion: v2\n")
    found = preview_of(host, {"apiVersion": "v2"})
    assert (found.restarts, "edgecore.yaml changed after edgecore had started" in found.caveats[0]) == (True, True)
    assert not run_update(host, {"apiVersion": "v2"})[0].code
    host.age = lambda _: 0
    assert not preview_of(host, {"apiVersion": "v2"}).restarts
    assert not preview_of(host, {}, restores="tune").restarts
