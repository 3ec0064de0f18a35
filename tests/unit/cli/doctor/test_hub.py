"""The doctor warns if the loss of one control plane would cut off every agent, and of hosts that do not renew."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from beehive.api.nodes.inventory import AGENT_CONNECTED, INVENTORY, Inventory, encoded
from beehive.api.nodes.node import NodeCondition
from beehive.environment import rfc3339
from beehive_cli.doctor.checks import hub
from beehive_cli.doctor.findings import Check
from modules.cloudhub.config import Config
from tests.support.fakes.jobs import a_node

DAY, NOW = 86400, 1_800_000_000


async def findings_for(advertise, servers):
    nodes = [
        {"metadata": {"name": f"cp-{n}"}, "status": {"addresses": [{"type": "InternalIP", "address": f"192.0.2.{n}"}]}}
        for n in range(1, servers + 1)
    ]

    async def items(*_):
        return iter(nodes)

    cluster = SimpleNamespace(items=items, helm=str, settings={"cloudhub": SimpleNamespace(advertise=advertise)})
    return await hub._depends_on_one_server(cluster, Check("hub"))


async def test_address_of_one_of_three_servers_gets_a_warning_with_all_addresses():
    (finding,) = await findings_for(("192.0.2.2",), 3)

    assert "cp-2" in finding.message
    assert finding.fix == "'hub.advertise={192.0.2.2,192.0.2.1,192.0.2.3}'"


@pytest.mark.parametrize(
    ("advertise", "servers"), [(("192.0.2.1",), 1), (("hub.example",), 3), (("192.0.2.1", "192.0.2.2"), 3)]
)
async def test_other_addresses_get_none(advertise, servers):
    assert await findings_for(advertise, servers) == []


@pytest.mark.parametrize(
    ("agent", "connected", "age", "lifetime", "knows_beginning", "expected"),
    [
        ("v0.9.0", "True", 100, 1825, True, ""),
        ("v0.9.0", "True", 103, 1825, True, "did not renew"),
        ("v0.9.0", "False", 430, 1825, True, ""),
        ("v0.9.0", "False", 1700, 1825, True, "did not renew"),
        ("v0.8.0", "True", 1600, 1825, True, ""),
        ("v0.8.0", "True", 320, 365, True, ""),
        ("v0.8.0", "True", 320, 365, False, ""),
        ("v0.8.0", "True", 330, 365, False, "did not renew"),
        ("v0.9.0", "True", 10, 1825, False, ""),
        ("v0.9.0", "False", 366, 365, True, "have expired"),
    ],
)
def test_host_is_overdue_by_its_own_certificate_and_agent(agent, connected, age, lifetime, knows_beginning, expected):
    begins = NOW - age * DAY
    inventory = Inventory(
        agent_version=agent,
        certificate_begins=begins if knows_beginning else 0,
        certificate_ends=rfc3339(begins + lifetime * DAY),
    )
    node = a_node("a")
    node = replace(
        node,
        metadata=replace(node.metadata, annotations={INVENTORY: encoded(inventory)}),
        status=replace(node.status, conditions=(NodeCondition(type=AGENT_CONNECTED, status=connected),)),
    )
    cluster = SimpleNamespace(now=NOW, settings={"cloudhub": Config()})

    findings = list(hub._of_nodes(cluster, Check("certificates"), iter([node])))

    assert [expected in finding.message for finding in findings] == ([True] if expected else [])
