"""A host that fails a required probe waits during an outage, and fails if its change does not repair it."""

import msgspec
import pytest
from msgspec.structs import replace

from beehive.api.nodes.inventory import INVENTORY, Health
from beehive.api.nodes.last_change import LAST_CHANGE, LastChange
from beehive.api.objects.remarks.codes import RemarkCode
from beehive.environment import rfc3339
from beehive.messages.fleet import Session
from tests.support.fakes.jobs import NEW, START, a_job, a_node, fleet, nodes, phases, success
from tests.support.samples.health import WELL, inventory
from tests.support.taskmanager.planning import planned, settled

FAILING = Health(state="Unhealthy", reason="fails probe ready: HTTP 500", failed_at=int(START) - 60, host="Up")
ANSWERED = replace(WELL, asked_at=START)


def world(*healths, changed_at=None):
    """Return the planner's input for the hosts a, b and c."""
    reported = {name: inventory(health) for name, health in zip("abc", healths, strict=False)}
    last = {}
    if changed_at:
        change = LastChange(job="earlier", uid="u", ended=rfc3339(changed_at), target="broker")
        last = {LAST_CHANGE: msgspec.json.encode(change).decode()}
    sessions = {name: Session(node=name, epoch=1, since=0.0, inventory=text) for name, text in reported.items()}
    return {
        "nodes": {name: a_node(name, annotations={INVENTORY: text, **last}) for name, text in reported.items()},
        "online": fleet(*reported, sessions=sessions),
    }


def test_host_waits_while_the_unchanged_hosts_fail_too_and_starts_afterwards():
    job = settled(a_job("a", target="broker"), **world(FAILING, FAILING, WELL))

    assert phases(job.status) == {"a": "Pending"}
    assert "a: fails a probe, as the unchanged hosts do" in job.status.waiting
    assert phases(settled(job, **world(WELL, WELL, WELL)).status) == {"a": "InProgress"}


def test_hosts_that_have_not_run_their_probes_are_asked_first():
    idle = world(FAILING, WELL, WELL)
    job = settled(a_job("a", target="broker"), **idle)

    assert phases(job.status) == {"a": "Pending"}
    assert [name for name, _ in planned(job, **idle).health_requests] == ["b", "c"]
    assert phases(settled(job, **world(FAILING, ANSWERED, ANSWERED)).status) == {"a": "InProgress"}


@pytest.mark.parametrize(
    ("seen", "spec"),
    [
        (world(FAILING), {}),
        (world(FAILING, FAILING, FAILING, changed_at=START - 600), {}),
        (world(FAILING, FAILING, FAILING), {"allow_not_ready": True}),
        (world(replace(FAILING, state="Degraded"), FAILING, FAILING), {}),
    ],
    ids=["alone", "broken by the last release", "allowed", "never passed"],
)
def test_repair_is_not_postponed(seen, spec):
    assert phases(settled(a_job("a", target="broker", **spec), **seen).status) == {"a": "InProgress"}


def test_success_with_a_probe_that_still_fails_is_a_failure_without_a_rollback():
    job = settled(a_job("a", "b"), nodes=nodes("a", "b"))
    report = replace(success(), remarks=(RemarkCode.STILL_FAILING.of(["ready"]),))

    job = settled(job, nodes=nodes("a", "b"), node_reports={"a": report})

    entry = job.status.node_status[0]
    assert (entry.phase, entry.reason_code, entry.current_version) == ("Failure", "NodeUnhealthy", NEW)
    assert "has not repaired these probes: ready" in entry.reason
    assert job.status.phase == "Failure"
