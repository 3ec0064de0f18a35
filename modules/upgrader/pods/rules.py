"""Pure rules: a Pod that ran steadily before a change must do so afterwards, unless the change has not ended it."""

import enum
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from beehive.text import shortened, some
from modules.upgrader.pods.admission import has_lost_room
from modules.upgrader.pods.model import Baseline, Container, ContainerSpec, Desired, Pod, RuntimePod, Scene

MIN_AGE = 10.0
"""The least time in seconds for which a container must have run to count as steady."""
CALM_AGE = 600.0
"""The same for one that has exited before. After this time the kubelet forgets a crash too."""
_NO_REFUSALS = ("", "Evicted", "Preempting", "Terminated", "NodeShutdown", "DeadlineExceeded")
"""A kubelet that refuses a Pod gives it any other reason, such as `OutOfpods` or `NodeAffinity`."""
_MAX_NAME = 58


class State(enum.Enum):
    """What has become of a Pod, with the worst first. The value follows the names of Pods in a message."""

    REFUSED = "got refused by the kubelet"
    EVICTED = "got evicted under new pressure on the node"
    STOPPED = "stopped running"
    FORGOTTEN = "did not get loaded by EdgeCore"
    CRASHING = "kept crashing"
    PULLING = "did not finish pulling an image"
    INITIALISING = "did not finish an init container"
    STARTING = "restarted and did not become ready"
    LOST = "ended without a controller"
    ENDED = "ended"
    RETURNED = "restarted"


KILLED = frozenset({State.REFUSED, State.EVICTED})
"""The change has ended the Pod, and no rollback brings it back."""
GONE = KILLED | {State.LOST, State.ENDED}
HARMLESS = frozenset({State.LOST, State.ENDED, State.RETURNED})
"""The change is not to blame, and the Pod is only named."""
ON_ITS_WAY = frozenset({State.PULLING, State.INITIALISING})


class Disturbance(NamedTuple):
    """A Pod, or one of its containers, that no longer runs as it did."""

    pod: RuntimePod
    state: State
    container: str = ""
    age: float = 0.0
    """That of the container's new instance."""
    seconds_to_start: int = 0
    """The time that the probes give that instance."""


class Terms(NamedTuple):
    """What the Pods are held to."""

    settle: float
    """For how long a restarted container must run to have returned."""
    calm: float
    """The same for one that has crashed since."""
    own_starts: int = 1
    """How often Beehive has started the service, which may have restarted the containers."""
    has_rebooted: bool = False
    pause: float = 0.0
    """For how long a container that has exited with 0 may wait for its restart."""


# ---- Which Pods are watched -----------------------------------------------------------------------------------------


def find_steady(
    running: Mapping[str, RuntimePod], desired: Desired, verified: Collection[str] = ()
) -> dict[str, RuntimePod]:
    """Return the Pods that run steadily, each with the containers that are meant to keep running.

    The containers whose IDs are `verified` have come through an earlier change, which may have restarted them.
    """
    steady = {}
    for key, pod in running.items():
        wanted = desired.find(pod)
        if has_ended(pod, Scene(dict(running), desired)):
            continue
        if wanted and wanted.spec.containers:
            names = set(wanted.spec.lasting_containers())
        else:  # Without the Pod's description, a container that has succeeded is taken for an init container.
            names = {name for name, container in pod.containers.items() if container.exit_code != 0}
        if names and all(_is_steady(pod.containers.get(name), wanted, verified) for name in names):
            steady[key] = _watched(replace(pod, containers={name: pod.containers[name] for name in names}), wanted)
    return steady


def _is_steady(container: Container | None, wanted: Pod | None, verified: Collection[str]) -> bool:
    if container is None or not container.is_running or (wanted and wanted.status.is_unready(container)):
        return False
    # A container from the future shows only that the clock was set back.
    return container.id in verified or abs(container.age) >= (CALM_AGE if container.follows_exit else MIN_AGE)


def _watched(pod: RuntimePod, wanted: Pod | None) -> RuntimePod:
    """Return the Pod with what must still be known about it once its description has been deleted."""
    if wanted is None:
        return pod
    has_device = any("/" in name for name in wanted.spec.limited_resources)
    return replace(pod, manifest=wanted.name if pod.is_static else "", owner=wanted.owner, has_device=has_device)


