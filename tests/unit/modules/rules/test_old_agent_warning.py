"""A job that restarts EdgeCore warns of the agents that do not protect the Pods' volumes."""

import pytest

from beehive.api.nodes.inventory import INVENTORY, Inventory, TargetInfo, encoded
from beehive.api.objects.kind_specs import ConfigUpdate, Reboot, TaskJobSpec
from beehive.api.objects.nodeupgradejob import Rollback
from modules.rules.node_warnings import host_warnings
from tests.support.fakes.jobs import a_job, a_node

TARGETS = (
    TargetInfo(name="edgecore", shown_by_node=True),
    TargetInfo(name="beehive", agent=True),
    TargetInfo(name="broker"),
)
RESTARTS = (
    a_job("a").spec,
    a_job("a", rollback=Rollback()).spec,
    TaskJobSpec(node_names=("a",), work=ConfigUpdate(update_fields={"modules.edgeHub.heartbeat": "20"})),
)
OTHERS = (
    a_job("a", target="beehive").spec,
    a_job("a", target="broker").spec,
)


def warnings_of(spec, agent):
    inventory = Inventory(agent_version=agent, targets=TARGETS, default_target="edgecore")
    return list(host_warnings(spec, {"a": a_node("a", annotations={INVENTORY: encoded(inventory)})}))


@pytest.mark.parametrize("spec", RESTARTS)
def test_restart_by_an_old_agent_gets_a_warning(spec):
    (warning,) = warnings_of(spec, "v0.7.0")

    assert "can empty the Pods' volumes" in warning


@pytest.mark.parametrize("spec", RESTARTS)
@pytest.mark.parametrize("agent", ["v0.8.0", "v0.10.0"])
def test_restart_by_a_current_agent_gets_none(spec, agent):
    assert warnings_of(spec, agent) == []


@pytest.mark.parametrize("spec", OTHERS)
def test_other_work_of_an_old_agent_gets_none(spec):
    assert warnings_of(spec, "v0.7.0") == []


def test_reboot_gets_a_warning_until_the_agent_guards_the_start_at_boot():
    spec = TaskJobSpec(node_names=("a",), work=Reboot())

    (warning,) = warnings_of(spec, "v0.8.0")

    assert "a reboot can empty the Pods' volumes" in warning
    assert warnings_of(spec, "v0.9.0") == []
