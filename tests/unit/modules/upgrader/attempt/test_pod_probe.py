"""What keadm and the agent make of their observations of a Pod, in virtual time. The cluster tier has real ones."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from beehive.api.objects.kind_specs import Reboot
from beehive.errors import UnavailableError
from modules.upgrader.agent import pod_health
from modules.upgrader.agent.steps import StepRunner
from modules.upgrader.attempt import pod_probe
from modules.upgrader.attempt.deferral import DeferredError
from modules.upgrader.attempt.kind import Step
from modules.upgrader.attempt.record import all_records
from modules.upgrader.host.health.obstacles import rehearsing
from modules.upgrader.host.kubernetes.kubelet_limits import Figure, KubeletLimits
from modules.upgrader.host.system import reboots
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.pods import admission, endangered, rules
from modules.upgrader.pods.model import Desired, Scene
from modules.upgrader.pods.witness import Witness
from modules.upgrader.versions import planning
from tests.support.fakes.memory_host import FILE, NEW, OLD, MemoryHost
from tests.support.upgrader.driver import run_step
from tests.support.upgrader.pods import (
    OWNED,
    described,
    ended,
    exited,
    initialising,
    node,
    pulling,
    running,
    unready,
    wanted,
)


class ScriptedWitness(Witness):
    """`observations` has the runtime's Pods after each start of the service. The last stays. None is silence."""

    def __init__(self, host, observations):
        super().__init__(host)
        self.observations = observations
        self.seconds = 0
        self.pods = wanted
        self.read_node = node
        self.scene = lambda: None
        """Returns what is observed after the first start, in place of the observations."""

    def may_have_pods(self):
        return True

    def running(self):
        pods = self.observations[: len(self.node.memory.starts)][-1]
        if pods is None:
            raise UnavailableError("no answer")
        return pods

    def observe(self, watched):
        return self.scene() or super().observe(watched)

    def figures(self):
        return dict.fromkeys(admission.SIGNALS, Figure(90 * 2**30, 100 * 2**30))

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
        monkeypatch.setattr(endangered, "find_witness", lambda _: witness)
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
    assert witness.record.remarks_with("RecreatePods")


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
        (running(5, age=1, last_exit_code=0), wanted(), None),
        (exited(0, 5, stopped_for=200), wanted(), None),
        (exited(0, 5, stopped_for=400), wanted(), "Pod shop/till stopped running"),
        (running(2, age=0), unready(2), None),
        (None, wanted(), "the container runtime does not list the Pods"),
    ],
)
def test_agent_doubts_pods_that_stop_or_keep_crashing_after_the_upgrade(observe, later, desired, doubt):
    witness = observe(running(), running(1))
    witness.upgrade()

    witness.observations = [later]
    witness.pods = lambda: desired

    assert pod_health.PodHealth(witness.node, witness.record).find_doubt(0) == doubt


def new_pod(name, is_host_network=False, **metadata):
    metadata = {"name": name, "uid": name, **metadata}
    return described(metadata=metadata, spec={"hostNetwork": is_host_network}, phase="Pending")


def doubts_over_time(witness, *scenes):
    """Return the agent's doubt after each scene, which lasts for five minutes."""
    health, doubts = pod_health.PodHealth(witness.node, witness.record), []
    for turn, scene in enumerate(scenes):
        witness.observations, witness.scene = [scene.running], lambda scene=scene: scene
        doubts.append([health.find_doubt(300 * turn + second) for second in range(0, 300, 10)][-1])
    return doubts


def with_new(*pods, started=(), **fields):
    in_runtime = running() | {uid: running(uid=uid)[uid] for uid in started}
    return Scene(in_runtime, Desired([described(), *pods], []), node(), **fields)


