"""The agent observes a real process. Only the clock between two observations is simulated."""

import os
import signal

import anyio
import pytest
from msgspec.structs import replace

from beehive.api.objects.remarks.codes import RemarkCode
from beehive.config import Duration, InvalidDropIn, Source, with_ambiguous
from beehive.environment import Environment
from beehive.messages.host import HostDescribed
from beehive.messages.tasks import WatchHealth
from beehive.messages.uplink import CloudReached
from modules.rules.health import without_answers
from modules.upgrader.agent.health import HealthMonitor
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.config import Probe, Probing
from modules.upgrader.host.lock import Holder, take_lock
from modules.upgrader.module import Upgrader
from tests.support.fakes.edge_host import OLD, SCRIPT
from tests.support.fakes.peers import alone
from tests.support.samples.health import inventory
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.driver import done, upgrader


class Watched:
    """A host whose command probe counts its runs, and passes unless the file `broken` exists."""

    def __init__(self, edge, directory):
        self.broken, self.runs, self.now = directory / "broken", directory / "runs", 0.0
        probe = Probe(name="ready", command=("sh", "-c", f"echo >> {self.runs}; test ! -e {self.broken}"))
        probing = Probing(timeout=Duration(1), period=Duration(0.02), failure_threshold=2)
        self.edge = edge(target=replace(SCRIPT, probes=(probe,)), probing=probing)
        self.host = self.edge.host
        self.restart_agent()

    def restart_agent(self):
        self.monitor = HealthMonitor(Hosts(self.edge.config, self.host), lambda: self.now, lambda: self.now)

    def look(self, times=1):
        for _ in range(times):
            self.now += 15
            health = self.monitor.observe()["edgecore"]
        return health

    def request(self, seconds=0.0):
        sent_at = 1e9 + self.now
        return WatchHealth(job="north", uid="u", target="", sent_at=sent_at, seconds=seconds, needs_answer=not seconds)

    def crash(self):
        pid = self.host.status().pid
        os.killpg(pid, signal.SIGKILL)
        wait_until(lambda: self.host.status().pid != pid, "the exit", 60)

    def files(self, pattern="*"):
        return {path: path.stat().st_ctime_ns for path in self.edge.root.rglob(pattern)}


@pytest.fixture
def one(edge, tmp_path):
    return Watched(edge, tmp_path)


def test_idle_agent_writes_only_its_counts_and_runs_nothing(one, monkeypatch):
    before, first = one.files(), one.look()
    monkeypatch.setattr(one.host.services, "status", None)
    assert (first.state, one.look(30), one.files()) == ("Healthy", first, before)
    one.look(10)
    written = []
    monkeypatch.setattr(one.host.files, "replace", lambda path, _: written.append(path.name))
    assert (one.look(6 * 240), one.runs.exists()) == (first, False)
    assert written == ["boot.json"] * 16


def test_crash_outlives_a_recovery_and_the_agent(one):
    one.look()
    one.crash()
    assert (one.look().state, one.look().failure.startswith("was killed by SIGKILL")) == ("Down", True)
    one.edge.start()
    one.restart_agent()
    assert (one.look().state, one.look().failure.startswith("was killed by SIGKILL")) == ("Healthy", True)


def test_crash_between_two_observations_is_noticed_but_a_restart_is_none(one):
    one.look()
    one.host.services.stop(one.host.service)
    assert one.look().state == "Healthy", "a stop must last"
    assert one.look().state == "Down"
    one.host.services.start(replace(one.host.service, restarts=1))
    assert (one.look(2).state, one.look().failure) == ("Healthy", "")
    one.crash()
    wait_until(lambda: one.host.age(one.host.status()) > 0.3, "the restart", 60)
    assert one.look().failure == "exited, and was restarted"


def test_flapping_service_stops_causing_reports_and_writes(one):
    seen, saved = [], []
    for _ in range(8):
        one.crash()
        seen.append(one.look())
        one.edge.start()
        seen += [one.look() for _ in range(3)]
        saved.append(one.files("health/*"))
    assert (len(set(seen[8:])), saved[0] == saved[-1] != {}) == (1, True)
    one.monitor.watch(one.request())
    assert one.look().failed_at > 1e9 + 400, "the cloud gets the last failure, by its own clock"
    assert one.look(25).state == "Healthy"


def test_commands_run_in_a_soak_and_until_the_recovery(one):
    one.monitor.watch(one.request(40))
    one.look()
    one.broken.touch()
    one.monitor.watch(question := one.request())
    assert one.look().asked_at == 0, "one failure is no answer yet"
    health = one.look()
    assert (health.state, health.failure) == ("Unhealthy", "fails probe ready: exited with code 1")
    assert health.asked_at == question.sent_at
    one.monitor.note_session()
    assert without_answers(inventory(health)) == inventory(one.look())
    assert "askedAt" not in inventory(one.look())
    one.broken.unlink()
    assert one.look(3).state == "Healthy"
    one.runs.unlink()
    assert (one.look(50).failure, one.runs.exists()) == (health.failure, False)


