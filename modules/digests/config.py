"""The `digests` settings: the registries in which the cloud may look up digests."""

import re
from collections.abc import Iterator

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.values.limits import REGISTRY_HOST
from beehive.config import Duration, Source, text_of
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
    auth_file: str = ""
    """Logins in the format of Docker's `config.json`, for jobs whose token is empty. It is read for each lookup."""
    layout: str = ""
    """A directory in the OCI image layout. If it has a job's image, no registry is asked. If empty, it is
    `cloudhub.mirror.layout`.
    """
    timeout: Duration = Duration(20)
    """Timeout for one manifest, or for one page of tags."""

    def allows(self, host: str) -> bool:
        """Return whether a registry is on the allowlist."""
        return address(host) in {address(allowed) for allowed in self.hosts}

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


def with_mirror_layout(source: Source) -> Source:
    """Return the source in which `digests.layout` defaults to `cloudhub.mirror.layout`."""
    shared = text_of(source, "cloudhub.mirror.layout")
    if not shared or text_of(source, "digests.layout"):
        return source
    return replace(source, flags={**source.flags, "digests.layout": shared})


def checked(config: Config) -> Config:
    """Return the validated settings. Raises ConfigError listing every problem."""
    return validated(config, "digests")
