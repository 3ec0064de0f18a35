"""Remembers the image mirror that the hub has announced, and makes image sources of it.

The announcement is stored, because a restarted agent resumes a download before it has connected to the hub.
"""

import time
from pathlib import Path

import msgspec

from beehive.files import Files
from beehive.messages.uplink import HubMirror
from modules.clients.images import RegistrySource
from modules.clients.oci.reference import Repository
from modules.clients.oci.registry import Tls
from modules.upgrader.config import Config
from modules.upgrader.host.files import read_json
from modules.upgrader.host.layout import Layout


def remember(config: Config, mirror: HubMirror | None) -> None:
    """Store the announcement, or forget it if the hub has no mirror. Blocks. Raises OSError."""
    if mirror == read_json(_path(config), HubMirror):
        return
    files = Files()
    path = _path(config)
    if mirror is None:
        files.discard(path)
    else:
        files.directory(path.parent)
        files.replace(path, msgspec.json.encode(mirror) + b"\n")


def sources(config: Config, repository: Repository) -> list[RegistrySource]:
    """Return a source for each address of the hub's mirror, if there is one and this host uses it. Blocks."""
    mirror = read_json(_path(config), HubMirror) if config.images.hub else None
    if mirror is None:
        return []
    tls = Tls(
        ca_files=tuple(map(Path, mirror.ca_files)),
        system_cas=False,
        certificate=Path(mirror.certificate),
        check_dates=time.time() >= mirror.valid_from,  # An earlier clock is wrong, as for the websocket.
    )
    return [
        RegistrySource(host=address, namespace=repository.host, tls=tls, is_hub=True) for address in mirror.addresses
    ]


def _path(config: Config) -> Path:
    return Layout(config).state / "hub-mirror.json"
