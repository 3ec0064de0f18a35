"""The `digests` settings: the registries in which the cloud may look up digests."""

import re
from collections.abc import Iterator

from msgspec import Struct

from beehive.api.limits import REGISTRY_HOST
from beehive.config import Duration
from beehive.config import checked as validated
from modules.digests.manifest import address

_HOST = re.compile(REGISTRY_HOST)


class Config(Struct, frozen=True, kw_only=True, rename="camel"):
    """The registry allowlist. It stops the author of a job from directing this process's requests to arbitrary
    hosts.
    """

    hosts: tuple[str, ...] = ()
    """Registries that may be queried over HTTPS, such as `registry.example.org` or `10.0.0.5:5000`. Names must match
    exactly.
    """
    ca_file: str = ""
    """PEM file with the CAs to trust instead of the system's. It is read for each lookup."""
    timeout: Duration = Duration(20)
    """Timeout for one complete lookup."""

    def allows(self, host: str) -> bool:
        """Return whether a registry is on the allowlist."""
        return address(host) in {address(one) for one in self.hosts}

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the field name and error message for each invalid setting."""
        for host in self.hosts:
            if not _HOST.fullmatch(host):
                yield (
                    "hosts",
                    f"{host[:60]!r} is not a host; write registry.example.org or 10.0.0.5:5000, without a scheme",
                )
        if self.timeout <= 0:
            yield "timeout", "must be more than 0s"


def checked(config: Config) -> Config:
    """Return the validated settings. Raises ConfigError listing every problem."""
    return validated(config, "digests")
