"""Works out where this host reaches the hub's image mirror, which is on the port that issued its certificate."""

import re
from pathlib import Path
from urllib.parse import urlsplit

from beehive.messages.uplink import HubMirror
from modules.edgehub import identity
from modules.edgehub.config import Config

_DEFAULT_PORT = ":10002"
_PORT = re.compile(r":\d+$")


def describe(config: Config, server: str) -> HubMirror:
    """Return the mirror of the hub whose websocket port is at `server`."""
    directory = Path(config.identity).absolute()
    about = identity.read_or_none(directory)
    return HubMirror(
        addresses=addresses(config.cloud or about.cloud, server, config.servers),
        ca_files=(str(directory / identity.CA), *filter(None, [config.ca_file])),
        certificate=str(directory / identity.PAIR),
        valid_from=about.begins,
    )


def addresses(cloud: str, server: str, servers: tuple[str, ...]) -> tuple[str, ...]:
    """Return the addresses to try: that of the URL `cloud`, and then the same port on the connected server.

    Only the leader responds, so `cloud` is left out if it names another one of `servers`.
    """
    if not cloud:
        return (_host(server) + _DEFAULT_PORT,)
    cloud_address = urlsplit(cloud).netloc
    cloud_host = _host(cloud_address)
    port_suffix = cloud_address.removeprefix(cloud_host)
    leader = _host(server) + port_suffix
    if cloud_host in map(_host, servers):
        return (leader,)
    return (cloud_address, leader)


def _host(address: str) -> str:
    return _PORT.sub("", address)