STUCK = "new Pod shop/next did not start"
NEXT = new_pod("next")
WAITS_FOR_IMAGE = with_new(NEXT).running | {"next": replace(running(uid="next")["next"], containers={})}
NEW_PODS = {
    "none": ([with_new()], [None]),
    "starts": ([with_new(NEXT, started=["next"])], [None]),
    "gets no sandbox, and is deleted": ([with_new(NEXT), with_new()], [STUCK, STUCK]),
    "is replaced": ([with_new(NEXT), with_new(), with_new(new_pod("job"), started=["job"])], [STUCK, STUCK, None]),
    "starts late": ([with_new(NEXT), with_new(NEXT, started=["next"])], [STUCK, None]),
    "gets a sandbox and no container": ([replace(with_new(NEXT), running=WAITS_FOR_IMAGE)], [STUCK]),
    "cannot be started": ([replace(with_new(NEXT), running=running() | exited(128, uid="next"))], [STUCK]),
    "crashes": ([replace(with_new(NEXT), running=running() | exited(1, uid="next"))], [None]),
    "beside one that starts": ([with_new(NEXT, new_pod("job"), started=["job"])], [None]),
    "after one that has come and gone": ([with_new(new_pod("job"), started=["job"]), with_new(NEXT)], [None, None]),
    "beside one that needs no network": ([with_new(NEXT, new_pod("job", True), started=["job"])], [STUCK]),
    "both need no network": ([with_new(new_pod("next", True), new_pod("job", True), started=["job"])], [None]),
    "is held by EdgeCore": ([with_new(new_pod("next", annotations={"edge.kubeedge.io/hold-upgrade": "true"}))], [None]),
    "is being deleted": ([with_new(new_pod("next", deletionTimestamp="2027-01-01T00:00:00Z"))], [None]),
    "is a mirror": ([with_new(new_pod("next", annotations={"kubernetes.io/config.mirror": "1"}))], [None]),
    "can no longer be listed": ([with_new(NEXT), Scene(running())], [STUCK, STUCK]),
}


@pytest.mark.parametrize(("scenes", "doubts"), NEW_PODS.values(), ids=NEW_PODS)
def test_agent_doubts_a_change_after_which_no_new_pod_starts(observe, scenes, doubts):
    witness = observe(running())
    witness.upgrade()

    assert doubts_over_time(witness, *scenes) == doubts


def test_new_pods_that_are_replaced_every_minute_do_not_each_get_new_time(observe):
    witness = observe(running())
    witness.upgrade()
    health = pod_health.PodHealth(witness.node, witness.record)

    for minute in range(3):
        witness.scene = lambda minute=minute: with_new(new_pod(f"run-{minute}"))
        doubt = health.find_doubt(60 * minute)

    assert doubt == "new Pod shop/run-2 did not start"


def test_new_pod_may_take_as_long_as_its_image_needs(observe):
    witness = observe(running())
    witness.upgrade()
    pod = described(metadata={"name": "next", "uid": "next"}, container={"image": "till:2"}, phase="Pending")
    scene = replace(with_new(pod, missing_images=frozenset({"till:2"}), is_downloading=True), running=WAITS_FOR_IMAGE)

    assert doubts_over_time(witness, scene, scene) == [None, None]


@pytest.mark.parametrize(("before", "doubt"), [([], STUCK), ([NEXT], None)])
def test_host_without_running_pods_doubts_only_a_pod_that_is_new(observe, before, doubt):
    witness = observe({})
    witness.pods = lambda: Desired(before, [])
    witness.upgrade()

    assert doubts_over_time(witness, Scene({}, Desired([NEXT], []))) == [doubt]


def test_host_without_running_pods_doubts_a_silent_runtime_at_every_look(observe):
    witness = observe({})
    witness.pods = lambda: Desired([], [])
    witness.upgrade()
    health = pod_health.PodHealth(witness.node, witness.record)

    witness.observations = [None]

    assert {health.find_doubt(second) for second in (0, 10, 20)} == {"the container runtime does not list the Pods"}


def test_agent_seldom_asks_for_new_pods_and_gives_them_time(observe):
    witness = observe(running())
    witness.upgrade()
    health, looks = pod_health.PodHealth(witness.node, witness.record), []
    witness.scene = lambda: looks.append(1) or with_new(NEXT)

    assert {health.find_doubt(second) for second in range(100)} == {None}
    assert len(looks) == 1


TERM = {"matchExpressions": [{"key": "shop", "operator": "In", "values": ["north"]}]}
AFFINITY = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [TERM]}}}


