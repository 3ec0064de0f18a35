"""The doctor warns if the loss of one control plane would cut off every agent."""

from types import SimpleNamespace

import pytest

from beehive_cli.console.doctor import hub
from beehive_cli.console.doctor.findings import Check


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
