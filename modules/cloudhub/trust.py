"""What is wrong with the CA and the revocation list, for Events, the alert and `beehive doctor`. It performs no I/O."""

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from beehive.api.inventory import INVENTORY, inventory_of
from beehive.api.node import Node
from beehive.environment import rfc3339
from beehive.errors import RejectedError
from beehive.text import some
from modules.cloudhub import revocations
from modules.cloudhub.config import Secrets
from modules.cloudhub.secret_store import RESTORE, RESTORED, SERVER_CERTIFICATE, read_authority

_REPORTED_FOR = 86400
"""The seconds for which a Secret that was written back is reported."""
_MAX_NAMED = 10


class Problem(NamedTuple):
    """One finding about a Secret."""

    reason: str
    secret: str
    message: str
    remedy: str
    is_error: bool = False
    nodes: str = ""
    """The first few hosts that are locked out."""


def problems(
    names: Secrets, stored: Mapping[str, Mapping[str, bytes]], nodes: Iterable[Node], now: float
) -> Iterator[Problem]:
    """Yield the findings, given the data of each Secret by its name."""
    for name, data in stored.items():
        try:
            read_authority(data, name)
            revocations.read(data)
        except RejectedError as error:
            message = f"a running hub keeps what it knows, but no hub can start while {name} is damaged: {error}"
            remedy = f"delete the Secret {name}, which a running hub writes back; without one, then run: {RESTORE}"
            yield Problem("SecretDamaged", name, message, remedy, is_error=True)
            return
    for name in (names.ca, names.revoked):
        restored = stored[name].get(RESTORED, b"").decode(errors="replace")
        if restored > rfc3339(now - _REPORTED_FOR):
            message = f"the Secret {name} was deleted or lost content, and the hub wrote it back at {restored}"
            yield Problem("SecretRestored", name, message, "find out what changed it, and keep a backup of it")
    listed = revocations.read(stored[names.revoked])
    revoked = listed.including(revocations.read(stored[names.server]))
    if revoked.all() != listed.all():
        message = f"the Secret {names.revoked} has lost entries; the hub keeps those hosts out by its own copy"
        yield Problem("SecretMissing", names.revoked, message, "beehive edge revoked")
    if authority := read_authority(stored[names.ca], names.ca):
        accepted = {hashlib.sha256(der).hexdigest() for der in (authority.ca.certificate, *authority.trusted)}
        locked_out = sorted(node.metadata.name for node in nodes if _trusts_only_others(node, accepted))
        if named := some([name for name in locked_out if not revoked.not_before(name)], limit=_MAX_NAMED):
            message = f"these hosts are locked out, because the Secret {names.ca} lacks the CA that they trust: {named}"
            yield Problem("HostsLockedOut", names.ca, message, RESTORE, is_error=True, nodes=named)
    elif SERVER_CERTIFICATE in stored[names.server]:
        message = f"the Secret {names.ca} has lost its CA; a hub that starts now makes a new one, which no host trusts"
        yield Problem("SecretMissing", names.ca, message, RESTORE, is_error=True)


def _trusts_only_others(node: Node, accepted: set[str]) -> bool:
    """Return whether the node's inventory lists trusted CAs, none of which is among the `accepted` digests."""
    text = (node.metadata.annotations or {}).get(INVENTORY, "")
    if any(digest in text for digest in accepted):  # This saves decoding the inventories of a healthy fleet.
        return False
    inventory = inventory_of(node)
    return bool(inventory and inventory.trusted_cas)