@pytest.mark.parametrize("spec", [{"nodeSelector": {"shop": "north"}}, {"affinity": AFFINITY}])
@pytest.mark.parametrize(("labels", "starts"), [({"shop": "north"}, 2), ({"shop": "south"}, 1), ({"os": "linux"}, 1)])
def test_edgecore_is_restarted_only_while_its_pods_select_the_node(observe, spec, labels, starts):
    witness = observe(running())
    witness.pods = lambda: wanted(spec=spec)
    witness.read_node = lambda: node(labels=labels)

    result = witness.upgrade()

    assert len(witness.node.memory.starts) == starts
    assert ("would end Pod shop/till" in result.reason) == (starts == 1)


@pytest.mark.parametrize("precedes_drain", [False, True])
@pytest.mark.parametrize("fault", [None, "selector", "threshold"])
def test_rehearsal_finds_the_pods_that_keadm_would_refuse_to_end(observe, fault, precedes_drain):
    witness = observe(running())
    if fault == "selector":
        witness.pods = lambda: wanted(spec={"nodeSelector": {"shop": "north"}})
        witness.read_node = lambda: node(labels={"shop": "south"})
    if fault == "threshold":
        witness.limits = lambda _: KubeletLimits({"evictionHard": {"nodefs.available": "95%"}})

    with rehearsing(precedes_drain=precedes_drain) as found:
        pod_probe.rehearse_placement(witness.node, changes_program=True)
    real = witness.upgrade()

    assert len(found.errors) == (fault is not None and not precedes_drain)
    assert all(error.reason in real.reason for error in found.errors)


def test_upgrade_is_refused_if_an_edit_by_hand_would_end_pods(observe):
    witness = observe(running())
    witness.limits = lambda _: KubeletLimits({"evictionHard": {"nodefs.available": "95%"}})

    assert "would evict Pods at once" in witness.upgrade().reason
    assert witness.node.memory.starts == [OLD]


def test_check_that_cannot_read_the_node_says_so(observe):
    witness = observe(running())
    witness.read_node = lambda: None

    assert witness.upgrade().step == "Upgrade"
    assert witness.named("RestartUnchecked") == ["the Node"]


def test_rollback_is_neither_refused_nor_blamed_for_a_lost_label(observe):
    witness = observe(running())
    witness.upgrade()
    witness.pods = lambda: wanted(spec={"nodeSelector": {"shop": "north"}})
    witness.scene = lambda: ended("refused", 0)

    run_attempt(witness.node, planning.rollback(witness.node, "back", NEW, OLD))

    assert witness.node.memory.running == OLD
    assert witness.named("PodsFailed") == ["Pod shop/till"]


@pytest.mark.parametrize(("needed", "step"), [(200, "Upgrade"), (500, "RollBack")])
@pytest.mark.parametrize(("scene", "awaited"), [(pulling, "pull an image"), (initialising, "finish an init container")])
def test_pod_on_its_way_gets_the_timeout_of_the_job(observe, caplog, scene, awaited, needed, step):
    caplog.set_level("INFO")
    witness = observe(running(), running(1))
    witness.is_edgecore = False
    witness.scene = lambda: scene() if witness.seconds < needed else None

    assert witness.upgrade().step == step
    assert f"waiting for Pod shop/till to {awaited}" in caplog.messages


def two_pods(database, client):
    return {"uid": database["uid"], "client": replace(client["uid"], uid="client", name="shop/client")}


def client_pod(**status):
    return described(metadata={"name": "client", "uid": "client"}, **status)


UNREADY = {"containerStatuses": [{"containerID": "containerd://id-1", "ready": False}]}


@pytest.mark.parametrize(("allowed", "step"), [(600, "Upgrade"), (0, "RollBack")])
def test_client_gets_the_time_that_the_probes_of_its_database_allow(observe, allowed, step):
    witness = observe(two_pods(running(), running()), two_pods(running(1), running(1)))
    witness.is_edgecore = False
    database = described(container={"startupProbe": {"initialDelaySeconds": allowed}})
    witness.pods = lambda: Desired([database, client_pod(**(UNREADY if witness.seconds < 190 else {}))], [])

    assert witness.upgrade().step == step


