"""A host that loses its link to CloudCore during a change waits for it, and calls no working rollback failed."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from beehive.config import Duration
from beehive.errors import UnavailableError
from modules.upgrader.attempt import downtime, lost_link, service_workflow, verify
from modules.upgrader.attempt.record import host_records
from modules.upgrader.attempt.waiting import read_waiting
from modules.upgrader.config import Probing
from modules.upgrader.host.health import cloud_link
from modules.upgrader.host.health.probes import HTTP, LEASE, ProbeSpec
from modules.upgrader.keadm.attempts import finish_interrupted, run_attempt
from modules.upgrader.pods.model import Desired
from modules.upgrader.versions import planning
from tests.support.fakes.memory_host import NEW, OLD, Killed, MemoryHost
from tests.support.servers.tls_port import TlsPort
from tests.support.upgrader.pods import described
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
    with TlsPort() as port:
        yield port


@pytest.fixture
def host(tmp_path, cloudcore):
    edge = EdgeCoreHost(tmp_path)
    server = cloudcore.address
    edge.layout.config.write_text(f"modules:\n  edgeHub:\n    websocket:\n      server: {server}\n")
    return edge


def upgrade(host):
    return run_attempt(host, host.plan())


def remarks_of(host):
    (record,) = host_records(host.layout).values()
    return {remark.code: remark.items for remark in record.remarks}


def configure(host):
    return run_update(host, {"modules.edgeHub.heartbeat": "20"})[0]


@pytest.mark.parametrize("change", [upgrade, configure])
def test_change_without_a_link_is_rolled_back_and_names_the_link(host, change):
    host.fail_after_restart(LEASE)

    result = change(host)

    assert result.code == "RolledBack"
    assert "this host cannot connect to CloudCore at 127.0.0.1:" in result.reason
    assert "LinkDown" in remarks_of(host)
    assert host.memory.running == OLD


@pytest.mark.parametrize("change", [upgrade, configure])
def test_rollback_fails_if_edgecore_does_not_use_a_link_that_works(host, cloudcore, change):
    cloudcore.answer()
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


class Timeline:
    """Virtual time for a host with the default limits. EdgeCore renews its Lease 40 s after CloudCore has returned."""

    def __init__(self, host, cloudcore, monkeypatch):
        self.now = 1.0
        self.events = {}
        self.said = set()
        self.host = host
        self.cloudcore = cloudcore
        host._settings = replace(host._settings, probing=Probing(), soak=Duration(10))
        host.refresh()
        for module in (verify, lost_link):
            monkeypatch.setattr(module, "time", self)
        for module in (downtime, service_workflow, lost_link):
            monkeypatch.setattr(module, "uptime", self.monotonic)
        host.fail_after_restart(LEASE)
        host.layout.requests.mkdir(parents=True, exist_ok=True)

    def monotonic(self):
        self.now += 1e-6
        return self.now

    def sleep(self, _seconds):
        self.now += 1
        self.said.add(read_waiting(self.host, "6b1f", 0))
        for moment in sorted(moment for moment in self.events if moment <= self.now):
            self.events.pop(moment)()

    def reconnect_at(self, moment):
        self.events[moment] = self.cloudcore.answer
        self.events[moment + 40] = lambda: setattr(self.host, "failing", ())

    def let_only_the_old_state_connect(self):
        start = self.host.memory.boot

        def boot():
            start()
            self.host.failing = (LEASE,) if len(self.host.memory.starts) == 2 else ()

        self.host.memory.boot = boot


@pytest.fixture
def timeline(host, cloudcore, monkeypatch):
    return Timeline(host, cloudcore, monkeypatch)


@pytest.mark.parametrize("change", [upgrade, configure])
@pytest.mark.parametrize("outage", [25, 60, 85, 300, 850])
def test_good_change_outlasts_an_outage(host, timeline, change, outage):
    timeline.reconnect_at(outage)

    result = change(host)

    assert (result.step, result.ok) == ("Upgrade", True)
    assert len(host.memory.starts) == 2


def test_host_says_that_it_waits_behind_a_load_balancer_that_accepts_connections(host, timeline, cloudcore):
    cloudcore.accept_and_close()
    timeline.reconnect_at(300)

    assert upgrade(host).step == "Upgrade"
    assert any(f"cannot connect to CloudCore at {cloudcore.address}" in text for text in timeline.said)


def test_outage_that_begins_in_the_soak_is_awaited_too(host, timeline):
    host.failing = ()
    host._settings = replace(host._settings, soak=Duration(60))
    host.refresh()
    timeline.events[5] = lambda: setattr(host, "failing", (LEASE,))
    timeline.reconnect_at(300)

    assert upgrade(host).step == "Upgrade"


def test_release_that_cuts_its_own_link_is_rolled_back_after_15_minutes_in_all_boots(host, timeline):
    def cut_power():
        raise Killed("power cut")

    timeline.let_only_the_old_state_connect()
    timeline.events[600] = cut_power
    with pytest.raises(Killed):
        upgrade(host)
    finish_interrupted(host)

    assert host.memory.running == OLD
    assert 900 < timeline.now < 900 + 90 + 60


@pytest.mark.parametrize("has_wrong_address", [False, True])
def test_change_that_cannot_connect_although_the_host_can_gets_90_seconds(host, timeline, cloudcore, has_wrong_address):
    cloudcore.answer()
    timeline.let_only_the_old_state_connect()

    with TlsPort() as wrong:
        fields = {"modules.edgeHub.websocket.server": wrong.address}
        result = run_update(host, fields)[0] if has_wrong_address else upgrade(host)

    assert result.code == "RolledBack"
    assert "cannot connect" not in result.reason
    assert 90 < timeline.now < 120


def test_outage_gives_no_time_to_a_release_whose_pods_fail(host, timeline, monkeypatch):
    monkeypatch.setattr(verify.PodProbe, "is_passing", lambda _: False)
    timeline.let_only_the_old_state_connect()

    assert upgrade(host).code == "RolledBack"
    assert timeline.now < 120


@pytest.mark.parametrize(("failing", "seconds"), [((LEASE,), 0), ((LEASE, HTTP), 90)])
def test_downtime_is_the_time_in_which_the_local_probes_failed(host, timeline, cloudcore, failing, seconds):
    cloudcore.answer()
    start = host.memory.boot

    def boot():
        start()
        host.failing = failing if host.memory.running == NEW else ()

    host.memory.boot = boot

    assert upgrade(host).code == "RolledBack"
    (record,) = host_records(host.layout).values()
    assert seconds < record.down < seconds + 3


def give_pods(host, monkeypatch, *tolerations):
    """Return the list of the host's Pods, of which each has one of these tolerations."""
    pods = [
        described(metadata={"name": f"till-{number}"}, spec={"tolerations": [toleration]})
        for number, toleration in enumerate(tolerations)
    ]
    witness = SimpleNamespace(node=host, may_have_pods=lambda: True, desired=lambda: Desired(pods, []))
    monkeypatch.setattr(lost_link, "find_witness", lambda _: witness)
    return pods


