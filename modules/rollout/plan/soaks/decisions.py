"""The wait for a person, who must decide about failures that no comparison and no soak can settle."""

from collections.abc import Iterable

from msgspec.structs import replace

from beehive.api.objects.rollout_reasons import RolloutReason
from modules.rollout.plan.model import Step, waiting_step
from modules.rollout.plan.nodes.classify import Snapshot
from modules.rules.attention import inconclusive


def find_hold(snapshot: Snapshot) -> Step | None:
    """Return the step that holds any stage after a second outage of all hosts, whatever the tolerance."""
    return wait_for_person(snapshot, (name for name, entry in snapshot.comparisons.items() if entry.outages > 1))


def wait_for_person(snapshot: Snapshot, names: Iterable[str]) -> Step | None:
    """Return the step that asks for a decision, if one of these hosts needs it."""
    waiting = [name for name in names if name in snapshot.comparisons and snapshot.comparisons[name].needs_person]
    if not waiting:
        return None
    message = f"inconclusive until you decide: {inconclusive.describe(snapshot.comparisons[waiting[0]])}"
    remedy, command = inconclusive.advise(replace(snapshot.rollout, status=snapshot.status))
    step = waiting_step(
        RolloutReason.HEALTH_UNKNOWN, message.removesuffix("."), waiting, remedy=remedy, command=command
    )
    return replace(step, doubted=waiting, needs_person=True)