def updated(pods: Mapping[str, RuntimePod], scene: Scene) -> dict[str, RuntimePod]:
    """Return the Pods that have not ended, with the instances of their containers that run now."""
    result = {}
    for key, pod in pods.items():
        now = scene.running[key].containers if key in scene.running else {}
        containers = {name: now.get(name, old) for name, old in pod.containers.items()}
        if (pod.awaits_successor and pod.owner) or not has_ended(pod, scene):
            result[key] = replace(pod, containers={name: new for name, new in containers.items() if new.exit_code != 0})
    return result


# ---- What has become of them ----------------------------------------------------------------------------------------


def follow(
    watched: Mapping[str, RuntimePod], scene: Scene, baseline: Baseline, terms: Terms
) -> tuple[dict[str, RuntimePod], list[Disturbance]]:
    """Return the Pods to watch from now on, and what has happened to them.

    A graceful shutdown terminates Pods. After Beehive's reboot, their successors on this Node take their places.
    """
    present = {key: pod for key, pod in watched.items() if not pod.awaits_successor}
    disturbances = list(compare(present, scene, baseline, terms))
    ended = {one.pod.key for one in disturbances if terms.has_rebooted and _was_interrupted(one, scene.desired)}
    awaiting = {key: pod for key, pod in watched.items() if pod.awaits_successor or key in ended}
    successors = find_successors(awaiting.values(), scene.desired, baseline)
    disturbances += compare({key: pod for key, pod in successors.items() if key not in present}, scene, baseline, terms)
    replaced = {pod.owner for pod in successors.values()}
    missing = {key: replace(pod, awaits_successor=True) for key, pod in awaiting.items() if pod.owner not in replaced}
    return successors | present | missing, disturbances


def _was_interrupted(disturbance: Disturbance, desired: Desired) -> bool:
    """Return whether a Pod that was meant to keep running has ended, and not by the fault of the change."""
    wanted = desired.find(disturbance.pod)
    return disturbance.state in (State.ENDED, State.LOST) and (wanted is None or wanted.spec.is_endless)


def find_successors(pods: Iterable[RuntimePod], desired: Desired, baseline: Baseline) -> dict[str, RuntimePod]:
    """Return the Pods that the controllers of these have put on the Node since, as if no container had run yet."""
    owners = {pod.owner for pod in pods if pod.owner}
    successors = {}
    for pod in desired.assigned or ():
        if pod.is_active and pod.owner in owners and pod.metadata.uid not in baseline.assigned:
            containers = dict.fromkeys(pod.spec.lasting_containers(), Container("", attempt=-1))
            successors[pod.metadata.uid] = _watched(RuntimePod(pod.name, pod.metadata.uid, containers), pod)
    return successors


def compare(watched: Mapping[str, RuntimePod], scene: Scene, baseline: Baseline, terms: Terms) -> Iterator[Disturbance]:
    """Yield what has happened to the watched Pods."""
    for key, pod in watched.items():
        wanted = scene.desired.find(pod)
        if has_ended(pod, scene):
            if end := _judge_end(pod, wanted, scene, baseline, terms):
                yield Disturbance(pod, end)
            continue
        specs = wanted.spec.lasting_containers() if wanted else {}
        now = scene.running.get(key, RuntimePod(pod.name, pod.uid, {}, has_sandbox=False))
        for name, old in pod.containers.items():
            if specs and name not in specs:  # It was an init container, or has left a static Pod's manifest.
                continue
            new = now.containers.get(name)
            state = _judge_container(old, now, specs.get(name, ContainerSpec(name)), wanted, terms)
            if state and wanted and not (new and new.is_running):
                state = _explain_delay(now, wanted, scene) or state
            if state and new and new.id != old.id and specs:
                yield Disturbance(pod, state, name, abs(new.age), specs[name].seconds_to_start)
            elif state:
                yield Disturbance(pod, state, name)


def has_ended(pod: RuntimePod, scene: Scene) -> bool:
    """Return whether the Pod will not run again. If it has finished, its phase shows that only later."""
    wanted = scene.desired.find(pod)
    if wanted is None:
        return scene.desired.is_known(pod)
    containers = scene.running[pod.key].containers if pod.key in scene.running else {}
    finished = [_has_finished(containers.get(spec.name), spec, wanted) for spec in wanted.spec.containers]
    return not wanted.is_active or (bool(finished) and all(finished))