@pytest.mark.parametrize("code", [0, 143])
@pytest.mark.parametrize("event", ["refused", "evicted"])
def test_pod_that_the_new_kubelet_ends_fails_the_change_at_once(observe, event, code):
    witness = observe(running())
    witness.scene = lambda: ended(event, code)

    result = witness.upgrade()

    assert (result.code, witness.seconds) == ("RolledBack", 0)
    assert f"Pod shop/till got {event}" in result.reason
    assert witness.named("PodsFailed") == ["Pod shop/till"]
    assert witness.record.remarks_with("RecreatePods")


@pytest.mark.parametrize(("evicted_at", "step"), [(2, "RollBack"), (900, "Upgrade")])
def test_new_pressure_is_watched_for_evictions(observe, evicted_at, step):
    witness = observe(running())
    pressed = Scene(running(), wanted(), node("DiskPressure"))
    witness.scene = lambda: pressed if witness.seconds < evicted_at else ended("evicted", 0)

    assert witness.upgrade().step == step
    assert witness.named("PodsAtRisk") == (["the node is under new pressure"] if step == "Upgrade" else [])


def test_pressure_never_fails_a_rollback(observe):
    witness = observe(running())
    witness.upgrade()
    witness.scene = lambda: ended("evicted", 0)

    run_attempt(witness.node, planning.rollback(witness.node, "back", NEW, OLD))

    assert witness.node.memory.running == OLD
    assert witness.named("PodsFailed") == ["Pod shop/till"]


@pytest.mark.parametrize(("metadata", "code"), [(OWNED, "PodsEnded"), ({}, "PodsFailed")])
@pytest.mark.parametrize("event", ["shut down", "over its limit"])
def test_pod_that_ends_for_another_cause_is_only_named(observe, event, metadata, code):
    witness = observe(running())
    witness.pods = lambda: wanted(metadata=metadata)
    witness.scene = lambda: ended(event, 0, metadata=metadata)

    assert witness.upgrade().step == "Upgrade"
    assert witness.named(code) == ["Pod shop/till"]


@pytest.mark.parametrize(
    ("scene", "doubt"),
    [
        (ended("over its limit", 0, metadata=OWNED), None),
        (ended("evicted", 0, metadata=OWNED), "Pod shop/till got evicted under new pressure on the node"),
        (replace(ended("evicted", 0, metadata=OWNED), node=node()), None),
        (Scene(running(uid="next"), wanted(metadata=OWNED | {"uid": "next"}), node("DiskPressure")), None),
        (pulling(), None),
    ],
    ids=["own limit", "under pressure", "after the pressure", "with a successor", "pulling"],
)
def test_pod_that_its_controller_can_replace_holds_no_stage(observe, scene, doubt):
    witness = observe(running())
    witness.pods = lambda: wanted(metadata=OWNED)
    witness.upgrade()

    witness.observations = [scene.running]
    witness.scene = lambda: scene

    assert pod_health.PodHealth(witness.node, witness.record).find_doubt(0) == doubt


@pytest.mark.parametrize(
    ("policy", "has_rebooted", "other", "step"),
    [
        ("Always", True, running(1), "Upgrade"),
        ("Always", True, exited(1, 5), "RollBack"),
        ("Never", True, running(1), "RollBack"),
        ("Always", False, running(1), "RollBack"),
    ],
    ids=["its database is kept away", "nothing comes back", "only a batch has ended", "without a reboot"],
)
def test_unready_client_is_excused_only_by_a_pod_that_our_reboot_has_ended(
    observe, monkeypatch, policy, has_rebooted, other, step
):
    def with_other(pods, other):
        return pods | {"other": replace(other["uid"], uid="other", name="shop/other")}

    monkeypatch.setattr(pod_probe.PodProbe, "_terms", lambda _, own_starts: rules.Terms(30, 60, 1, has_rebooted))
    witness = observe(with_other(two_pods(running(), running()), running()))
    witness.is_edgecore = False
    others = described(metadata={"name": "other", "uid": "other"})
    witness.pods = lambda: Desired([described(policy, metadata=OWNED), client_pod(), others], [])
    (database,) = ended("shut down", 0, policy, metadata=OWNED).desired.assigned
    desired = Desired([database, client_pod(**UNREADY), others], [])
    witness.scene = lambda: Scene(with_other(two_pods(exited(0), running(1)), other), desired, node())

    assert witness.upgrade().step == step
    assert witness.named("PodsUnready") == (["Pod shop/client"] if step == "Upgrade" else [])


