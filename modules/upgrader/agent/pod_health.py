"""What the agent does for the Pods between two changes: it watches them during a soak."""

import contextlib

from beehive.api.nodes.inventory import MAX_HEALTH_TEXT
from beehive.errors import UnavailableError
from beehive.text import shortened
from modules.upgrader.attempt.pod_probe import PodProbeSection
from modules.upgrader.attempt.record import Record
from modules.upgrader.host.host import Host
from modules.upgrader.pods import rules
from modules.upgrader.pods.model import Scene
from modules.upgrader.pods.rules import Disturbance, State
from modules.upgrader.pods.witness import Witness, find_witness, is_probed

_TERMS = rules.Terms(settle=0.0, calm=rules.CALM_AGE, pause=330.0)
"""A kubelet delays the restart of a container by up to five minutes, whatever its exit code."""


class PodHealth:
    """Follows the Pods that have come through a target's last change."""

    def __init__(self, host: Host, change: Record | None) -> None:
        self._host = host
        section = change.section(PodProbeSection) if change and is_probed(host) else PodProbeSection()
        self._pods = section.steady_pods
        self._baseline = section.pod_baseline
        self._witness: Witness | None = None

    def find_doubt(self) -> str | None:
        """Describe the Pods that have stopped or keep crashing. Blocks."""
        if not self._pods:
            return None
        self._witness = self._witness or find_witness(self._host)
        with contextlib.suppress(UnavailableError):
            if self._witness:
                return self._compare(self._witness)
        return "the container runtime does not list the Pods"

    def _compare(self, witness: Witness) -> str | None:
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
        return shortened(rules.describe(faults), MAX_HEALTH_TEXT) if faults else None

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