def _has_finished(container: Container | None, spec: ContainerSpec, wanted: Pod) -> bool:
    if container is None or container.exit_code is None:
        return False
    return not wanted.spec.restarts(spec, container.exit_code)


def _judge_end(pod: RuntimePod, wanted: Pod | None, scene: Scene, baseline: Baseline, terms: Terms) -> State | None:
    """Say who has ended a Pod. Some controllers delete one that the kubelet has ended, so a deletion proves nothing."""
    if wanted and wanted.metadata.deletion_timestamp:
        wanted = None
    if wanted is None and not pod.owner:
        return None
    was_shut_down = wanted and "node shutdown" in (wanted.status.disruption or "")
    is_excused = was_shut_down or pod.key in baseline.misplaced
    if not is_excused and (killed := _judge_kill(pod, wanted, scene, baseline, terms)):
        return killed
    if pod.owner or wanted is None:
        return State.ENDED
    status = wanted.status
    has_failed = status.phase == "Failed" or status.disruption is not None or pod.key in baseline.misplaced
    return State.LOST if has_failed or wanted.spec.is_endless else State.ENDED


def _judge_kill(pod: RuntimePod, wanted: Pod | None, scene: Scene, baseline: Baseline, terms: Terms) -> State | None:
    """A kubelet that starts under pressure may evict a Pod by refusing it, which sets no disruption."""
    if any(pod.uid in line and '"Evicted"' in line for line in scene.refusals.splitlines()):
        is_new = (baseline.node and not baseline.node.pressures) or has_new_pressure(scene, baseline)
        return State.EVICTED if is_new else None
    lacks_device = pod.has_device and terms.has_rebooted  # A kubelet does not wait for the device's plug-in.
    if not lacks_device and _was_refused(pod, wanted, scene, baseline):
        return State.REFUSED
    return State.EVICTED if _was_evicted(wanted, scene, baseline) else None


def _was_refused(pod: RuntimePod, wanted: Pod | None, scene: Scene, baseline: Baseline) -> bool:
    """A refused Pod whose containers exit with 0 loses its reason, and looks as if it had finished."""
    if pod.uid in scene.refusals or has_lost_room(baseline.demand, baseline.node, scene.node):
        return True
    if _is_successor_refused(pod, scene, baseline):
        return True
    if wanted is None:
        return False
    spec, status = wanted.spec, wanted.status
    may_end = not spec.is_endless or spec.has_storage_limit or spec.active_deadline_seconds
    is_explained = status.reason or status.disruption is not None or (baseline.node and baseline.node.pressures)
    return status.reason not in _NO_REFUSALS or not (is_explained or may_end)


def _is_successor_refused(pod: RuntimePod, scene: Scene, baseline: Baseline) -> bool:
    """A successor has no container whose exit could erase its reason, so this needs no log."""
    siblings = (other for other in scene.desired.assigned or () if pod.owner and other.owner == pod.owner)
    successors = [other for other in siblings if other.metadata.uid not in (pod.uid, *baseline.assigned)]
    is_admitted = any(other.is_active and other.metadata.uid in scene.running for other in successors)
    reasons = (other.status.reason for other in successors if other.status.phase == "Failed")
    return not is_admitted and any(reason not in _NO_REFUSALS for reason in reasons)


def _was_evicted(wanted: Pod | None, scene: Scene, baseline: Baseline) -> bool:
    """An eviction for the Pod's own limits sets no disruption. The Node shows a pressure only after some seconds."""
    if wanted is None:
        return has_new_pressure(scene, baseline)
    status = wanted.status
    if "low on resource" in (status.disruption or "") and baseline.node and not baseline.node.pressures:
        return True
    is_eviction = status.disruption is not None or (status.reason == "Evicted" and not wanted.spec.has_storage_limit)
    return is_eviction and has_new_pressure(scene, baseline)


def has_new_pressure(scene: Scene, baseline: Baseline) -> bool:
    """Return whether the Node is known to be under a pressure that it was not under before the change."""
    return bool(scene.node and baseline.node and scene.node.pressures - baseline.node.pressures)


