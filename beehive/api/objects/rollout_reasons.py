"""The values of a rollout's `status.reason`. The field is a plain string, so that any release can decode it."""

from enum import StrEnum


class RolloutReason(StrEnum):
    """Why a rollout is in its phase."""

    # It waits.
    UPGRADING = "Upgrading"
    SOAKING = "Soaking"
    CHECKING = "Checking"
    AWAITING_APPROVAL = "AwaitingApproval"
    FINISHING = "FinishingEarlierJobs"
    CATCHING_UP = "CatchingUp"
    UP_TO_DATE = "AllStagesPassed"
    NO_NODE_UPGRADED = "NoNodeUpgraded"
    CHECK_UNAVAILABLE = "CheckUnavailable"
    JOB_REJECTED = "JobRejected"
    NODES_NOT_RETURNED = "NodesNotReturned"
    RESTORED = "Held"
    HEALTH_UNKNOWN = "HealthUnknown"
    TARGETS_DOWN = "TargetsDown"
    NODES_AWAY = "NodesAway"
    NODES_RECOVERING = "NodesRecovering"
    RETRYING = "Retrying"
    WAITING_FOR_SERVERS = "WaitingForServers"
    REHEARSING = "Rehearsing"
    OBSTACLES_FOUND = "ObstaclesFound"
    VERSION_SKEW = "VersionSkew"
    STAGE_PASSED = "StagePassed"
    """The stage has nothing left to wait for. No status has this reason, because the next stage follows at once."""
    RELEASE_WITHDRAWN = "ReleaseWithdrawn"
    SUSPENDED = "Suspended"
    INVALID = "Invalid"
    # Its revision has stopped.
    TOO_MANY_FAILURES = "TooManyFailures"
    NODES_UNHEALTHY = "NodesUnhealthy"
    CHECK_FAILED = "CheckFailed"
    JOB_ABORTED = "JobAborted"
    JOB_INVALID = "JobInvalid"
    UNDONE = "Undone"
    NODES_CHANGED = "NodesChangedByHand"
    # Its rollback has ended.
    ROLLED_BACK = "RolledBack"
    ROLLBACK_INCOMPLETE = "RollbackIncomplete"
