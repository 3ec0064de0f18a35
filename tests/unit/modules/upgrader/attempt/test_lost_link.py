"""A host that loses its link to CloudCore during a change says so, and calls no working rollback failed."""

import socket

import pytest

from beehive.errors import UnavailableError
from modules.upgrader.attempt.record import host_records
from modules.upgrader.host.health.probes import HTTP, LEASE, ProbeSpec
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.versions import planning
from tests.support.fakes.memory_host import NEW, OLD, MemoryHost
from tests.support.upgrader.updates import run_update


class EdgeCoreHost(MemoryHost):
    """The probes in `failing` fail in every run of the service that follows `fail_after_restart`."""

    failing = ()

    def fail_after_restart(self, *kinds):
        self.failing = kinds
        self.good_run = self.status().run

    def probes(self, status):
        return ProbeSpec("healthz", HTTP, ()), ProbeSpec("cloudcore", LEASE, ())

    def prober(self, status):
        def run(probe):
            if probe.kind in self.failing and status.run != self.good_run:
                raise UnavailableError("no answer")

        return run


@pytest.fixture
def cloudcore():
    """A port that refuses connections until it listens."""
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        yield port


@pytest.fixture
def host(tmp_path, cloudcore):
    edge = EdgeCoreHost(tmp_path)
    server = f"127.0.0.1:{cloudcore.getsockname()[1]}"
    edge.layout.config.write_text(f"modules:\n  edgeHub:\n    websocket:\n      server: {server}\n")
    return edge


def upgrade(host):
    return run_attempt(host, host.plan())


def configure(host):
    return run_update(host, {"modules.edgeHub.heartbeat": "20"})[0]


@pytest.mark.parametrize("change", [upgrade, configure])
def test_change_without_a_link_is_rolled_back_and_names_the_link(host, change):
    host.fail_after_restart(LEASE)

    result = change(host)

    assert result.code == "RolledBack"
    assert "this host cannot connect to CloudCore at 127.0.0.1:" in result.reason
    assert result.reason.endswith("CloudCore was unreachable after the rollback too")
    assert host.memory.running == OLD
    assert [record.down for record in host_records(host.layout).values()] == [0]


@pytest.mark.parametrize("change", [upgrade, configure])
def test_rollback_fails_if_edgecore_does_not_use_a_link_that_works(host, cloudcore, change):
    cloudcore.listen()
    host.fail_after_restart(LEASE)

    result = change(host)

    assert result.code == "RollbackFailed"
    assert "cannot connect" not in result.reason


@pytest.mark.parametrize("server", ["''", "cloudcore", "'[::1'", "'a:port'", "7"])
def test_address_that_cannot_be_tried_excuses_nothing(host, server):
    host.layout.config.write_text(f"modules: {{edgeHub: {{websocket: {{server: {server}}}}}}}")
    host.fail_after_restart(LEASE)

    assert upgrade(host).code == "RollbackFailed"


def test_lost_link_excuses_no_other_probe(host):
    host.fail_after_restart(LEASE, HTTP)

    assert upgrade(host).code == "RollbackFailed"


def test_requested_rollback_must_reach_cloudcore_because_its_backup_may_have_an_old_address(host):
    upgrade(host)
    host.fail_after_restart(LEASE)

    run_attempt(host, planning.rollback(host, "back", NEW, OLD))

    assert host.memory.running == NEW
