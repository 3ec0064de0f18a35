"""Decides what a hub may have the controller do with its Kubernetes credentials. A hub has none of its own."""

from msgspec import Struct

from beehive.message import Message
from beehive.messages.kubernetes import GetSecret, PatchObject, PutSecret, RecordEvent


class Access(Struct, frozen=True):
    """The objects that the controller's own `cloudhub` settings name."""

    writable_secrets: tuple[str, ...] = ()
    read_only_secrets: tuple[str, ...] = ()
    agent_account: str = ""
    """The `namespace/name` of the ConfigMap that holds the CA's digest, or empty."""

    @property
    def secrets(self) -> tuple[str, ...]:
        """The names of all Secrets that a hub may read."""
        return (*self.writable_secrets, *self.read_only_secrets)

    def allows(self, message: Message) -> bool:
        """Return whether a hub may send this message."""
        match message:
            case GetSecret(name=name):
                return name in self.secrets
            case PutSecret(name=name):
                return name in self.writable_secrets
            case PatchObject(path=path, patch=patch):
                namespace, _, name = self.agent_account.partition("/")
                is_own = bool(name) and path == f"/api/v1/namespaces/{namespace}/configmaps/{name}"
                return is_own and list(patch) == ["data"]
            case RecordEvent(kind=kind):
                return kind == "Node"
        return True
