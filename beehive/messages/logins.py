"""The registry logins of an ImagePrePullJob. They are kept only in memory, and never in a `TaskSpec`."""

from msgspec import Struct

from beehive.message import Command, Request


class RegistryLogin(Struct, frozen=True, kw_only=True, gc=False, omit_defaults=True):
    """A login for one of a job's repositories. Traces omit its secret fields because of their names."""

    repository: str
    """The full name, such as `docker.io/library/nginx`."""
    username: str = ""
    password: str = ""
    identity_token: str = ""

    def __repr__(self) -> str:
        return f"RegistryLogin(repository={self.repository!r})"


class Logins(Struct, frozen=True, kw_only=True, gc=False):
    """The logins that a job's Secrets have for its images, in the order in which they are tried."""

    items: tuple[RegistryLogin, ...] = ()
    problem: str = ""
    """Why a Secret cannot be used, and what to set. `items` is then empty."""
    is_transient: bool = False
    """Whether the problem is only that the API server did not answer."""


class ReadLogins(Request[Logins], frozen=True, kw_only=True, gc=False, tag="logins.read-logins"):
    """A request to the informer for the logins in pull Secrets. It returns only those for the given images."""

    secrets: tuple[str, ...]
    """Each as NAMESPACE/NAME."""
    images: tuple[str, ...]


class GiveLogins(Command, frozen=True, kw_only=True, gc=False, tag="logins.give-logins"):
    """Sent by the edge task manager to the upgrader for each `StartTask` of a job with pull Secrets.

    If it is lost, or the agent restarts, the pull waits until the cloud repeats its `StartTask`.
    """

    uid: str
    attempt: int
    logins: tuple[RegistryLogin, ...]
