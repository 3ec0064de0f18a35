"""Time in which the host itself cannot reach the cloud does not count against a release, up to a limit."""

import math
import time
from collections.abc import Callable

from msgspec import Struct

from beehive.api.objects.remarks.codes import RemarkCode
from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.attempt.executor import Attempt, Part
from modules.upgrader.attempt.manual_rollback import can_revert
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record
from modules.upgrader.attempt.waiting import waiting
from modules.upgrader.host.health.cloud_link import cloud_of, is_answering, servers_of, starts_only_with_link
from modules.upgrader.host.services.process import boot_id, uptime
from modules.upgrader.pods import eviction
from modules.upgrader.pods.witness import Witness, find_witness

MAX_WAIT = 900.0
"""Seconds for one attempt. The wait must end, because a release can cut its own link."""
_TRIES_PER_TIMEOUT = 9
_USUAL_SHARE = 1 / 3
"""The cloud is first tried after this share of `probing.timeout`, so an ordinary change causes no try."""
_SAVE_INTERVAL = 30.0
_LONG_WAIT = 60.0


class LinkSection(Struct, frozen=True):
    """The part of the record that is about the link to the cloud."""

    cloud_servers: tuple[str, ...] = ()
    """The addresses of the cloud before the change, which may have replaced them with wrong ones."""
    link_wait: float = 0.0
    """The seconds that have not counted so far, in all boots."""
    tolerations: dict[str, int] = {}
    """By name, the seconds after which Pods are evicted from the unreachable Node. "" stands for unknown Pods."""
    lacked_link: bool = False
    """Whether the change has failed only for lack of the link."""


def has_waited_long(record: Record) -> bool:
    """Return whether the new version has run for so long without its link that a rollback must keep its data."""
    return record.section(LinkSection).link_wait >= _LONG_WAIT


class Link(Part):
    """The target's link to the cloud during one attempt."""

    def note(self) -> None:
        """Record the cloud's addresses and what the Pods tolerate before the change, if the target needs the cloud."""
        needs_cloud = starts_only_with_link(self.host) or not all(probe.is_local for probe in self.record.probes)
        if needs_cloud and not self.record.section(LinkSection).cloud_servers:
            self.record = self.record.with_section(
                LinkSection, cloud_servers=servers_of(self.host), tolerations=self._read_tolerations()
            )

    def _witness(self) -> Witness | None:
        """Return the witness of the Pods, if the target is what keeps their Node Ready."""
        witness = find_witness(self.host)
        return witness if witness and witness.node is self.host and witness.may_have_pods() else None

    def _read_tolerations(self) -> dict[str, int]:
        witness = self._witness()
        pods = witness.desired().assigned if witness else []
        return {"": eviction.DEFAULT_TOLERATION} if pods is None else eviction.tolerations_of(pods)

    def note_failure(self) -> None:
        """Record that the change fails for lack of the link."""
        self.record = self.record.with_section(LinkSection, lacked_link=True)

    def note_still_cut_off(self) -> None:
        """Record that the restored version has no link. If that was the change's only fault too, it is temporary."""
        is_temporary = self.record.section(LinkSection).lacked_link
        self.add_remarks((RemarkCode.LINK_DOWN if is_temporary else RemarkCode.STILL_CUT_OFF).of())

    def name_evicted(self) -> None:
        """Name the Pods that have gone during a time without the link, or that will go if it lasts."""
        section = self.record.section(LinkSection)
        names = sorted(filter(None, section.tolerations))
        is_cut_off = self.record.remarks_with(RemarkCode.LINK_DOWN, RemarkCode.STILL_CUT_OFF)
        witness = self._witness() if names and (section.link_wait or section.lacked_link or is_cut_off) else None
        if witness is None:
            return
        pods = None if is_cut_off else witness.desired().assigned
        if pods is None:
            self.remark(RemarkCode.PODS_MAY_BE_EVICTED, [f"Pod {name}" for name in names])
        else:
            left = {pod.name for pod in pods if not pod.metadata.deletion_timestamp}
            self.remark(RemarkCode.PODS_GONE, [f"Pod {name}" for name in names if name not in left])

    @property
    def seconds_waited(self) -> float:
        """The time that has not counted so far."""
        return self.record.section(LinkSection).link_wait

    def find_outage(self) -> str | None:
        """Describe the outage if no address answers, neither an earlier nor a present one."""
        servers = dict.fromkeys((*self.record.section(LinkSection).cloud_servers, *servers_of(self.host)))
        if not servers or any(is_answering(self.host, server) for server in servers):
            return None
        return f"this host cannot connect to {cloud_of(self.host)} at {next(iter(servers))}"


