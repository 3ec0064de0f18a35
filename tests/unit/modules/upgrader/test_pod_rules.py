"""Which Pods must survive a change, and which ends are the application's or the operator's own."""

import pytest
from msgspec.structs import replace

from modules.upgrader.pods import admission, rules
from modules.upgrader.pods.model import Baseline, Desired, Scene
from modules.upgrader.pods.rules import State
from tests.support.contracts.kubelet_pods import CODES, PodSignsContract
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

ALWAYS = {"restartPolicy": "Always"}
ON_42 = {
    "restartPolicy": "Never",
    "restartPolicyRules": [{"action": "Restart", "exitCodes": {"operator": "In", "values": [42]}}],
}
BEFORE = {
    "steady": (running(), wanted(), True),
    "without the cloud": (running(), Desired(), True),
    "crashed long ago": (running(5), wanted(), True),
    "after a boot": (running(5, age=20, follows_exit=False), wanted(), True),
    "between two crashes": (running(5, age=20), wanted(), False),
    "just created": (running(age=2), wanted(), False),
    "down": (exited(1), wanted(), False),
    "not ready": (running(), unready(0), False),
    "still in an init container": (running(), wanted(container={"name": "main"}), False),
}
AFTER = {
    "undisturbed": (running(), wanted(), None),
    "forgotten": ({}, wanted(), State.STOPPED),
    "gone for an unknown reason": ({}, Desired(), State.STOPPED),
    "deleted": ({}, Desired([], []), None),
    "replaced under its name": (running(uid="next"), wanted(metadata={"uid": "next"}), None),
    "being drained": (exited(0), wanted(metadata={"deletionTimestamp": "now"}), None),
    "evicted": ({}, wanted(phase="Failed", reason="Evicted"), State.LOST),
    "refused by the kubelet": (exited(0), wanted("Never", phase="Failed", reason="OutOfpods"), State.REFUSED),
    "killed politely": (exited(0), wanted(phase="Succeeded"), State.REFUSED),
    "finished": ({}, wanted("Never", phase="Succeeded"), State.ENDED),
    "finished offline": (exited(0), wanted("OnFailure"), State.ENDED),
    "failed, to be repeated": (exited(1), wanted("OnFailure"), State.STOPPED),
    "to be restarted by its own policy": (exited(1), wanted("Never", container=ALWAYS), State.STOPPED),
    "to be restarted by its own rule": (exited(42), wanted("Never", container=ON_42), State.STOPPED),
    "finished despite that rule": (exited(0), wanted("Never", container=ON_42), State.ENDED),
    "finished by its own policy": (exited(0), wanted(container={"restartPolicy": "Never"}), State.ENDED),
    "killed despite its own policy": (exited(0), wanted("Never", container=ALWAYS, phase="Succeeded"), State.REFUSED),
    "just restarted": (running(1, age=5), wanted(), State.STARTING),
    "restarted, not ready": (running(1), unready(1), State.STARTING),
    "restarted, with a stale status": (running(1), unready(0), State.RETURNED),
    "crashing": (running(2, age=40), wanted(), State.CRASHING),
    "backing off": (exited(1, 3), wanted(), State.CRASHING),
    "calm again": (running(2, age=70), wanted(), State.RETURNED),
    "exited with 0, and not restarted": (exited(0), wanted(), State.STOPPED),
    "a worker between two turns": (exited(0, 3), wanted(), State.RETURNED),
    "a worker in its next turn": (running(3, age=2, last_exit_code=0), wanted(), State.RETURNED),
    "killed for its probe": (
        running(3, age=2, last_exit_code=0),
        wanted(container={"livenessProbe": {}}),
        State.CRASHING,
    ),
    "losing its sandbox": (exited(0, 3, has_sandbox=False), wanted(), State.STOPPED),
}
TERMS = rules.Terms(settle=30, calm=60)


def states(before, now, desired):
    return states_in(Scene(now, desired), before)


def states_in(scene, before=None, baseline=None, terms=TERMS):
    _, disturbances = rules.follow(before or running(), scene, baseline or Baseline(node(), assigned=("uid",)), terms)
    return [disturbance.state for disturbance in disturbances]


@pytest.mark.parametrize(("pods", "desired", "is_steady"), BEFORE.values(), ids=BEFORE)
def test_only_a_steady_pod_must_survive(pods, desired, is_steady):
    assert bool(rules.find_steady(pods, desired)) is is_steady


@pytest.mark.parametrize(("now", "desired", "state"), AFTER.values(), ids=AFTER)
def test_pod_is_excused_only_by_the_desired_state(now, desired, state):
    assert states(running(), now, desired) == ([state] if state else [])


def test_static_pod_is_matched_by_name_and_ends_with_its_manifest():
    desired = Desired([], [described(metadata={"uid": ""})])
    before = rules.find_steady(running(is_static=True), desired)

    assert states(before, running(1, uid="next", is_static=True), desired) == [State.RETURNED]
    assert states(before, {}, desired) == [State.STOPPED]
    assert states(before, {}, Desired([], None)) == [State.STOPPED]
    assert states(before, {}, Desired([], [])) == []


class TestMocks(PodSignsContract):
    @pytest.fixture
    def observe(self):
        def scene_after(event, code):
            scene = {"pulling": pulling, "initialising": initialising}.get(event, lambda: ended(event, code))()
            return scene, scene.running.get("uid", exited(code, has_sandbox=False)["uid"])

        return scene_after


def test_container_that_an_earlier_change_has_restarted_stays_watched():
    restarted = running(1, age=40)

    assert not rules.find_steady(restarted, wanted())
    assert rules.find_steady(restarted, wanted(), {"id-1"})


