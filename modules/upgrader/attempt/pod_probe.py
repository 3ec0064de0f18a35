"""The probe that judges a change by the host's Pods. `pods/rules.py` has its rules."""

import contextlib
import time
from collections.abc import Callable, Collection, Sequence
from functools import cached_property

from msgspec import Struct
from msgspec.structs import asdict, replace

from beehive.api.objects.remarks.codes import RemarkCode
from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.attempt.change import MANUAL_LIMIT
from modules.upgrader.attempt.executor import Part
from modules.upgrader.attempt.lost_link import Link
from modules.upgrader.attempt.manual_rollback import can_revert
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.pod_volumes import PodVolumes
from modules.upgrader.attempt.record import host_records
from modules.upgrader.attempt.stopping import Stopping
from modules.upgrader.attempt.waiting import waiting
from modules.upgrader.host.health.obstacles import independent, is_rehearsal, note_unchecked, precedes_drain
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.names import keadm_log
from modules.upgrader.pods import admission, rules
from modules.upgrader.pods.deadline import Deadline, describe_wait
from modules.upgrader.pods.model import Baseline, RuntimePod, Scene
from modules.upgrader.pods.rules import GONE, HARMLESS, KILLED, Disturbance, State
from modules.upgrader.pods.witness import PROBE, Witness, find_witness, is_probed

_NEED_OTHERS = frozenset({State.STARTING, State.CRASHING, State.INITIALISING})
"""The states of a Pod that the kubelet runs, and that may only lack another Pod."""


class PodProbeSection(Struct, frozen=True):
    """The part of the record that has the Pods which must keep running, by their keys."""

    steady_pods: dict[str, RuntimePod] = {}
    pod_baseline: Baseline = Baseline()


def verified_containers(layout: Layout) -> set[str]:
    """Return the IDs of the containers that the host's earlier attempts have seen running steadily."""
    sections = (record.section(PodProbeSection) for record in host_records(layout).values())
    pods = (pod for section in sections for pod in section.steady_pods.values())
    return {container.id for pod in pods for container in pod.containers.values()}


def _observe(witness: Witness, layout: Layout) -> PodProbeSection:
    """Return the Pods that run steadily now. Raises UnavailableError if they could not be judged later."""
    steady = witness.steady(verified_containers(layout))
    desired = witness.desired()
    if not steady and desired.assigned is None:
        return PodProbeSection()
    return PodProbeSection(steady, admission.baseline_of(steady, desired, witness.read_node()))


def _check_placement(host: Host, witness: Witness, pods: PodProbeSection, *, changes_program: bool) -> list[str]:
    """Raise RejectedError if any start of the kubelet would end a Pod. Return what could not be read to tell."""
    steady = pods.steady_pods
    may_reboot = changes_program and host.config.target.reboot != "Never"
    if not steady or not (witness.node is host or may_reboot):
        return []
    if names := sorted(steady[key].name for key in pods.pod_baseline.misplaced if key in steady):
        raise RejectedError(
            f"a restart would end {rules.name_pods(names)}, whose node selector no longer matches",
            "restore the Node's label, or move such Pods first",
        )
    # A configuration update checks the limits that its edit results in.
    return witness.check_limits({}) if changes_program else []


def rehearse_placement(host: Host, *, changes_program: bool) -> None:
    """In a rehearsal, run the check of the Pods that keadm runs just before the stop."""
    witness = find_witness(host) if is_rehearsal() and not precedes_drain() and is_probed(host) else None
    if witness is None or not witness.may_have_pods():
        return
    try:
        pods = _observe(witness, host.layout)
    except UnavailableError as error:
        note_unchecked(f"whether a restart would end a Pod: {error.reason}")
        return
    with independent():
        _check_placement(host, witness, pods, changes_program=changes_program)


class _PodsError(RejectedError):
    """The Pods have not come back."""

    def __init__(self, problem: str, faults: Sequence[Disturbance] = ()) -> None:
        super().__init__(problem)
        self.names = _names(faults, set(State))
        self.is_final = any(fault.state in KILLED for fault in faults)


def _names(disturbances: Sequence[Disturbance], states: Collection[State]) -> list[str]:
    return [f"Pod {name}" for name in rules.names_in(disturbances, states)]


