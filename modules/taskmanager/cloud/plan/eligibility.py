"""Check whether a node can be upgraded. The checks run at Init and again just before the node is assigned."""

from collections.abc import Iterable
from functools import lru_cache

from beehive.api.limits import LONGEST_VERSION
from beehive.api.node import Node, is_edge, is_ready, version_of
from beehive.api.nodeupgradejob import FAILURE, PENDING, SKIPPED, NodeEntry, NodeUpgradeJobSpec
from beehive.api.version import is_newer, same
from beehive.environment import rfc3339
from modules.taskmanager import codes
from modules.taskmanager.cloud.plan.entries import moved
from modules.taskmanager.cloud.plan.model import PlanContext

_LONGEST_KEPT = 2 * LONGEST_VERSION
"""The length to which a node's version is cut. A longer string is not a valid version, whether cut or not."""


def first_entries(names: Iterable[str], spec: NodeUpgradeJobSpec, scene: PlanContext) -> list[NodeEntry]:
    """Return the entries of the job's Init status."""
    now = rfc3339(scene.now)
    pending = [NodeEntry(node_name=name, phase=PENDING, attempt=spec.retry + 1, since=now) for name in names]
    return [lasting(entry, spec, scene) or entry for entry in pending]


def lasting(entry: NodeEntry, spec: NodeUpgradeJobSpec, scene: PlanContext) -> NodeEntry | None:
    """Return the entry as failed or skipped if the node is ineligible for a permanent reason, and None otherwise."""
    node = scene.nodes.get(entry.node_name)
    code = _lasting_code(node, spec)
    if not code:
        return None
    phase = FAILURE if code in (codes.NOT_FOUND, codes.NOT_AN_EDGE_NODE) else SKIPPED
    return moved(entry, scene.now, phase, code, _sentence(code, node, spec))


def _lasting_code(node: Node | None, spec: NodeUpgradeJobSpec) -> str:
    if node is None:
        return codes.NOT_FOUND
    if not is_edge(node):
        return codes.NOT_AN_EDGE_NODE
    return _by_version(version_of(node)[:_LONGEST_KEPT], spec.version, spec.allow_downgrade)


@lru_cache(maxsize=64)  # a fleet has few versions, and each node is checked twice
def _by_version(version: str, wanted: str, may_go_back: bool) -> str:
    if same(version, wanted):
        return codes.ALREADY_AT_VERSION
    return codes.NEWER if not may_go_back and is_newer(version, wanted) else ""


def _sentence(code: str, node: Node | None, spec: NodeUpgradeJobSpec) -> str:
    if code == codes.NEWER and node is not None:
        return f"runs {codes.version_word(version_of(node))}, which is newer, and allowDowngrade is false"
    return codes.explain("", code, spec.version)


def offline(name: str, scene: PlanContext) -> tuple[str, str, float | None]:
    """Return a reason code, a message, and the time from which a disconnected node counts as offline.

    The code is empty if the node is reachable or it is too early to tell. A node without a session counts as offline
    only after `offline_after`, measured at the earliest from when this leader could first see sessions.
    """
    gone = scene.fleet.gone_since(name)
    if gone is not None:
        if not scene.fleet.open_since:
            return "", "the hub is not open yet", None
        at = gone + scene.fleet.offline_after
        if scene.now < at:
            return "", f"no session since {rfc3339(gone)}", at
        return codes.NOT_CONNECTED, f"not connected since {rfc3339(gone)}", at
    node = scene.nodes.get(name)
    if node is not None and not is_ready(node):
        since = next((one.last_transition_time for one in node.status.conditions or () if one.type == "Ready"), None)
        return codes.NOT_READY, f"its node is not ready{f' since {since}' if since else ''}", None
    return "", "", None


def stands_otherwise(before: Node, now: Node) -> bool:
    """Return whether the node changed in a way that can affect its eligibility."""
    alike = before.status == now.status and before.metadata.labels == now.metadata.labels
    return not alike and _standing(before) != _standing(now)


def _standing(node: Node) -> tuple[bool, bool, str]:
    return is_edge(node), is_ready(node), version_of(node)
