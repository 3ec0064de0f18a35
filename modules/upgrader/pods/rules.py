"""Pure rules: a Pod that ran steadily before a change must do so afterwards, unless it is meant to have ended."""

import enum
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.selection import matches
from beehive.text import shortened, some
from modules.upgrader.pods.model import Container, Desired, Pod, RuntimePod

MIN_AGE = 10.0
"""The least time in seconds for which a container must have run to count as steady."""
CALM_AGE = 600.0
"""The same for one that has crashed before. After this time the kubelet forgets a crash too."""
_EVICTIONS = ("Evicted", "Preempting")
_MAX_NAME = 58


class State(enum.Enum):
    """What has become of a container, with the worst first. The value follows the names of Pods in a message."""

    STOPPED = "stopped running"
    FORGOTTEN = "did not get loaded by EdgeCore"
    CRASHING = "kept crashing"
    STARTING = "restarted and did not become ready"
    RETURNED = "restarted"


class Disturbance(NamedTuple):
    """A container that no longer runs as it did."""

    pod: str
    state: State
    seconds_to_start: int = 0


def find_steady(running: Mapping[str, RuntimePod], desired: Desired) -> dict[str, RuntimePod]:
    """Return the Pods that run steadily, each with the containers that are meant to keep running."""
    steady = {}
    for key, pod in running.items():
        wanted = desired.find(pod)
        if _has_ended(pod, desired):
            continue
        if wanted and wanted.spec.containers:
            names = set(wanted.spec.lasting_containers())
        else:  # Without the Pod's description, a container that has succeeded is taken for an init container.
            names = {name for name, container in pod.containers.items() if container.exit_code != 0}
        if names and all(_is_steady(pod.containers.get(name), wanted) for name in names):
            containers = {name: pod.containers[name] for name in sorted(names)}
            steady[key] = replace(pod, containers=containers, manifest=wanted.name if wanted and pod.is_static else "")
    return steady


def _is_steady(container: Container | None, wanted: Pod | None) -> bool:
    if container is None or not container.is_running or (wanted and wanted.status.is_unready(container)):
        return False
    # A container from the future shows only that the clock was set back.
    return abs(container.age) >= (CALM_AGE if container.follows_exit else MIN_AGE)


def find_misplaced(steady: Mapping[str, RuntimePod], desired: Desired, labels: dict[str, str]) -> list[str]:
    """Return the Pods that no longer select a Node with these labels. A kubelet ends them when it starts."""
    return [pod.name for pod in steady.values() if (wanted := desired.find(pod)) and not _selects(wanted, labels)]


def _selects(pod: Pod, labels: dict[str, str]) -> bool:
    terms = pod.spec.affinity.node_affinity.required.terms
    # Selectors of labels cannot compare numbers, so such an affinity is left to the kubelet.
    compares_numbers = any(rule.operator in ("Gt", "Lt") for term in terms for rule in term.match_expressions or ())
    has_affinity = not terms or compares_numbers or any(matches(term, labels) for term in terms)
    return has_affinity and (pod.spec.node_selector or {}).items() <= labels.items()


def updated(pods: Mapping[str, RuntimePod], now: Mapping[str, RuntimePod]) -> dict[str, RuntimePod]:
    """Return the Pods with the instances of their containers that run now."""
    result = {}
    for key in pods.keys() & now.keys():
        present = now[key].containers.items()
        containers = {name: container for name, container in present if container.is_running}
        result[key] = replace(pods[key], containers=containers)
    return result


def still_wanted(pods: Mapping[str, RuntimePod], desired: Desired) -> dict[str, RuntimePod]:
    """Return the Pods without those that were deleted, were evicted or have finished."""
    return {key: pod for key, pod in pods.items() if not _has_ended(pod, desired)}


def _has_ended(pod: RuntimePod, desired: Desired) -> bool:
    wanted = desired.find(pod)
    if wanted is None:
        return desired.is_known(pod)
    status = wanted.status
    if wanted.metadata.deletion_timestamp or status.reason in _EVICTIONS:
        return True
    # A kubelet also gives these phases to a Pod that it has killed, and with a reason to one that it has refused.
    has_finished = status.phase in ("Succeeded", "Failed") and status.reason in ("", "DeadlineExceeded")
    return has_finished and wanted.spec.restart_policy != "Always"


def compare(
    before: Mapping[str, RuntimePod], now: Mapping[str, RuntimePod], desired: Desired, *, settle: float, calm: float
) -> Iterator[Disturbance]:
    """Yield what has happened to the containers of `before`.

    One that has restarted must run for `settle` seconds to have returned, or for `calm` if it did so repeatedly.
    """
    for key, pod in still_wanted(before, desired).items():
        wanted = desired.find(pod)
        specs = wanted.spec.lasting_containers() if wanted else {}
        containers = now[key].containers if key in now else {}
        for name, old in pod.containers.items():
            if specs and name not in specs:  # It was an init container, or has left a static Pod's manifest.
                continue
            if state := _judge(old, containers.get(name), wanted, settle, calm):
                yield Disturbance(pod.name, state, specs[name].seconds_to_start if specs else 0)


def _judge(old: Container, new: Container | None, wanted: Pod | None, settle: float, calm: float) -> State | None:
    if new is None:
        return State.STOPPED
    if (new.is_running and new.id == old.id) or (wanted and _has_finished(new, wanted)):
        return None
    has_restarted_again = new.attempt > old.attempt + 1
    if not new.is_running:
        return State.CRASHING if has_restarted_again else State.STOPPED
    if has_restarted_again and new.follows_exit and abs(new.age) < calm:
        return State.CRASHING
    if abs(new.age) < settle or (wanted and wanted.status.is_unready(new)):
        return State.STARTING
    return State.RETURNED


def _has_finished(container: Container, wanted: Pod) -> bool:
    """Return whether the container has exited and will not restart. The Pod's phase shows that only later."""
    if container.exit_code is None or wanted.status.reason:
        return False
    policy = wanted.spec.restart_policy
    return policy == "Never" or (policy == "OnFailure" and container.exit_code == 0)


def describe(disturbances: Sequence[Disturbance]) -> str:
    """Name the Pods that are in the worst state, as in `Pod shop/till stopped running`."""
    worst = min((disturbance.state for disturbance in disturbances), key=list(State).index)
    names = sorted({disturbance.pod for disturbance in disturbances if disturbance.state is worst})
    return f"{name_pods(names)} {worst.value}"


def name_pods(names: Sequence[str]) -> str:
    """Name the first Pods, briefly enough for a result's reason."""
    noun = "Pod" if len(names) == 1 else "Pods"
    return f"{noun} {some(names, lambda name: shortened(name, _MAX_NAME), limit=2)}"