class PodProbe(Part):
    """The probe during one attempt."""

    @cached_property
    def _witness(self) -> Witness | None:
        return find_witness(self.host) if is_probed(self.host) else None

    @property
    def _steady(self) -> dict[str, RuntimePod]:
        return self.record.section(PodProbeSection).steady_pods

    @property
    def _baseline(self) -> Baseline:
        return self.record.section(PodProbeSection).pod_baseline

    # ---- Before the stop --------------------------------------------------------------------------------------------

    def note(self) -> None:
        """Record the Pods that run steadily before the stop, or else that the probe is ignored."""
        witness = self._witness
        if witness is None or self._steady or not witness.may_have_pods():
            return
        try:
            section = _observe(witness, self.layout)
        except UnavailableError as error:
            keadm_log.warning("probe %s already fails and is ignored: %s", PROBE, error.reason)
            self.record = replace(self.record, ignored_probes=(*self.record.ignored_probes, PROBE))
            return
        if section != PodProbeSection():
            self.record = self.record.with_section(PodProbeSection, **asdict(section))

    def check_placement(self) -> None:
        """Raise RejectedError if any start of the kubelet would end a Pod. A rollback must not call this."""
        if self._witness:
            section = self.record.section(PodProbeSection)
            unread = _check_placement(self.host, self._witness, section, changes_program=self.plan.changes_program)
            self.remark(RemarkCode.RESTART_UNCHECKED, unread)

    # ---- After a start ----------------------------------------------------------------------------------------------

    def verify(self, verify_service: Callable[[], None], *, takes_back: bool = False) -> None:
        """Verify the service, and then its Pods. Raises RejectedError, unless there is nothing left to go back to.

        `takes_back` says that the change undoes an earlier one.
        """
        link = Link(self.attempt)
        began = time.monotonic() - link.seconds_waited
        verify_service()
        began += link.seconds_waited  # The time without the cloud counts no more against the Pods than the service.
        if not self._steady:
            return
        is_forward = self.record.phase is Phase.VERIFY
        can_fail = is_forward or can_revert(self.record)
        fatal = KILLED if is_forward and not takes_back else {State.REFUSED} if can_fail else set()
        try:
            self._verify_pods(verify_service, began, fatal, own_starts=1 if can_fail else 2)
        except _PodsError as error:
            keadm_log.warning("probe %s has failed: %s", PROBE, ", ".join(error.names) or error.reason)
            if can_fail:
                change = self.plan.to_version if self.plan.changes_program else "the new configuration"
                raise RejectedError(f"with {change}, {error.reason}") from error
            if error.names:
                self._name_failed(error.names)
            else:
                self.remark(RemarkCode.PODS_UNCHECKED, [error.reason])

    def is_passing(self) -> bool:
        """Return whether no watched Pod has failed so far. One that is on its way has not."""
        if not self._steady:
            return True
        with contextlib.suppress(UnavailableError):
            if self._witness:
                _, _, disturbances = self._observe(self._witness, self._terms(own_starts=1))
                return all(one.state in HARMLESS | rules.ON_ITS_WAY | _NEED_OTHERS for one in disturbances)
        return False

    def _terms(self, own_starts: int) -> rules.Terms:
        settle = max(rules.MIN_AGE, self.host.config.soak)
        has_rebooted = bool(self.record.reboot_from or self.record.rollback_reboot_from)
        return rules.Terms(settle, 2 * settle, own_starts, has_rebooted)

    def _verify_pods(
        self, verify_service: Callable[[], None], began: float, fatal: Collection[State], own_starts: int
    ) -> None:
        witness = self._witness
        if witness is None:
            raise _PodsError("the container runtime no longer serves this host's kubelet")
        latest = began + (self.plan.timeout or MANUAL_LIMIT)
        terms = self._terms(own_starts)
        try:
            self._wait(witness, verify_service, self._deadline(began, latest, terms), terms, fatal)
        except _PodsError as error:
            if error.is_final or not (witness.is_edgecore and witness.node is self.host):
                raise
            # Where EdgeCore's start cannot be guarded, it may kill containers under a good release too.
            keadm_log.warning("%s, so EdgeCore is started once more", error.reason)
            PodVolumes(self.attempt).start(lambda: self.host.services.restart(Stopping(self.attempt).service()))
            began = time.monotonic()
            verify_service()
            terms = self._terms(own_starts + 1)
            self._wait(witness, verify_service, self._deadline(began, latest, terms), terms, fatal)

    def _deadline(self, began: float, latest: float, terms: rules.Terms) -> Deadline:
        return Deadline(began, time.monotonic(), latest, timeout=self.host.config.probing.timeout, calm=terms.calm)

    def _wait(
        self,
        witness: Witness,
        verify_service: Callable[[], None],
        deadline: Deadline,
        terms: rules.Terms,
        fatal: Collection[State],
    ) -> None:
        """Wait until the Pods run steadily, and record how they have come through. `fatal` states end the wait."""
        probing = self.host.config.probing
        run = self.host.status()
        failures = 0
        with waiting(self.host, self.plan) as say:
            while True:
                failures += 1
                is_late = time.monotonic() > deadline.at and failures >= probing.failure_threshold
                try:
                    awaited = self._look(witness, deadline, terms, fatal, is_late=is_late)
                except UnavailableError as error:
                    if is_late:
                        raise _PodsError(f"the Pods cannot be listed: {error.reason}") from error
                    awaited = "waiting for the container runtime to list the Pods"
                say(awaited)
                if (status := self.host.status()).pid != run.pid:
                    verify_service()
                    run = status
                if not awaited:
                    return
                time.sleep(probing.period)

    def _look(
        self, witness: Witness, deadline: Deadline, terms: rules.Terms, fatal: Collection[State], *, is_late: bool
    ) -> str:
        """Return what is still awaited, or else record the outcome. Raises _PodsError or UnavailableError."""
        scene, watched, disturbances = self._observe(witness, terms)
        now = time.monotonic()
        deadline.extend(disturbances, now)
        killed = [disturbance for disturbance in disturbances if disturbance.state in fatal]
        faults = [disturbance for disturbance in disturbances if disturbance.state not in GONE | HARMLESS]
        if not killed:
            if faults and not (is_late and now > deadline.at):
                return describe_wait(faults)
            if State.EVICTED in fatal and (threat := self._find_threat(witness, scene)):
                if now <= deadline.usual:
                    return "waiting to see whether the kubelet's new limits end Pods"
                self.remark(RemarkCode.PODS_AT_RISK, [threat])
        self._name_ended(disturbances)
        if killed or (faults and not _only_lack_others(watched, disturbances, faults)):
            self._forget_killed(disturbances)
            raise _PodsError(_describe(killed or faults, scene), killed or faults)
        self.remark(RemarkCode.PODS_UNREADY, _names(faults, set(State)))
        self.remark(RemarkCode.PODS_RESTARTED, _names(disturbances, {State.RETURNED}))
        # The agent goes on from here during a stage's soak.
        self.record = self.record.with_section(PodProbeSection, steady_pods=rules.updated(watched, scene))
        return ""

    def _observe(self, witness: Witness, terms: rules.Terms) -> tuple[Scene, dict[str, RuntimePod], list[Disturbance]]:
        scene = witness.observe(self._steady)
        watched, disturbances = rules.follow(self._steady, scene, self._baseline, terms)
        if witness.is_edgecore and (loaded := witness.loaded()) is not None:
            lasting = (pod for pod in watched.values() if not (pod.is_static or rules.has_ended(pod, scene)))
            disturbances += [Disturbance(pod, State.FORGOTTEN) for pod in lasting if pod.uid not in loaded]
        return scene, watched, disturbances

    def _find_threat(self, witness: Witness, scene: Scene) -> str:
        """Say why the kubelet may yet end Pods. It notices a pressure after some seconds, and a limit at some start."""
        try:
            witness.check_limits({})
        except RejectedError as error:
            return error.problem
        return "the node is under new pressure" if rules.has_new_pressure(scene, self._baseline) else ""

    def _forget_killed(self, disturbances: Sequence[Disturbance]) -> None:
        """A rollback is not blamed for the Pods that the change has ended."""
        killed = {disturbance.pod.key for disturbance in disturbances if disturbance.state in KILLED}
        left = {key: pod for key, pod in self._steady.items() if key not in killed}
        self.record = self.record.with_section(PodProbeSection, steady_pods=left)

    def _name_ended(self, disturbances: Sequence[Disturbance]) -> None:
        self._name_failed(_names(disturbances, KILLED | {State.LOST}))
        self.remark(RemarkCode.PODS_ENDED, _names(disturbances, {State.ENDED}))

    def _name_failed(self, names: Sequence[str]) -> None:
        if names:
            self.add_remarks(RemarkCode.PODS_FAILED.of(names), RemarkCode.RECREATE_PODS.of())


def _only_lack_others(
    watched: dict[str, RuntimePod], disturbances: Sequence[Disturbance], faults: Sequence[Disturbance]
) -> bool:
    """Return whether the faults may come from a Pod that Beehive's reboot has ended, and its cordon keeps away."""
    is_missing = any(pod.awaits_successor for pod in watched.values())
    has_returned = set(rules.names_in(disturbances, {State.RETURNED})) - set(rules.names_in(faults, set(State)))
    return is_missing and bool(has_returned) and all(fault.state in _NEED_OTHERS for fault in faults)


def _describe(faults: Sequence[Disturbance], scene: Scene) -> str:
    may_be_deleted = not all(scene.desired.is_known(fault.pod) for fault in faults)
    return rules.describe(faults) + (", and the list of the Node's Pods cannot be read" if may_be_deleted else "")
