"""The agent finds the hub's mirror from the settings that it already has."""

import pytest

from modules.edgehub.mirror import addresses


@pytest.mark.parametrize(
    ("cloud", "servers", "expected"),
    [
        ("https://hub:30002", ("hub:30000",), ("hub:30002",)),
        ("https://hub:30002/", ("leader:30000", "hub:30000"), ("leader:30002",)),
        ("https://front", ("leader:10000",), ("front", "leader")),
        ("https://[fd00::1]:10002", ("[fd00::2]:10000", "[fd00::1]:10000"), ("[fd00::2]:10002",)),
        ("", ("leader:10000",), ("leader:10002",)),
    ],
)
def test_mirror_is_on_the_https_port_of_the_leader(cloud, servers, expected):
    assert addresses(cloud, servers[0], servers) == expected
