"""Builds the inventory that the agent reports, from the upgrader's description of the host and the node's identity."""

import contextlib
import hashlib
import re
import ssl
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path

from beehive.api.nodes.inventory import Inventory
from beehive.api.values.version import normalised
from beehive.environment import rfc3339
from beehive.files import read_text
from beehive.messages.host import HostDescribed
from beehive.messages.tasks import FEATURES
from modules.edgehub import identity
from modules.edgehub.config import Config

_MAX_REPORTED_CAS = 16
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----")


def inventory_of(host: HostDescribed, config: Config) -> Inventory:
    """Return the inventory. The identity is read from disk, since a renewal replaces it."""
    directory = Path(config.identity)
    ends = identity.read_or_none(directory).ends
    ca_files = [directory / identity.CA]
    if config.ca_file:
        ca_files.append(Path(config.ca_file))
    distinct_digests = dict.fromkeys(digest for path in ca_files for digest in _digests(path))
    return Inventory(
        agent_version=_agent_version(),
        architecture=host.architecture,
        os=host.os,
        capabilities=FEATURES,
        targets=host.targets,
        default_target=host.default_target,
        kernel=host.kernel,
        reboot_pending=host.reboot_pending,
        reboot_unknown=host.reboot_unknown,
        reboot_asked_at=host.reboot_asked_at,
        allows_reboot=host.allows_reboot,
        is_uninstalled=host.is_uninstalled,
        trusted_cas=tuple(distinct_digests)[:_MAX_REPORTED_CAS],
        certificate_ends=rfc3339(ends) if ends else "",
    )


def _digests(path: Path) -> list[str]:
    """Return the hex SHA-256 digest of each certificate in a PEM file, or none if it cannot be read."""
    with contextlib.suppress(OSError, ValueError):
        blocks = _CERTIFICATE.findall(read_text(path, encoding="ascii", errors="replace"))
        return [hashlib.sha256(ssl.PEM_cert_to_DER_cert(block)).hexdigest() for block in blocks]
    return []


def _agent_version() -> str:
    try:
        return normalised(version("beehive"))
    except PackageNotFoundError:
        return ""