async def test_change_is_unknown_while_it_runs_and_clears_the_failure_but_not_a_failing_probe(one):
    one.crash()
    one.broken.touch()

    async def reported():
        return (await peers.receive(HostDescribed, 60)).targets[0].health

    async with alone(upgrader(one.edge, soak=Duration(1))) as peers:
        peers.publish(CloudReached(url=""))
        assert (await reported()).failure
        for step in ("Check", "BackUp", "Upgrade"):
            ended = await done(peers, step)
        assert RemarkCode.IGNORED_PROBES.heading in ended.reason
        seen = [each.targets[0].health for each in peers.all_of(HostDescribed)]
        assert [(each.state, each.failure) for each in seen[-2:]] == [("Unknown", ""), ("Degraded", "")]
        one.broken.unlink()
        await peers.send(one.request())
        while not (health := await reported()).asked_at:
            pass
        assert health.state == "Healthy"


def test_probe_stays_required_after_a_restart_of_the_agent_until_its_definition_changes(one):
    one.monitor.watch(one.request(1000))
    one.look()
    one.broken.touch()
    one.restart_agent()
    one.monitor.watch(one.request(1000))
    wait_until(lambda: one.look().state == "Unhealthy", "the failure", 60)

    target = replace(SCRIPT, probes=(Probe(name="ready", command=("false",)),))
    one.monitor = HealthMonitor(Hosts(replace(one.edge.config, target=target)), lambda: one.now, lambda: one.now)
    one.monitor.watch(one.request(1000))
    assert one.look(3).state == "Degraded"


def test_failure_that_an_earlier_release_has_saved_shows_that_its_probe_has_passed(one):
    one.broken.touch()
    saved = one.host.layout.state / "health" / "edgecore.json"
    saved.parent.mkdir(parents=True)
    saved.write_text('{"change":"","text":"fails probe ready: exited with code 1","at":1,"run":""}')

    wait_until(lambda: one.look().state == "Unhealthy", "the failure", 60)


async def test_check_defers_until_the_agent_reports_the_command_probe_that_it_found_failing(one):
    one.monitor.watch(one.request(40))
    one.look()
    wait_until(lambda: one.host.age(one.host.status()) > 1, "the end of its time to start", 60)

    async with alone(upgrader(one.edge)) as peers:
        peers.publish(CloudReached(url=""))
        assert (await peers.receive(HostDescribed, 60)).targets[0].health.state == "Healthy"
        one.broken.touch()
        deferred = await done(peers, "Check")
        await peers.send(one.request())
        while (await peers.receive(HostDescribed, 60)).targets[0].health.state != "Unhealthy":
            pass
        repeated = await done(peers, "Check")

    assert (deferred.code, deferred.reason) == ("Busy", "probe ready has begun to fail")
    assert repeated.ok


@pytest.mark.parametrize(
    ("text", "is_down", "passes"),
    [("a", False, False), ("a", True, True), ("signatures", True, False), (None, True, False)],
)
async def test_invalid_drop_in_stops_all_but_repairs_and_rollbacks(one, text, is_down, passes):
    one.host.back_up(OLD)
    if is_down:
        one.crash()
    async with alone(Upgrader(one.edge.config, Environment(), invalid=(InvalidDropIn("a.yml", text, ()),))) as peers:
        ended = await done(peers, "Check")
        assert (ended.ok, "a.yml is invalid" in ended.reason) == (passes, not passes)
        assert (await done(peers, "Check", attempt=1, version=OLD, rollback=True)).code in ("", "AlreadyAtVersion")


@pytest.mark.parametrize(
    ("text", "passes"),
    [("target: {a: 1, a: 2}", False), ("targets: {edgecore: {a: 1, a: 2}}", False), ("targets: {b: 1, b: 2}", True)],
)
async def test_key_that_is_given_twice_stops_only_the_upgrades_of_its_target(one, text, passes):
    one.host.back_up(OLD)
    invalid = with_ambiguous(Source(text=f"upgrader: {{{text}}}")).invalid
    async with alone(Upgrader(one.edge.config, Environment(), invalid=invalid)) as peers:
        ended = await done(peers, "Check")
        assert (ended.ok, ".a in configuration: is set twice" in ended.reason) == (passes, not passes)
        assert (await done(peers, "Check", attempt=1, version=OLD, rollback=True)).code in ("", "AlreadyAtVersion")


@pytest.mark.parametrize("is_shutdown", [True, False])
async def test_stopping_agent_announces_only_a_shutdown_of_the_host(one, monkeypatch, is_shutdown):
    monkeypatch.setattr(type(one.host.services), "is_shutting_down", lambda _: is_shutdown)
    module = upgrader(one.edge)
    async with alone(module) as peers:
        peers.publish(CloudReached(url=""))
        await peers.receive(HostDescribed, 60)
        await module.drain()
        await anyio.sleep(0.05)
        assert peers.all_of(HostDescribed)[-1].targets[0].health.host == ("ShuttingDown" if is_shutdown else "Up")


@pytest.mark.parametrize("step", ["Uninstall", "Upgrade"])
async def test_stopping_agent_announces_its_removal(one, step):
    module = upgrader(one.edge)
    async with alone(module) as peers:
        peers.publish(CloudReached(url=""))
        await peers.receive(HostDescribed, 60)

        with take_lock(one.host.layout.lock, Holder(step=step, pid=os.getpid(), since=1.0)):
            await module.drain()
        await anyio.sleep(0.05)

        assert peers.all_of(HostDescribed)[-1].is_uninstalled == (step == "Uninstall")


def test_probes_that_fail_during_a_slow_stop_are_no_failure(one, monkeypatch):
    one.monitor.watch(one.request(600))
    one.look()
    status = one.host.services.status
    monkeypatch.setattr(one.host.services, "status", lambda service: replace(status(service), stopping=True))
    one.broken.touch()
    assert (one.look(5).state, one.look().failure) == ("Unknown", "")
