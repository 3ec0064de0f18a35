"""The metric behind the alert for a failed rollback describes the fleet as it is, and not its old jobs."""

import pytest
from msgspec.structs import replace

from beehive.api.nodes.inventory import INVENTORY
from beehive.environment import rfc3339
from modules.informer.failed_nodes import count_failed_nodes
from tests.support.fakes.jobs import NEW, OLD, START, a_job, a_node, an_entry, with_status
from tests.support.samples.health import CRASHED, WELL, inventory

LATER = "v1.24.0"


def count(results, health, version):
    """Count the failed nodes after jobs whose entries for one node have these codes, or None for a success."""
    jobs = []
    for number, code in enumerate(results):
        phase = "Failure" if code else "Successful"
        entry = an_entry(phase=phase, reason_code=code or "", since=rfc3339(START + number), historic_version=OLD)
        status = replace(a_job().status, node_status=(entry,), failed=int(code is not None))
        jobs.append(with_status(a_job("a", name=f"job-{number}"), status))
    nodes = {"a": a_node("a", annotations={INVENTORY: inventory(health, version)})} if version else {}
    return {labels[0]: value for labels, value in count_failed_nodes(reversed(jobs), nodes).items() if value}


@pytest.mark.parametrize(
    ("results", "health", "version", "expected"),
    [
        (["RollbackFailed"], CRASHED, NEW, {"RollbackFailed": 1}),
        (["RollbackFailed", "CheckFailed"], CRASHED, NEW, {"RollbackFailed": 1}),
        (["RollbackFailed"], None, NEW, {"RollbackFailed": 1}),
        (["RollbackFailed", None], None, NEW, {}),
        (["RollbackFailed"], None, LATER, {}),
        (["RollbackFailed"], WELL, OLD, {}),
        (["RollbackFailed"], CRASHED, None, {}),
        (["RolledBack", "RolledBack"], WELL, OLD, {"RolledBack": 1}),
        ([None, "RolledBack"], WELL, OLD, {"RolledBack": 1}),
        (["RolledBack"], WELL, NEW, {}),
        (["RolledBack"], WELL, LATER, {}),
    ],
)
def test_failed_node_counts_until_it_is_repaired_or_gone(results, health, version, expected):
    assert count(results, health, version) == expected
