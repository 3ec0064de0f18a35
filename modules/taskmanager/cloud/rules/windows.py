"""Keep nodes from starting, and from stopping their service, outside the job's maintenance windows.

A node's lease ends when its window closes, so a host that cannot be reached does not begin `Upgrade` either. A host
that can be reached is cancelled. Unless it has begun `Upgrade`, it then reports that it is free, which requeues it.
"""

import math

from beehive.api.nodes.node import Node
from beehive.api.objects.nodeupgradejob import NodeEntry, NodeUpgradeJob
from beehive.api.objects.waits import WaitCode
from beehive.environment import rfc3339
from modules.rules.windows import ALWAYS_OPEN, WindowState, window_state
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, PlanContext, Wait


def window_of(job: NodeUpgradeJob, node: Node | None, now: float) -> WindowState:
    """Return the state of the job's windows for this node."""
    if not job.spec.windows:
        return ALWAYS_OPEN
    return window_state(job.spec.windows, node.metadata.labels if node else None, now)


def in_window(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Wait until one of the job's windows is open for the node."""
    state = window_of(job, context.nodes[entry.node_name], context.now)
    if state.is_open:
        return ALLOW
    if state.changes_at == math.inf:
        return Wait(WaitCode.WINDOW_CLOSED, state.problem or "none of the maintenance windows will open")
    return Wait(
        WaitCode.WINDOW_CLOSED, f"the next maintenance window opens at {rfc3339(state.changes_at)}", state.changes_at
    )


def seconds_left(job: NodeUpgradeJob, node: Node | None, now: float) -> float:
    """Return for how long the node's window stays open: 0.0 if it is closed, and infinity if the job has none."""
    state = window_of(job, node, now)
    return state.changes_at - now if state.is_open else 0.0
