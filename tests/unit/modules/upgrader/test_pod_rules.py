"""Which Pods must survive a change, and which ends are the application's or the operator's own."""

import pytest

from modules.upgrader.pods import rules
from modules.upgrader.pods.model import Desired
from modules.upgrader.pods.rules import State
from tests.support.upgrader.pods import described, exited, running, unready, wanted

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
    "evicted": ({}, wanted(phase="Failed", reason="Evicted"), None),
    "refused by the kubelet": (exited(0), wanted("Never", phase="Failed", reason="OutOfpods"), State.STOPPED),
    "killed politely": (exited(0), wanted(phase="Succeeded"), State.STOPPED),
    "finished": ({}, wanted("Never", phase="Succeeded"), None),
    "finished offline": (exited(0), wanted("OnFailure"), None),
    "failed, to be repeated": (exited(1), wanted("OnFailure"), State.STOPPED),
    "just restarted": (running(1, age=5), wanted(), State.STARTING),
    "restarted, not ready": (running(1), unready(1), State.STARTING),
    "restarted, with a stale status": (running(1), unready(0), State.RETURNED),
    "crashing": (running(2, age=40), wanted(), State.CRASHING),
    "backing off": (exited(1, 3), wanted(), State.CRASHING),
    "calm again": (running(2, age=70), wanted(), State.RETURNED),
}


def states(before, now, desired):
    return [disturbance.state for disturbance in rules.compare(before, now, desired, settle=30, calm=60)]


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