def with_held_pod(phase="Pending"):
    metadata = {"name": "next", "uid": "next", "annotations": {"edge.kubeedge.io/hold-upgrade": "true"}}
    return lambda: Desired([described(), described(metadata=metadata, phase=phase)], [])


def with_static_pod(witness, volume, uid=""):
    manifest = described(metadata={"uid": uid}, spec={"volumes": [{"name": "data", **volume}]})
    witness.static = lambda: [manifest]
    witness.pods = lambda: Desired([], [])


def test_held_pod_counts_only_after_a_drain(observe):
    witness = observe(running())
    witness.pods = with_held_pod()

    with rehearsing(precedes_drain=True):
        endangered.check_held(witness.node)

    with rehearsing(precedes_drain=False), pytest.raises(UnavailableError, match="holds Pod shop/next"):
        endangered.check_held(witness.node)


@pytest.mark.parametrize(("phase", "is_postponed"), [("Pending", True), ("Running", False)])
async def test_held_pod_is_found_by_the_check_of_any_work_that_may_reboot(observe, monkeypatch, phase, is_postponed):
    witness = observe(running())
    witness.pods = with_held_pod(phase)
    monkeypatch.setattr(reboots, "check_possible", lambda _: None)
    monkeypatch.setattr(reboots, "check_return", lambda _: None)
    witness.node.config = replace(witness.node.config, allow_reboot=True)
    step = Step(witness.node, run_step("Check", version="", image="", work=Reboot()), lambda _: None)

    done = await StepRunner(step, lambda: {"edgecore": witness.node}).run()

    assert (done.ok, "holds Pod shop/next" in done.reason) == (not is_postponed, is_postponed)


def test_held_pod_postpones_an_upgrade_until_it_is_released(observe):
    witness = observe(running())
    witness.pods = with_held_pod()

    with pytest.raises(DeferredError, match="holds Pod shop/next"):
        witness.upgrade()
    assert witness.node.memory.starts == [OLD]

    witness.pods = with_held_pod("Running")
    assert witness.upgrade().step == "Upgrade"


@pytest.mark.parametrize(
    ("volume", "uid", "is_refused"),
    [({"emptyDir": {}}, "", True), ({}, "", True), ({"emptyDir": {}}, "uid", False), ({"hostPath": {}}, "", False)],
)
def test_static_pod_that_would_lose_its_empty_dir_refuses_another_minor_version(observe, volume, uid, is_refused):
    witness = observe(running(is_static=True))
    with_static_pod(witness, volume, uid)
    endangered.check_static(witness.node, "v1.22.0", "v1.22.2")

    result = witness.upgrade()

    assert ("add `uid: uid`" in result.reason) == is_refused
    assert witness.node.memory.starts == ([OLD] if is_refused else [OLD, NEW])


@pytest.mark.parametrize("obstacle", ["held", "static"])
@pytest.mark.parametrize("change", ["rollback", "repair"])
def test_such_pods_stop_neither_a_rollback_nor_a_repair(observe, obstacle, change):
    witness = observe(running(is_static=obstacle == "static"))
    host = witness.node
    if change == "rollback":
        witness.upgrade()
    else:
        host.services.stop(host.service)
    if obstacle == "held":
        witness.pods = with_held_pod()
    else:
        with_static_pod(witness, {"emptyDir": {}})

    if change == "rollback":
        run_attempt(host, planning.rollback(host, "back", NEW, OLD))
    else:
        witness.upgrade()

    assert host.memory.running == (OLD if change == "rollback" else NEW)
