"""The `notifier` settings."""

from msgspec import Struct


class Config(Struct, frozen=True, kw_only=True, rename="camel"):
    """Messages about rollouts, jobs, reboot policies and etcd."""

    urls_file: str = ""
    """File with one Apprise URL on each line, such as `slack://TokenA/TokenB/TokenC`. Edits need no restart.
    If empty, no message is sent.
    """
    cluster_name: str = ""
    """A name with which the title of each message begins, for clusters that share a chat."""