def tolerating(seconds, key="node.kubernetes.io/unreachable"):
    return {"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds}


@pytest.mark.parametrize(
    ("tolerations", "seconds"),
    [
        ([tolerating(300), tolerating(None)], 240),
        ([tolerating(600)], 540),
        ([tolerating(10)], 90),
        ([tolerating(600, "another")], 90),
        ([tolerating(None), {"operator": "Exists"}], 990),
        ([], 990),
    ],
)
def test_host_goes_back_before_its_pods_are_evicted(host, timeline, monkeypatch, tolerations, seconds):
    give_pods(host, monkeypatch, *tolerations)
    timeline.let_only_the_old_state_connect()

    assert upgrade(host).code == "RolledBack"
    assert seconds < timeline.now < seconds + 20
    assert "LinkDown" not in remarks_of(host)


@pytest.mark.parametrize(("tolerated", "is_kept"), [(300, True), (0, False)])
def test_rollback_after_a_long_wait_keeps_the_data(host, timeline, monkeypatch, tolerated, is_kept):
    give_pods(host, monkeypatch, tolerating(tolerated))
    timeline.let_only_the_old_state_connect()
    timeline.events[50] = lambda: host.layout.database.write_text("written during the wait")

    assert upgrade(host).code == "RolledBack"
    assert (host.layout.database.read_bytes() == b"written during the wait") == is_kept


def test_pods_that_have_gone_are_named(host, timeline, monkeypatch):
    pods = give_pods(host, monkeypatch, tolerating(300), tolerating(10))
    timeline.let_only_the_old_state_connect()
    timeline.events[50] = pods.pop

    upgrade(host)

    assert remarks_of(host)["PodsGone"] == ("Pod shop/till-1",)


def test_release_that_fails_by_itself_is_not_excused_by_an_outage(host, timeline, monkeypatch):
    give_pods(host, monkeypatch, tolerating(300))
    start = host.memory.boot

    def boot():
        start()
        host.failing = (HTTP,) if host.memory.running == NEW else (LEASE,)

    host.memory.boot = boot

    assert upgrade(host).code == "RolledBack"
    assert "LinkDown" not in remarks_of(host)
    assert remarks_of(host)["PodsMayBeEvicted"] == ("Pod shop/till-0",)


class TestAgentOfK3s:
    """Its start times out after 315 s without its server, and its kubelet does not answer before it has started."""

    @pytest.fixture(autouse=True)
    def agent(self, host, timeline, cloudcore, monkeypatch):
        monkeypatch.setattr(cloud_link, "preset_of", lambda _: "k3s-agent")
        host.layout.config.write_text(f"server: https://{cloudcore.address}\n")
        host.probes = lambda _: (ProbeSpec("healthz", HTTP, ()),)
        host.failing = (HTTP,)
        start = service_workflow.PodVolumes.start

        def start_slowly(volumes, start_service):
            start(volumes, start_service)
            for _ in range(315):
                if not host.failing:
                    return
                timeline.sleep(1)
            raise UnavailableError("k3s-agent.service timed out")

        monkeypatch.setattr(service_workflow.PodVolumes, "start", start_slowly)

    @pytest.mark.parametrize("outage", [100, 290, 800])
    def test_good_release_outlasts_an_outage(self, host, timeline, outage):
        timeline.reconnect_at(outage)

        assert upgrade(host).step == "Upgrade"

    def test_long_outage_is_a_temporary_fault(self, host, cloudcore):
        result = upgrade(host)

        assert result.code == "RolledBack"
        assert f"cannot connect to its server at {cloudcore.address}" in result.reason
        assert "LinkDown" in remarks_of(host)

    def test_release_that_hangs_beside_a_working_server_is_blamed(self, host, cloudcore):
        cloudcore.answer()
        start = host.memory.boot

        def boot():
            start()
            host.failing = (HTTP,) if host.memory.running == NEW else ()

        host.memory.boot = boot

        result = upgrade(host)

        assert (result.code, result.reason) == ("RolledBack", "k3s-agent.service timed out")
        assert "LinkDown" not in remarks_of(host)

    def test_old_version_that_hangs_beside_a_working_server_fails_the_rollback(self, host, cloudcore):
        cloudcore.answer()

        assert upgrade(host).code == "RollbackFailed"
