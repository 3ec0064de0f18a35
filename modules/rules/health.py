"""Read the health of a node's targets.

`reported` is the inventory of the agent's current session, or empty if there is none. It is newer than the Node's.
"""

from msgspec.structs import replace

from beehive.api.nodes.inventory import (
    DOWN,
    HEALTH_STATES,
    HEALTHY,
    INVENTORY,
    UNHEALTHY,
    UNKNOWN_HEALTH,
    Health,
    Inventory,
    connection_of,
    encoded,
    inventory_of,
    parsed,
)
from beehive.api.nodes.node import Node

NOT_CONNECTED = "its agent is not connected"
ANSWER_INTERVAL = 15.0
"""Seconds after which a health request that needs an answer is repeated."""


def latest_inventory(node: Node, reported: str) -> Inventory | None:
    return parsed(reported) or inventory_of(node)


def health_of(node: Node, target: str | None, reported: str = "") -> Health | None:
    """Return the target's health, or None if the node lacks the target or its agent reports none.

    While the agent is disconnected, a target that it last reported as broken stays broken, and any other is unknown.
    """
    inventory = latest_inventory(node, reported)
    info = inventory.target(target) if inventory else None
    health = info.health if info else None
    if health is None or health.is_broken:
        return health
    if not reported and _is_absent(node):
        return replace(health, state=UNKNOWN_HEALTH, reason=NOT_CONNECTED)
    return health if health.state in HEALTH_STATES else replace(health, state=UNKNOWN_HEALTH)


def may_be_unhealthy(node: Node, reported: str = "") -> bool:
    """Return whether `health_of` may be other than healthy for any target.

    This is a cheap filter for large fleets: it searches the inventory's JSON text instead of decoding it.
    """
    text = reported or (node.metadata.annotations or {}).get(INVENTORY, "")
    # Each target that reports its health has one "health" key. All are healthy if as many states say so.
    health_count = text.count('"health":')
    if health_count == 0:
        return False
    healthy_count = text.count(f'"state":"{HEALTHY}"')
    if healthy_count != health_count or '"repeating":' in text:
        return True
    # Even a healthy target counts as unknown while its agent is disconnected.
    return not reported and _is_absent(node)


def may_have_failed(node: Node, reported: str) -> bool:
    """Return whether the agent is gone or a target may have failed since its last change, without decoding anything."""
    text = reported or (node.metadata.annotations or {}).get(INVENTORY, "")
    return '"failure":' in text or '"harm":' in text or (not reported and _is_absent(node))


def may_be_broken(reported: str) -> bool:
    """Return whether a target in this encoded inventory may be broken, without decoding it."""
    return f'"state":"{DOWN}"' in reported or f'"state":"{UNHEALTHY}"' in reported


def _is_absent(node: Node) -> bool:
    """Return whether the Node says that its agent is disconnected. A Node without the condition does not."""
    connection = connection_of(node)
    return connection is not None and connection.status != "True"


def without_answers(reported: str) -> str:
    """Return the encoded inventory without the `asked_at`, `steady_since` and `counts` of its targets.

    These change whenever the agent answers a health request. The Node stores the inventory without them,
    so that it is written only when something else has changed.
    """
    inventory = parsed(reported) if '"askedAt"' in reported else None
    if inventory is None:
        return reported
    targets = (
        replace(target, health=target.health and replace(target.health, asked_at=0, steady_since=0, counts=None))
        for target in inventory.targets
    )
    return encoded(replace(inventory, targets=tuple(targets)))