def _judge_container(
    old: Container, now: RuntimePod, spec: ContainerSpec, wanted: Pod | None, terms: Terms
) -> State | None:
    new = now.containers.get(spec.name)
    if new is None:
        return State.STOPPED
    if (new.is_running and new.id == old.id) or (wanted and _has_finished(new, spec, wanted)):
        return None
    # A worker may end itself with 0. So may a server that is killed for its liveness probe, which only a soak accepts.
    may_exit = now.has_sandbox and (terms.pause > 0 or (spec.liveness_probe is None and new.id != old.id))
    has_restarted_again = new.attempt > old.attempt + terms.own_starts
    if not new.is_running:
        if may_exit and new.exit_code == 0 and (not terms.pause or new.stopped_for < terms.pause):
            return State.RETURNED
        return State.CRASHING if has_restarted_again and new.exit_code != 0 else State.STOPPED
    return _judge_instance(new, wanted, terms, has_exited=has_restarted_again and new.follows_exit, may_exit=may_exit)


def _judge_instance(new: Container, wanted: Pod | None, terms: Terms, *, has_exited: bool, may_exit: bool) -> State:
    """Judge a new instance that runs. `has_exited` says that an earlier one has exited without Beehive's doing."""
    is_worker = has_exited and may_exit and new.last_exit_code == 0
    if has_exited and not is_worker and abs(new.age) < terms.calm:
        return State.CRASHING
    if (abs(new.age) < terms.settle and not is_worker) or (wanted and wanted.status.is_unready(new)):
        return State.STARTING
    return State.RETURNED


def _explain_delay(now: RuntimePod, wanted: Pod, scene: Scene) -> State | None:
    """Return what keeps a container from running. The Pod's status stays as it was for as long as a pull takes."""
    if not now.has_sandbox:
        return None
    lasting = wanted.spec.lasting_containers()
    inits = [now.containers.get(spec.name) for spec in wanted.spec.init_containers if spec.name not in lasting]
    if any(container and container.is_running for container in inits):
        return State.INITIALISING
    for spec in _idle_containers(now, wanted):
        is_missing = spec.image in scene.missing_images
        if scene.is_downloading and (is_missing or spec.image_pull_policy == "Always"):
            return State.PULLING
        if is_missing and not wanted.status.has_start_error:
            return State.PULLING
    return State.CRASHING if any(container and container.exit_code for container in inits) else None


def _idle_containers(now: RuntimePod, wanted: Pod) -> list[ContainerSpec]:
    running = {name for name, container in now.containers.items() if container.is_running}
    if running >= wanted.spec.lasting_containers().keys():
        return []
    return [spec for spec in (*wanted.spec.init_containers, *wanted.spec.containers) if spec.name not in running]


def is_pulling(pod: Pod, scene: Scene) -> bool:
    """Return whether the kubelet has made the Pod's sandbox, and is still pulling one of its images."""
    now = scene.running.get(pod.metadata.uid)
    return now is not None and _explain_delay(now, pod, scene) is State.PULLING


def awaited_images(scene: Scene) -> set[str]:
    """Return the images of the containers that the kubelet has yet to start."""
    described = ((now, scene.desired.find(now)) for now in scene.running.values() if now.has_sandbox)
    return {spec.image for now, wanted in described if wanted for spec in _idle_containers(now, wanted) if spec.image}


# ---- Messages -------------------------------------------------------------------------------------------------------


def describe(disturbances: Sequence[Disturbance]) -> str:
    """Name the Pods that are in the worst state, as in `Pod shop/till stopped running`."""
    worst = min((disturbance.state for disturbance in disturbances), key=list(State).index)
    return f"{name_pods(names_in(disturbances, {worst}))} {worst.value}"


def names_in(disturbances: Iterable[Disturbance], states: Collection[State]) -> list[str]:
    """Return the names of the Pods that are in one of these states."""
    return sorted({disturbance.pod.name for disturbance in disturbances if disturbance.state in states})


def name_pods(names: Sequence[str]) -> str:
    """Name the first Pods, briefly enough for a result's reason."""
    noun = "Pod" if len(names) == 1 else "Pods"
    return f"{noun} {some(names, lambda name: shortened(name, _MAX_NAME), limit=2)}"
