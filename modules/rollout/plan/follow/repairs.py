"""Keep a source's bad releases from taking one healthy host after another.

In a revision that no person began, the hosts that an abandoned release has left broken get the new one first. One that
stays broken says nothing about the new release, as its data may be damaged. It leaves its stage instead of failing it.
"""

from msgspec.structs import replace

from beehive.api.objects.rollout_reasons import RolloutReason
from modules.rollout.plan.model import Step, waiting_step
from modules.rollout.plan.nodes.classify import FAILED, UPDATED, Snapshot
from modules.rollout.plan.soaks.evidence import weigh_hosts

_MAX_LISTED = 1000
"""The most repairs that a status has room for. A further host that stays broken counts against the new release."""


def list_repairs(snapshot: Snapshot) -> tuple[str, ...] | None:
    """Return the value for `status.repairs`."""
    if not snapshot.failed_predecessors:
        return None
    reachable = (name for name in sorted(snapshot.index.left_broken) if not snapshot.nodes[name].is_unusually_absent)
    names = dict.fromkeys((*(snapshot.status.repairs or ()), *reachable))
    cleared = {name for name, entry in snapshot.comparisons.items() if entry.other_cause and entry.recovered}
    return tuple(name for name in names if name not in cleared)[:_MAX_LISTED] or None


def find_pause(snapshot: Snapshot) -> Step | None:
    """Return why no healthy host may start. The tolerance is a share of the hosts that these releases have reached."""
    index = snapshot.index
    broken = sorted(index.left_broken)
    reached = len(index.of_predecessors) + len(index.by_state[UPDATED]) + len(index.by_state[FAILED])
    if weigh_hosts(snapshot, broken, reached).is_within:
        return None
    step = waiting_step(
        RolloutReason.TARGETS_DOWN,
        "broken or absent after an earlier release, so no healthy node starts",
        broken,
        remedy="repair each host, or hold it to go on without it",
        command=f"beehive node hold {broken[0]}",
    )
    return replace(step, doubted=broken)
