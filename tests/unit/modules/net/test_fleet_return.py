"""A node's absence counts only from when the fleet has stopped returning."""

from modules.net.fleet_return import FleetReturn


def test_advances_while_the_fleet_returns_and_then_never_again():
    fleet = FleetReturn(0.0)
    assert all(fleet.observe(50 * second, 45.0 + second) for second in range(1, 100))
    assert not fleet.observe(10_000, fleet.since + 61)
    assert fleet.since == 144.0


def test_nodes_that_come_and_go_do_not_advance_it():
    fleet = FleetReturn(0.0, connected=1000)
    assert not any(fleet.observe(count, 1.0) for count in (900, 1000, 950, 1005))
