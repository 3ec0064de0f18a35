"""Topic `etcd`, owned by etcdmanager: which nodes etcd needs for its quorum."""

from beehive.message import Event


class QuorumEvaluated(Event, frozen=True, kw_only=True, gc=False, tag="etcd.membership-judged"):
    """Published by etcdmanager after each probe cycle, the first of which runs when the Lease is acquired.

    With no etcd endpoints configured, it is published at each Lease renewal. If it is lost, the next one replaces it.
    The controller starts no upgrade of an etcd member until it has received one in the current leader term.
    """

    critical_nodes: tuple[str, ...]
    """The Nodes whose loss would currently break the quorum. No upgrade may begin on them."""
    reason: str = ""
    """A message that explains the result."""
