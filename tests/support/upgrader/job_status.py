"""Takes a host's last result to a job's status, through the agent, the wire and the cloud with all their limits."""

from types import SimpleNamespace

import msgspec

from beehive.api.objects.nodeupgradejob import UPGRADE, NodeUpgradeJob
from beehive.messages import wire
from beehive.messages.host import RunStep
from beehive.messages.tasks import TaskSpec
from modules.taskmanager.edge import state, state_machine
from modules.upgrader.attempt.kind import step_done
from modules.upgrader.attempt.record import all_records
from modules.upgrader.attempt.runner import KeadmRunner
from tests.support.fakes.jobs import START, a_job, a_node
from tests.support.taskmanager.planning import settled


def job_after(host) -> NodeUpgradeJob:
    """Return a job of the one node n1, as it would be stored after the host's last attempt."""
    *_, (key, record) = all_records(host.layout).items()
    version = record.plan.to_version
    task = {"job": "north", "uid": "uid-north", "attempt": 1, "spec": TaskSpec(version=version, image="")}
    step = RunStep(step=UPGRADE, **task)
    runner = KeadmRunner(SimpleNamespace(host=host, task=step, key=key), resume=None, is_untouched=None)
    done = step_done(step, runner._outcome_of(record.result))

    journal = state.Record(attempt=state.Attempt(step=UPGRADE, **task))
    (sent,) = state_machine.finished(journal, done, state.Moment(START, "boot", 0), state.Policy()).effects
    report = wire.from_edge(wire.to_cloud(sent.body, "n1", "id", START)).body

    nodes = {"n1": a_node("n1")}
    started = settled(a_job("n1", version=version, allow_downgrade=True), nodes=nodes)
    job = settled(started, nodes=nodes, node_reports={"n1": report})
    return msgspec.json.decode(msgspec.json.encode(job), type=NodeUpgradeJob)
