"""A node's absence counts only from when the fleet has stopped returning."""

from modules.clients.net.fleet_return import FleetReturn


def test_advances_while_the_fleet_returns_and_then_never_again():
    fleet = FleetReturn(0.0)
    assert all(fleet.observe(50 * second, 45.0 + second) for second in range(1, 100))
    assert not fleet.observe(10_000, fleet.since + 61)
    assert fleet.since == 144.0


def test_nodes_that_come_and_go_do_not_advance_it():
    fleet = FleetReturn(0.0, connected=1000)
    assert not any(fleet.observe(count, 1.0) for count in (900, 1000, 950, 1000))


def test_slow_return_of_a_large_fleet_advances_it():
    fleet = FleetReturn(0.0, connected=90_000)
    for second in range(1, 1001):
        fleet.observe(90_000 + 5 * second, float(second))
    assert fleet.since == 1000.0


def test_loss_of_many_sessions_begins_another_return():
    """A hub that hands its nodes over, a retired CA and a restart of the load balancer all look like this."""
    fleet = FleetReturn(0.0)
    assert not fleet.observe(100_000, 3600.0)
    assert not fleet.observe(99_500, 3601.0)
    assert fleet.observe(90_000, 3602.0)
    assert all(fleet.observe(90_000 + second, 3602.0 + second) for second in range(1, 600))