def test_restart_by_the_rollback_is_no_crash():
    scene = Scene(running(2, age=40, last_exit_code=143), wanted())

    assert states_in(scene, terms=TERMS._replace(own_starts=2)) == [State.RETURNED]


BACKING_OFF = {"containerStatuses": [{"state": {"waiting": {"reason": "ImagePullBackOff"}}}]}


@pytest.mark.parametrize(
    ("scene", "state"),
    [
        (pulling(is_downloading=False), State.PULLING),
        (pulling(is_downloading=False, **BACKING_OFF), State.STOPPED),
        (pulling(**BACKING_OFF), State.PULLING),
        (replace(pulling(), missing_images=frozenset()), State.STOPPED),
        (replace(pulling(), running=exited(0, has_sandbox=False)), State.STOPPED),
    ],
    ids=["another runtime", "failed", "tried again", "another Pod's image", "without a sandbox"],
)
def test_pod_is_pulling_only_while_the_pull_goes_on(scene, state):
    assert states_in(scene) == [state]


@pytest.mark.parametrize(
    ("signs", "state"),
    [({}, State.REFUSED), ({"refusals": "", "node": node(pods=1)}, State.REFUSED), ({"refusals": ""}, State.ENDED)],
    ids=["logged", "no room", "finished"],
)
@pytest.mark.parametrize("is_deleted", [False, True])
def test_refusal_without_a_reason_shows_in_the_log_or_in_the_node(signs, state, is_deleted):
    before = rules.find_steady(running(), wanted(metadata=OWNED))
    scene = replace(ended("refused", 0, "Never", metadata=OWNED), **signs)
    scene = replace(scene, desired=Desired([], [])) if is_deleted else scene

    assert states_in(scene, before, Baseline(node(), {"pods": 2})) == [state]


@pytest.mark.parametrize("code", CODES)
@pytest.mark.parametrize(
    ("before", "now", "state"),
    [
        (node(), node(), State.EVICTED),
        (node("MemoryPressure"), node("MemoryPressure", "DiskPressure"), State.EVICTED),
        (node("DiskPressure"), node("DiskPressure"), State.LOST),
        (None, node("DiskPressure"), State.LOST),
    ],
    ids=["not reported yet", "a second one", "there before", "unknown before"],
)
def test_eviction_counts_only_under_new_pressure(before, now, state, code):
    assert states_in(replace(ended("evicted", code), node=now), baseline=Baseline(before)) == [state]


@pytest.mark.parametrize("code", CODES)
@pytest.mark.parametrize("event", ["over its limit", "shut down"])
def test_new_pressure_does_not_explain_every_end(event, code):
    assert states_in(replace(ended(event, code), node=node("DiskPressure"))) == [State.LOST]


@pytest.mark.parametrize(("has_rebooted", "state"), [(True, State.LOST), (False, State.REFUSED)])
def test_missing_device_is_excused_only_after_a_reboot(has_rebooted, state):
    container = {"resources": {"limits": {"example.com/camera": 1}}}
    before = rules.find_steady(running(), wanted(container=container))
    scene = ended("refused", 0, container=container)

    assert states_in(scene, before, terms=TERMS._replace(has_rebooted=has_rebooted)) == [state]


@pytest.mark.parametrize(
    ("has_rebooted", "successor", "expected"),
    [
        (True, {}, [State.ENDED, State.STOPPED]),
        (True, running(uid="next"), [State.ENDED, State.RETURNED]),
        (False, {}, [State.ENDED]),
    ],
)
def test_successor_takes_the_place_of_a_pod_that_the_reboot_has_ended(has_rebooted, successor, expected):
    before = rules.find_steady(running(), wanted(metadata=OWNED))
    scene = Scene(successor, wanted(metadata=OWNED | {"uid": "next"}), node())

    assert states_in(scene, before, terms=TERMS._replace(has_rebooted=has_rebooted)) == expected


def test_pod_that_any_start_would_end_is_only_named():
    baseline = admission.baseline_of(running(), wanted(spec={"nodeSelector": {"has": "till"}}), node())

    assert states_in(ended("refused", 143), baseline=baseline) == [State.LOST]


@pytest.mark.parametrize(("before", "state"), [(node(), State.EVICTED), (node("DiskPressure"), State.LOST)])
def test_refusal_under_pressure_counts_as_an_eviction(before, state):
    line = '"Pod admission denied" podUID="uid" pod="shop/till" reason="Evicted"'
    scene = replace(ended("refused", 0), refusals=line, node=node("DiskPressure"))

    assert states_in(scene, baseline=Baseline(before)) == [state]


@pytest.mark.parametrize(
    ("successors", "state"),
    [
        ({"next": "OutOfpods"}, State.REFUSED),
        ({"next": "Evicted"}, State.ENDED),
        ({"next": ""}, State.ENDED),
        ({"older": "OutOfpods"}, State.ENDED),
        ({"first": "OutOfcpu", "next": ""}, State.ENDED),
    ],
)
def test_refused_successor_is_a_refusal_without_any_log(successors, state):
    before = rules.find_steady(running(), wanted(metadata=OWNED))
    pods = [
        described(metadata={**OWNED, "uid": uid}, phase="Failed" if reason else "Running", reason=reason)
        for uid, reason in successors.items()
    ]
    scene = Scene(running(uid="next") if successors.get("next") == "" else {}, Desired(pods, []), node())

    assert states_in(scene, before, Baseline(node(), assigned=("uid", "older"))) == [state]
