"""Pure rules for how long a Node may be without its link before Kubernetes evicts its Pods."""

import math

from modules.upgrader.pods.model import Pod

DEFAULT_TOLERATION = 300
_TAINT = "node.kubernetes.io/unreachable"
_UNTIL_TAINTED = 40
"""The seconds after its last heartbeat at which a Node is marked at the earliest."""
_WAY_BACK = 100
"""The seconds for a rollback, the old version's first heartbeat, and the removal of the taint."""


def tolerations_of(pods: list[Pod]) -> dict[str, int]:
    """Return by name for how many seconds the Pods tolerate an unreachable Node, without those that always do."""
    seconds = {pod.name: _seconds_tolerated(pod) for pod in pods if pod.is_active and not pod.is_mirror}
    return {name: value for name, value in seconds.items() if value is not None}


def _seconds_tolerated(pod: Pod) -> int | None:
    """Kubernetes takes the first toleration that matches."""
    for one in pod.spec.tolerations or ():
        has_value = one.operator == "Exists" or not one.value
        if one.key in ("", _TAINT) and one.effect in ("", "NoExecute") and has_value:
            return one.toleration_seconds
    return 0


def seconds_to_go_back(toleration: int | None) -> float:
    """Return how long after its last heartbeat a host must begin to go back."""
    return math.inf if toleration is None else _UNTIL_TAINTED + toleration - _WAY_BACK
