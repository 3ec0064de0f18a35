"""What the agent does for the Pods between two changes: it watches them during a soak."""

import contextlib
import math

from beehive.api.nodes.inventory import MAX_HEALTH_TEXT
from beehive.errors import UnavailableError
from beehive.text import shortened
from modules.upgrader.attempt.pod_probe import PodProbeSection
from modules.upgrader.attempt.record import Record
from modules.upgrader.host.host import Host
from modules.upgrader.pods import rules
from modules.upgrader.pods.model import Baseline, Pod, Scene
from modules.upgrader.pods.rules import Disturbance, State
from modules.upgrader.pods.witness import Witness, find_witness, is_probed

_TERMS = rules.Terms(settle=0.0, calm=rules.CALM_AGE, pause=330.0)
"""A kubelet delays the restart of a container by up to five minutes, whatever its exit code."""
_START_SECONDS = 120.0
"""How long a new Pod may take to get a container, and how often the Node's Pods are listed to find new ones."""


class _NewPods:
    """Finds a change that leaves the running Pods alone, and lets no other one start.

    The runtime knows nothing of a Pod without a sandbox. A Pod may also lack a volume or an image by its own fault,
    so one that starts clears the change. The deletion of a Pod does not, and a Pod in the host's network shows nothing
    about the others' network.
    """

    def __init__(self, before: PodProbeSection) -> None:
        self._known = {*before.pod_baseline.assigned, *before.steady_pods}
        self._has_started = self._has_network = False
        self._next_look = -math.inf
        self._waiting_since = math.inf
        self._late: dict[str, Pod] = {}

    def find_doubt(self, witness: Witness, now: float) -> str | None:
        """Name the Pods that do not start. Raises UnavailableError."""
        if not self._has_network and (self._late or now >= self._next_look):
            self._next_look = now + _START_SECONDS
            self._look(witness.observe({}), now)
        return f"new {rules.name_pods(sorted(self._late))} did not start" if self._late else None

    def _look(self, scene: Scene, now: float) -> None:
        if scene.desired.assigned is None:
            return
        new = {pod.metadata.uid: pod for pod in scene.desired.assigned if pod.metadata.uid not in self._known}
        started = [new[uid] for uid, pod in scene.running.items() if uid in new and pod.has_run]
        self._has_started |= bool(started)
        self._has_network |= any(not pod.spec.host_network for pod in started)
        waiting = [pod for pod in new.values() if self._should_start(pod) and not rules.is_pulling(pod, scene)]
        self._waiting_since = min(self._waiting_since, now) if waiting else math.inf
        late = waiting if now - self._waiting_since >= _START_SECONDS else []
        self._late = {pod.name: pod for pod in late or self._late.values() if self._should_start(pod)}

    def _should_start(self, pod: Pod) -> bool:
        is_cleared = self._has_started if pod.spec.host_network else self._has_network
        return pod.is_active and not (is_cleared or pod.is_mirror or pod.is_held)


class PodHealth:
    """Follows the Pods that have come through a target's last change, and those that the Node gets afterwards."""

    def __init__(self, host: Host, change: Record | None) -> None:
        self._host = host
        section = change.section(PodProbeSection) if change and is_probed(host) else PodProbeSection()
        self._pods = section.steady_pods
        self._baseline = section.pod_baseline
        self._new = _NewPods(section) if section.pod_baseline != Baseline() else None
        self._witness: Witness | None = None

    def find_doubt(self, now: float) -> str | None:
        """Describe the Pods that have stopped, keep crashing or do not start. Blocks."""
        if not (self._pods or self._new):
            return None
        self._witness = self._witness or find_witness(self._host)
        with contextlib.suppress(UnavailableError):
            if self._witness:
                doubt = self._compare(self._witness) or (self._new and self._new.find_doubt(self._witness, now))
                return shortened(doubt, MAX_HEALTH_TEXT) if doubt else None
        return "the container runtime does not list the Pods"

    def _compare(self, witness: Witness) -> str | None:
        """Ask the runtime even if no Pod is watched, because one that does not answer must hold the stage."""
        if not self._needs_explanation(Scene(witness.running())):  # Only then is the API server asked.
            return None
        scene = witness.observe(self._pods)
        watched, disturbances = rules.follow(self._pods, scene, self._baseline, _TERMS)
        faults = [disturbance for disturbance in disturbances if self._holds_stage(disturbance, scene)]
        at_fault = {fault.pod.key for fault in faults}
        self._pods = {
            key: pod
            for key, pod in watched.items()
            if key in at_fault or pod.awaits_successor or not rules.has_ended(pod, scene)
        }
        return rules.describe(faults) if faults else None

    def _needs_explanation(self, scene: Scene) -> bool:
        """Return whether a watched Pod is disturbed, or the runtime has a Pod that may be an awaited successor."""
        _, disturbances = rules.follow(self._pods, scene, self._baseline, _TERMS)
        known = {*self._pods, *self._baseline.assigned}
        has_new = any(pod.has_sandbox and not pod.is_static and key not in known for key, pod in scene.running.items())
        is_awaiting = any(pod.awaits_successor for pod in self._pods.values())
        return (has_new and is_awaiting) or any(one.state is not State.RETURNED for one in disturbances)

    def _holds_stage(self, disturbance: Disturbance, scene: Scene) -> bool:
        """Return whether this is a crash or a lasting stop. A controller replaces a Pod, but not under pressure."""
        pod, state = disturbance.pod, disturbance.state
        if state in rules.KILLED and pod.owner:
            successors = rules.find_successors([pod], scene.desired, self._baseline)
            return rules.has_new_pressure(scene, self._baseline) and scene.running.keys().isdisjoint(successors)
        return state in rules.KILLED | {State.STOPPED, State.CRASHING}
