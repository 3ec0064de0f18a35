"""Which of the boxes that have had a node's name is the node now.

A box gets an *identity* when it joins without one. That is the time of the join, and all its later certificates state
it. Once the box is the only one that is connected under the name, the earlier identities have ended. The current one is
kept on the Node, because no Secret could hold those of a large fleet.
"""

import re
from collections.abc import Iterable

from msgspec import Struct

from beehive.api.nodes.inventory import INVENTORY
from beehive.api.nodes.node import Node
from beehive.errors import RejectedError

IDENTITY = "beehive/identity"
"""The annotation with the latest identity that has connected under the Node's name."""
PREVIOUS_IDENTITY = "beehive/previous-identity"
"""The annotation with the identity that the latest one has ended, to which an operator can give the name back."""
IDENTITY_URI = "urn:beehive:identity:"
"""The prefix of the subject alternative name with which a certificate states its identity."""
IDENTITY_HEADER = "Beehive-Identity"
"""The header in which a box that joins with a token names the identity that it has."""
ENDED = "another box has joined under this name and replaced this one; to undo that, run: beehive edge readmit NODE"
UNNUMBERED = -1
"""Tells a separate hub that a name is taken, but only by boxes that joined before there were identities."""

_NUMBER = re.compile(r"[0-9]{1,18}")
_UNSTATED = "issued-"


class EndedError(RejectedError):
    """A later box has connected under the node's name."""


class Identity(Struct, frozen=True, gc=False):
    """The identity of a certificate."""

    since: int
    """In milliseconds since the epoch. It is 0 for a box that joined before there were identities."""
    is_stated: bool = True
    """False for a certificate from a hub up to 0.8.0, for which `since` is when it was issued. That may have been a
    renewal, so such a certificate can be ended, but ends no other."""

    def header(self) -> str:
        """Return the value of `IDENTITY_HEADER`."""
        return str(self.since) if self.is_stated else f"{_UNSTATED}{self.since}"


def identity_in_header(value: str) -> Identity | None:
    """Return the identity that a joining box names, or None if it has none. Raise RejectedError if it is malformed."""
    if not value:
        return None
    number = value.removeprefix(_UNSTATED)
    if not _NUMBER.fullmatch(number):
        raise RejectedError(f"the header {IDENTITY_HEADER} is malformed: {value[:40]!r}")
    return Identity(int(number), is_stated=number == value)


def identity_in_certificate(uris: Iterable[str], begins: float, ends: float) -> Identity:
    """Return the identity of a certificate with these alternative names and this validity period."""
    for uri in uris:
        if uri.startswith(IDENTITY_URI) and (number := uri.removeprefix(IDENTITY_URI)).isdecimal():
            return Identity(int(number))
    # A hub backdates a certificate by an hour, or by a tenth of a short lifetime.
    issued = begins + min(3600.0, (ends - begins) / 11)
    return Identity(int(issued * 1000), is_stated=False)


def identity_on(node: Node, annotation: str = IDENTITY) -> int:
    """Return the identity that the Node records, or 0. A damaged record is replaced when the host connects."""
    text = (node.metadata.annotations or {}).get(annotation, "")
    return int(text) if _NUMBER.fullmatch(text) else 0


class Identities:
    """The current identity of each name. It only ever advances, and outlasts the deletion of a Node."""

    def __init__(self) -> None:
        self._current: dict[str, int] = {}

    def current(self, node: str) -> int:
        """Return the latest identity that has connected under this name, or 0."""
        return self._current.get(node, 0)

    def is_taken(self, node: str) -> bool:
        """Return whether any box has connected under this name."""
        return node in self._current

    def for_hub(self, node: str) -> int:
        """Return what another process must `advance` to in order to know the same."""
        return self.current(node) or (UNNUMBERED if self.is_taken(node) else 0)

    def advance(self, node: str, since: int) -> None:
        """End the name's identities before this one."""
        if since == UNNUMBERED:
            self._current.setdefault(node, 0)
        elif since > self.current(node):
            self._current[node] = since

    def read(self, nodes: Iterable[Node]) -> None:
        """Add what the Nodes record."""
        for node in nodes:
            has_connected = INVENTORY in (node.metadata.annotations or {})
            self.advance(node.metadata.name, identity_on(node) or (UNNUMBERED if has_connected else 0))

    def is_later(self, node: str, identity: Identity | None) -> bool:
        """Return whether this identity would end the current one."""
        return identity is not None and identity.is_stated and identity.since > self.current(node)

    def connected(self, node: str, identity: Identity | None, *, is_contested: bool = False) -> None:
        """Record that a box has connected. It ends nothing while an earlier box may be connected too."""
        self.advance(node, UNNUMBERED)
        if identity and identity.is_stated and not is_contested:
            self.advance(node, identity.since)

    def has_ended(self, node: str, identity: Identity | None) -> bool:
        """Return whether a later box has connected under this name."""
        return identity is not None and identity.since < self.current(node)

    def check(self, node: str, identity: Identity | None) -> None:
        """Raise EndedError if a later box has connected under this name."""
        if self.has_ended(node, identity):
            raise EndedError(ENDED)

    def check_ordinary_token(self, node: str, held: Identity | None) -> None:
        """Raise RejectedError if a token that names no node would give a new box the name of another."""
        if held is None and self.is_taken(node):
            raise RejectedError(
                f"another box has the name {node[:60]}, and this one would lock it out. Choose another name, or to "
                f"replace that box, use a token from: beehive token create --node {node[:60]}"
            )

    def next_for(self, node: str, held: Identity | None, now: float) -> int:
        """Return the identity for a new certificate of a box that has `held`. Raise EndedError if that has ended."""
        self.check(node, held)
        # A new identity follows the current one even if some hub's clock is wrong.
        new = max(int(now * 1000), self.current(node) + 1)
        if held is None:
            return new
        # A box that joins with a token does not prove its identity, so it gets none that is later than a new one.
        return min(held.since, new) if held.is_stated else self.current(node)
