"""Tell a person about the failures that have not stopped a rollout: what was counted, and what to do."""

from beehive.api.nodes.inventory import CRASHES, FAILED_PROBES
from beehive.api.objects.noderollout import Comparison, NodeRollout, RolloutStatus
from beehive.api.objects.rollout_stages import stages_of
from beehive.text import some
from modules.rules.attention import undo
from modules.rules.soak import failure_history
from modules.rules.soak.running_time import describe_count

_PLURALS = {CRASHES: "crashes", FAILED_PROBES: "failed probes"}


def describe(entry: Comparison) -> str:
    """Return sentences about one host's failures, and about what they were compared with."""
    kinds = [kind for kind in failure_history.FAULTS if entry.counted.get(kind)]
    if not kinds:
        return f"{entry.name} has had a failure since its upgrade, which has not been compared."
    counted = " and ".join(
        describe_count(entry.counted[kind], failure_history.FAULTS[kind], _PLURALS[kind]) for kind in kinds
    )
    earlier = " and ".join(
        f"{_PLURALS[kind]} on {describe_count(entry.earlier[kind], 'occasion')}"
        for kind in kinds
        if entry.earlier.get(kind)
    )
    period = f"the {entry.earlier_days:,} days" if entry.earlier_days > 1 else "its short history"
    text = f"{entry.name} has had {counted} since its upgrade. In {period} before, it had {earlier or 'none'}."
    if entry.outages:
        outages = describe_count(entry.outages, "outage")
        return f"{text} Other hosts have failed with it in {outages}, which it may have caused."
    if entry.other_cause == failure_history.SHARED:
        return f"{text} At least half of the hosts without the release have had such failures."
    return text


def describe_unpredicted(status: RolloutStatus) -> str:
    """Return the sentences that the message about a rollout's completion gains from failures beyond any habit."""
    entries = [entry for entry in status.comparisons or () if not entry.is_predicted]
    if not entries:
        return ""
    names = some([entry.name for entry in entries])
    return f" The release may have caused failures on {names}. {describe(entries[0])}"


def advise(rollout: NodeRollout) -> tuple[str, str]:
    """Return a remedy that offers the undo first, and the command that promotes the current stage."""
    has_soak = any(stage.soak for stage in stages_of(rollout) if stage.name == rollout.status.stage)
    command = f"beehive rollout promote {rollout.metadata.name}{'' if has_soak else ' --full'}"
    return "; ".join(filter(None, (undo.advise(rollout), "if the release is not the cause, end the soak"))), command
