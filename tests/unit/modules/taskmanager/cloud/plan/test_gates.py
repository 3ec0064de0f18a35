"""A gate that is added to `GATES` can delay or end a node without any other change to the planner."""

from beehive.api.objects.waits import WaitCode
from modules.taskmanager.cloud.plan import gates
from modules.taskmanager.cloud.rules.model import ALLOW, End, Wait
from tests.support.fakes.jobs import START, a_job, nodes, phases
from tests.support.taskmanager.planning import planned, settled


def add_gate(monkeypatch, gate):
    monkeypatch.setattr(gates, "GATES", (*gates.GATES, gate))


def test_wait_shows_its_reason_and_schedules_a_reconcile(monkeypatch):
    opens = START + 600
    add_gate(
        monkeypatch,
        lambda job, entry, context: (
            ALLOW if context.now >= opens else Wait(WaitCode.PREPARING, "outside the window", opens)
        ),
    )
    job = settled(a_job("a"), nodes=nodes("a"))
    assert (phases(job.status), job.status.waiting) == ({"a": "Pending"}, "a: outside the window")
    assert planned(job, nodes=nodes("a")).requeue_at == opens
    assert phases(settled(job, nodes=nodes("a"), at=600).status) == {"a": "InProgress"}


def test_waiting_node_leaves_its_slot_to_the_next(monkeypatch):
    add_gate(
        monkeypatch,
        lambda job, entry, context: (
            Wait(WaitCode.PREPARING, "no", entry_code="Custom") if entry.node_name == "a" else ALLOW
        ),
    )
    job = settled(a_job("a", "b"), nodes=nodes("a", "b"))
    assert phases(job.status) == {"a": "Pending/Custom", "b": "InProgress"}


def test_failure_counts_against_the_budget_before_the_next_node(monkeypatch):
    add_gate(
        monkeypatch, lambda job, entry, context: End("Failure", "Custom", "no") if entry.node_name == "a" else ALLOW
    )
    job = settled(a_job("a", "b", failure_tolerate="0"), nodes=nodes("a", "b"))
    assert phases(job.status) == {"a": "Failure/Custom", "b": "Skipped/BudgetExceeded"}


def test_first_gate_that_objects_decides(monkeypatch):
    add_gate(monkeypatch, lambda job, entry, context: Wait(WaitCode.PREPARING, "first"))
    add_gate(monkeypatch, lambda job, entry, context: End("Failure", "Custom", "second"))
    assert settled(a_job("a"), nodes=nodes("a")).status.waiting == "a: first"
