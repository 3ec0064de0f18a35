"""The stages and soaks of a rollout's revision, with the defaults for what the spec leaves out.

The defaults are never written into the spec, so a rollout does not drift from its manifest in Git.
"""

from msgspec.structs import replace

from beehive.api.earlier.rollouts import ONLY_STAGE, list_earlier_stages
from beehive.api.objects.noderollout import NodeRollout, RolloutStatus, Stage

DEFAULT_SOAK_SECONDS = 3600
_DEFAULT_STAGES = (Stage(name="canary", size=1, soak_seconds=DEFAULT_SOAK_SECONDS), Stage(name="rest"))


def stages_of(rollout: NodeRollout, status: RolloutStatus | None = None) -> tuple[Stage, ...]:
    """Return the stages of the revision that `status`, or else the rollout's own status, describes."""
    earlier = list_earlier_stages(status or rollout.status)
    if not rollout.spec.stages:
        return (ONLY_STAGE,) if earlier == (ONLY_STAGE.name,) else _DEFAULT_STAGES

    def with_soak(stage: Stage) -> Stage:
        keeps_soak = stage.soak_seconds is not None or stage.name in earlier
        return stage if keeps_soak else replace(stage, soak_seconds=DEFAULT_SOAK_SECONDS)

    *followed, last = rollout.spec.stages
    return (*map(with_soak, followed), last)
