"""Topic `etcd`, owned by etcdmanager: which nodes etcd needs for its quorum."""

from beehive.api.objects.etcd import EtcdState
from beehive.message import Event


class QuorumEvaluated(Event, frozen=True, kw_only=True, gc=False, tag="etcd.membership-judged"):
    """The verdict on etcd's quorum, published by etcdmanager at its start and after each cycle.

    With endpoints, it comes from this process's own probe. Without them, it comes from the report that another process
    has stored. If it is lost, the next one replaces it.
    """

    critical_nodes: tuple[str, ...]
    """The Nodes whose loss would currently break the quorum. No upgrade may begin on them."""
    reason: str = ""
    """A message that explains the result, or why there is none."""
    known: bool = True
    """False if there is no verdict. No upgrade may then begin on any etcd Node."""
    nodes: tuple[str, ...] | None = ()
    """The Nodes that are known to run a member, or None until that has been looked up."""
    node_selector: dict[str, str] | None = None
    """The labels that identify an etcd Node, in addition to the etcd role label."""
    voters: int | None = None
    observed_at: float | None = None
    """When the probe began, in seconds since the epoch."""
    valid_until: float | None = None
    """When the verdict expires, in seconds since the epoch."""
    versions: tuple[str, ...] = ()
    """The version of etcd on each member. It is empty for one that did not respond."""
    silent_nodes: tuple[str, ...] = ()
    """The Nodes whose member did not respond, or is missing from the member list."""
    doubtful_nodes: tuple[str, ...] = ()
    """The Nodes whose member does not count towards the quorum because of a finding."""
    spares_healthy_voter: bool = False
    """Whether any one of the healthy voters may go down, even if other Nodes are critical."""
    state: EtcdState | None = None
    """What may need a person, or None if the last one still applies."""

    def lacks_spare(self) -> bool:
        """Return whether it is known that etcd cannot do without one of its healthy voters."""
        return self.known and bool(self.critical_nodes) and not self.spares_healthy_voter
