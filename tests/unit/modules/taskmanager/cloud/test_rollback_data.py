"""A host is told to restore its data only if a person has asked for that."""

import pytest

from beehive.api.nodes.inventory import INVENTORY, Inventory, TargetInfo, encoded
from beehive.api.objects.nodeupgradejob import Rollback, RollbackKeepingData
from modules.taskmanager.cloud.rules.commands import start_task
from tests.support.fakes.jobs import a_job, a_node, an_entry


def sent(agent="v0.10.0", *, is_kubelet=False, **spec):
    """Return whether the host restores the data, and whether it does so even if it has gone back already."""
    inventory = Inventory(agent_version=agent, targets=(TargetInfo(name="own", kubernetes=is_kubelet),))
    node = a_node("a", annotations={INVENTORY: encoded(inventory)})
    task = start_task(a_job("a", target="own", **spec), an_entry("a", "InProgress"), 0.0, node).spec
    assert task.rollback != task.rollback_keeping_data
    return task.rollback, task.restores_data


@pytest.mark.parametrize("agent", ["v0.9.0", "v0.10.0"])
@pytest.mark.parametrize("spec", [{"rollback": Rollback()}, {"rollback_keeping_data": RollbackKeepingData()}])
def test_data_is_kept_by_default(agent, spec):
    assert sent(agent, **spec) == (False, False)


def test_data_is_restored_on_request():
    assert sent(rollback=Rollback(restore_data=True)) == (True, True)


def test_previous_agent_restores_all_files_of_a_kubelet_since_it_takes_the_flags_for_data():
    assert sent("v0.9.0", is_kubelet=True, rollback_keeping_data=RollbackKeepingData()) == (True, False)
    assert sent("v0.10.0", is_kubelet=True, rollback_keeping_data=RollbackKeepingData()) == (False, False)
