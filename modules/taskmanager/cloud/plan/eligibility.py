"""What can be said of a node before it is told anything: at Init, and again just before its mark."""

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
"""Of the version that a node shows: what is longer is no version, cut or not."""


def first_entries(names: Iterable[str], spec: NodeUpgradeJobSpec, scene: PlanContext) -> list[NodeEntry]:
    """The entries that Init writes."""
    now = rfc3339(scene.now)
    pending = [NodeEntry(node_name=name, phase=PENDING, attempt=spec.retry + 1, since=now) for name in names]
    return [lasting(entry, spec, scene) or entry for entry in pending]


def lasting(entry: NodeEntry, spec: NodeUpgradeJobSpec, scene: PlanContext) -> NodeEntry | None:
    """The entry closed for a reason that waiting does not mend; None when there is none."""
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


@lru_cache(maxsize=64)  # a fleet has few versions, and each node is judged twice
def _by_version(version: str, wanted: str, may_go_back: bool) -> str:
    if same(version, wanted):
        return codes.ALREADY_AT_VERSION
    return codes.NEWER if not may_go_back and is_newer(version, wanted) else ""


def _sentence(code: str, node: Node | None, spec: NodeUpgradeJobSpec) -> str:
    if code == codes.NEWER and node is not None:
        return f"runs {codes.version_word(version_of(node))}, which is newer, and allowDowngrade is false"
    return codes.explain("", code, spec.version)


def offline(name: str, scene: PlanContext) -> tuple[str, str, float | None]:
    """Why the node cannot be reached: code, sentence, and when it can be said. Empty code: it can, or it is too early.

    A node without a session is called so only after `offline_after`, counted at the earliest from when this leader
    could see sessions at all.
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
    """Might a verdict on it be another one now?"""
    alike = before.status == now.status and before.metadata.labels == now.metadata.labels
    return not alike and _standing(before) != _standing(now)


def _standing(node: Node) -> tuple[bool, bool, str]:
    return is_edge(node), is_ready(node), version_of(node)