class LinkWait(Link):
    """Extends the deadline of a probe that needs the cloud. `say` tells what is awaited, or with "" that nothing is."""

    def __init__(self, attempt: Attempt, do_pods_pass: Callable[[], bool], say: Callable[[str], None]) -> None:
        super().__init__(attempt)
        self._do_pods_pass = do_pods_pass
        self._say = say
        self._is_waiting = False
        self._tried_at = self._saved_at = -math.inf
        self._limit = self._find_limit()

    def _find_limit(self) -> float:
        """Return the seconds that may be added to `probing.timeout` in all, so that a rollback saves the Pods."""
        record = self.record
        tolerated = eviction.seconds_to_go_back(min(record.section(LinkSection).tolerations.values(), default=None))
        since_stop = uptime() - (record.stopped_at if record.stopped_boot == boot_id() else 0.0)
        uncounted = max(0.0, since_stop - self.seconds_waited)
        return min(MAX_WAIT, tolerated - uncounted - self.host.config.probing.timeout)

    def extend(self, deadline: float) -> float:
        """Return the deadline of a probe that fails now, while the local ones pass.

        A program gets the whole of `probing.timeout` from the last time that the cloud did not answer, because it waits
        between its own tries.
        """
        timeout = self.host.config.probing.timeout
        interval = timeout / _TRIES_PER_TIMEOUT
        now = time.monotonic()
        is_late = self._is_waiting or now >= deadline - timeout * (1 - _USUAL_SHARE)
        is_due = now >= deadline or (is_late and now >= self._tried_at + interval)
        if not is_due or (left := self._limit - self.seconds_waited) <= 0:
            return deadline
        outage = self.find_outage()
        self._tried_at = now = time.monotonic()
        if outage is None or not self._do_pods_pass():
            self.end()
            return deadline
        self._is_waiting = True
        self._say(f"{outage}, and waits for up to {math.ceil(self._limit / 60)} minutes")
        extension = min(max(0.0, now + timeout - deadline), left)
        self.record = self.record.with_section(LinkSection, link_wait=self.seconds_waited + extension)
        if now >= self._saved_at + _SAVE_INTERVAL:
            self._saved_at = now
            self.attempt.save_if_possible()
        return deadline + extension

    def await_start(self, deadline: float, *, is_late: bool) -> bool:
        """Wait for a target that starts only with its link, and return whether it has started.

        Unless it `is_late` already, the wait ends once the link works, and the verification decides.
        """
        while not self._has_started():
            deadline = self.extend(deadline)
            status = self.host.status()
            has_link = self._tried_at > -math.inf and not self._is_waiting
            if time.monotonic() > deadline or not status.pid or status.restarts or (has_link and not is_late):
                return False
            time.sleep(self.host.config.probing.period)
        return True

    def _has_started(self) -> bool:
        return not self.host.status().starting and self.host.is_healthy(self.record.probes)

    def end(self) -> None:
        """Note that the cloud is no longer awaited."""
        self._is_waiting = False
        self._say("")


def start_with_link(attempt: Attempt, start_service: Callable[[], None]) -> None:
    """Start the target, and wait for its link if it cannot start without. Raises RejectedError or UnavailableError.

    The version that ran before the attempt is left starting if there is no link.
    """
    host = attempt.host
    if not (starts_only_with_link(host) and attempt.record.section(LinkSection).cloud_servers):
        start_service()
        return
    timeout = host.config.probing.timeout
    deadline = time.monotonic() + timeout
    failure = None
    try:
        start_service()
    except UnavailableError as error:
        failure = error
    with waiting(host, attempt.record.plan) as say:
        link = LinkWait(attempt, lambda: True, say)
        # The link may have returned just now.
        if link.await_start(max(deadline, time.monotonic() + timeout * _USUAL_SHARE), is_late=bool(failure)):
            return
    status = host.status()
    outage = link.find_outage() if status.pid and not status.restarts else None
    if outage is None and failure:
        raise failure
    if outage and (attempt.record.phase is Phase.START or can_revert(attempt.record)):
        link.note_failure()
        raise RejectedError(f"{host.service.name} did not start: {outage}") from failure
