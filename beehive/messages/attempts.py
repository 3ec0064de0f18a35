"""Topic `attempts`, owned by the edge task manager: the node's current upgrade attempt, for local queries."""

from msgspec import Struct

from beehive.message import Request


class CurrentAttempt(Struct, frozen=True, gc=False, omit_defaults=True):
    """The attempt that the node is running."""

    job: str
    uid: str
    attempt: int
    version: str
    step: str
    begun: bool = True
    """False while the attempt waits before `Upgrade` for the cloud to renew its lease."""
    from_version: str = ""
    reason: str = ""
    """A message about the attempt's state. It is usually empty."""
    owner_left: float = 0.0
    """Seconds left for the host administrator to confirm, while the attempt waits for a confirmation."""
    target: str = ""
    """The target that the job names, if any."""
    work: str = ""
    """What a task that is not an upgrade does, such as `reboot the host`."""


class Attempts(Struct, frozen=True, gc=False, omit_defaults=True):
    """A summary of the attempts in the node's journal."""

    in_hand: CurrentAttempt | None = None
    unacknowledged: int = 0
    """The number of reports on finished or refused attempts that the cloud has not acknowledged."""
    fault: str = ""
    """Why the journal could not be read, if it could not."""


class ListAttempts(Request[Attempts], frozen=True, kw_only=True, gc=False, tag="attempts.list-attempts"):
    """A request from control for the node's attempts, for `beehive edge status`."""
