"""The settings of the `taskmanager` section. `cloud` applies in cloud mode, and `edge` in edge mode."""

from typing import Annotated, ClassVar, Literal

from msgspec import Meta, Struct

from beehive.config import Duration, Settings


class CloudConfig(Settings, frozen=True, kw_only=True):
    """Timeouts and rate limits of the job controller."""

    POSITIVE: ClassVar = ("initial_backoff", "max_backoff", "request_timeout")

    FORMER_NAMES: ClassVar = {
        "retry_first": "initial_backoff",
        "retry_cap": "max_backoff",
        "ask_timeout": "request_timeout",
        "cordons_at_once": "max_concurrent_cordons",
    }

    offline_after: Duration = Duration(90)
    """A node that has had no session for this long counts as offline when its turn comes."""
    flush: Duration = Duration(1)
    """Minimum average interval between a job's status writes, and the longest time for which reports are batched."""
    burst: Annotated[int, Meta(ge=1, title="a number of writes; give 1 or more")] = 3
    """Number of status writes that a job may make in quick succession before `flush` limits it."""
    initial_backoff: Duration = Duration(1)
    """First retry delay while the API server is unavailable. It doubles up to `maxBackoff`."""
    max_backoff: Duration = Duration(10)
    """Longest retry delay while the API server is unavailable."""
    request_timeout: Duration = Duration(30)
    """Time to wait for the result of a request to the API server."""
    max_concurrent_cordons: Annotated[int, Meta(ge=1, title="a number of patches; give 1 or more")] = 32
    """Maximum number of concurrent Node patches."""
    init_phase: Literal["auto", "always", "never"] = "auto"
    """Whether a job is stored in phase `Init` before `InProgress`. With `auto`, it is unless KubeEdge's CloudCore is
    installed, whose memory grows without limit once it has seen more than ten such jobs.
    """


class EdgeConfig(Settings, frozen=True, kw_only=True):
    """Timeouts and retry intervals of the agent's state machine."""

    POSITIVE: ClassVar = (
        "confirmation_limit",
        "lease_retry_interval",
        "stop_retry_interval",
        "inspect_timeout",
        "save_retry_interval",
    )

    FORMER_NAMES: ClassVar = {
        "ask_again": "lease_retry_interval",
        "stop_again": "stop_retry_interval",
        "save_again": "save_retry_interval",
    }

    confirmation_limit: Duration = Duration(3600)
    """Time that the host's administrator has to confirm an upgrade. After it, the attempt ends with
    `ConfirmationExpired`.
    """
    lease_retry_interval: Duration = Duration(30)
    """Interval between requests for a new task lease, when the lease expired before the upgrade could start."""
    stop_retry_interval: Duration = Duration(10)
    """Interval at which the stop command is resent to a cancelled action that is still running."""
    inspect_timeout: Duration = Duration(60)
    """Time to wait for the host's observed state after a restart."""
    save_retry_interval: Duration = Duration(5)
    """Retry interval after a failed write to the journal, for example on a full disk."""


class Config(Struct, frozen=True, kw_only=True, rename="camel"):
    """The `taskmanager` section."""

    cloud: CloudConfig = CloudConfig()
    """The job controller, in cloud mode."""
    edge: EdgeConfig = EdgeConfig()
    """The agent's state machine, in edge mode."""
