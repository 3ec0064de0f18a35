"""What keadm and the agent make of their observations of a Pod, in virtual time. The cluster tier has real ones."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from beehive.errors import UnavailableError
from modules.upgrader.agent import pod_health
from modules.upgrader.attempt import pod_probe
from modules.upgrader.attempt.record import all_records
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.pods.model import Desired
from modules.upgrader.pods.witness import Witness
from modules.upgrader.versions import planning
from tests.support.fakes.memory_host import FILE, NEW, OLD, MemoryHost
from tests.support.upgrader.pods import running, unready, wanted


class ScriptedWitness(Witness):
    """`observations` has the runtime's Pods after each start of the service. The last stays. None is silence."""

    def __init__(self, node, observations):
        super().__init__(node)
        self.observations = observations
        self.seconds = 0
        self.pods = wanted

    def may_have_pods(self):
        return True

    def running(self):
        pods = self.observations[: len(self.node.memory.starts)][-1]
        if pods is None:
            raise UnavailableError("no answer")
        return pods

    def _assigned(self):
        return self.pods().assigned

    def loaded(self):
        return {"uid"}

    def sleep(self, _seconds):
        self.seconds += 2

    def upgrade(self):
        return run_attempt(self.node, replace(self.node.plan(), timeout=300))

    @property
    def record(self):
        return list(all_records(self.node.layout).values())[-1]

    def named(self, code):
        return [item for remark in self.record.remarks_with(code) for item in remark.items]


@pytest.fixture
def observe(tmp_path, monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    monkeypatch.setattr("os.sync", lambda: None)

    def install(*observations, target=FILE):
        witness = ScriptedWitness(MemoryHost(tmp_path, target=target), observations)
        monkeypatch.setattr(pod_probe, "find_witness", lambda _: witness)
        monkeypatch.setattr(pod_health, "find_witness", lambda _: witness)
        monkeypatch.setattr(pod_probe, "time", SimpleNamespace(monotonic=lambda: witness.seconds, sleep=witness.sleep))
        return witness

    return install


@pytest.mark.parametrize(("after", "cause"), [({}, "Pod shop/till stopped running"), (None, "cannot be listed")])
def test_release_without_its_pods_is_started_twice_and_rolled_back(observe, after, cause):
    witness = observe(running(), after, after, running(1))

    result = witness.upgrade()

    assert result.code == "RolledBack"
    assert cause in result.reason
    assert witness.node.memory.starts == [OLD, NEW, NEW, OLD]


def test_pod_that_returns_at_the_second_start_is_only_named(observe):
    witness = observe(running(), {}, running(1))

    assert witness.upgrade().step == "Upgrade"
    assert witness.named("PodsRestarted") == ["Pod shop/till"]


def test_containers_that_edgecore_no_longer_manages_fail_it(observe):
    witness = observe(running())
    witness.loaded = lambda: {"uid"} if witness.node.memory.running == OLD else set()

    assert "did not get loaded" in witness.upgrade().reason


def test_pod_that_stays_away_after_the_rollback_is_named(observe):
    witness = observe(running(), {})

    assert witness.upgrade().code == "RolledBack"
    assert witness.named("PodsFailed") == ["Pod shop/till"]


def test_requested_rollback_that_stops_the_pods_is_reverted(observe):
    witness = observe(running(), running(), {}, {}, running(1))
    witness.upgrade()

    run_attempt(witness.node, planning.rollback(witness.node, "back", NEW, OLD))

    assert witness.node.memory.running == NEW


@pytest.mark.parametrize(
    ("allowed", "needed", "step"), [(250, 200, "Upgrade"), (0, 200, "RollBack"), (900, 500, "RollBack")]
)
def test_slow_container_gets_the_time_of_its_probes_within_the_timeout(observe, allowed, needed, step):
    witness = observe(running(), running(1))
    container = {"startupProbe": {"initialDelaySeconds": allowed}}
    witness.pods = lambda: unready(1, container=container) if witness.seconds < needed else wanted()

    assert witness.upgrade().step == step


def test_runtime_that_was_silent_before_is_named_as_ignored(observe):
    witness = observe(None)

    assert witness.upgrade().step == "Upgrade"
    assert witness.record.ignored_probes == ("pods",)


@pytest.mark.parametrize("setting", [{"pod_probe": False}, {"probes": ()}])
def test_target_can_turn_the_probe_off(observe, setting):
    witness = observe(running(), {}, target=replace(FILE, **setting))

    assert witness.upgrade().step == "Upgrade"


@pytest.mark.parametrize(
    ("later", "desired", "doubt"),
    [
        (running(2, age=1), wanted(), None),
        (running(3, age=100), wanted(), "Pod shop/till kept crashing"),
        ({}, wanted(), "Pod shop/till stopped running"),
        ({}, Desired([], []), None),
        (None, wanted(), "the container runtime does not list the Pods"),
    ],
)
def test_agent_doubts_pods_that_stop_or_keep_crashing_after_the_upgrade(observe, later, desired, doubt):
    witness = observe(running(), running(1))
    witness.upgrade()

    witness.observations = [later]
    witness.pods = lambda: desired

    assert pod_health.PodHealth(witness.node, witness.record).find_doubt() == doubt


TERM = {"matchExpressions": [{"key": "shop", "operator": "In", "values": ["north"]}]}
AFFINITY = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [TERM]}}}


@pytest.mark.parametrize("spec", [{"nodeSelector": {"shop": "north"}}, {"affinity": AFFINITY}])
@pytest.mark.parametrize(("labels", "starts"), [({"shop": "north"}, 2), ({"shop": "south"}, 1), ({}, 1)])
def test_edgecore_is_restarted_only_while_its_pods_select_the_node(observe, spec, labels, starts):
    witness = observe(running())
    witness.pods = lambda: wanted(spec=spec)
    witness.edgecore_labels = lambda: labels

    result = witness.upgrade()

    assert len(witness.node.memory.starts) == starts
    assert ("would end Pod shop/till" in result.reason) == (starts == 1)
