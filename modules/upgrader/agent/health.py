"""Observes the health of all targets, remembers their failures, and answers the cloud's `WatchHealth`.

The first failure after a change is saved, so that it outlives the agent and a reboot. A later one replaces it only when
the cloud asks, so a service that keeps crashing causes no further writes.

A boot, or a change of another target, may take a service down for reasons that are not its own. It then gets a grace
period in which to come back.

A change is an attempt of keadm that has touched a target's service, and `_identify` gives it a text. A question is a
`WatchHealth` that needs an answer. The answer says since when the target has run undisturbed.
"""

import contextlib
import logging
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from beehive.api.inventory import HOST_RECOVERING, HOST_SHUTTING_DOWN, HOST_UNCLEAN_BOOT, HOST_UP, Health
from beehive.files import read_bytes
from beehive.messages.tasks import WatchHealth
from modules.upgrader.agent.boots import MAX_UNCLEAN_BOOTS, BootHistory
from modules.upgrader.agent.inventory import changed_at
from modules.upgrader.agent.target_health import TargetHealth
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.attempt.record import Record, host_records
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import current_holder

IDLE_INTERVAL = 15.0
"""Seconds between two observations, unless a fault has yet to be confirmed."""
_CHANGING = Health(reason="a change is in progress", host=HOST_RECOVERING)
_BOOT = "the boot"
_OTHER_CHANGE = "another change on the host"
_REBOOT = "Reboot"
_MAX_NETWORK_DELAY = 2
"""A change of the clocks' offset by up to so many seconds is put down to the network's delay, and ignored."""
_log = logging.getLogger(__name__)


class _Failure(Struct, frozen=True):
    change: str = ""
    """Identifies the change after which the target failed."""
    text: str = ""
    at: int = 0
    """When it was noticed, by the host's clock."""
    run: str = ""
    """The `CrashDetector.judged_run` at that time, so that a restarted agent does not count the same crash again."""


class _Disturbance(NamedTuple):
    """Something that has happened around a target since it was last observed."""

    cause: str
    change: str
    """The target's last change before it. If there is a later one, keadm has verified the target since."""


class _Followed:
    """What the monitor knows about one target since that target's last change."""

    def __init__(self, host: Host, record: Record | None, saved: _Failure) -> None:
        self.change = _identify(record)
        self.saved = self.latest = saved if saved.change == self.change else _Failure()
        """`saved` is the failure that is on disk and is reported. `latest` is the newest one, which may not be saved
        yet. A failure from before the last change is dropped.
        """
        self.target = TargetHealth(host, record, has_failed=bool(self.saved.text), judged_run=self.saved.run)
        self.handled: WatchHealth | None = None
        """The last request for which `saved` was brought up to date."""
        self.answered: WatchHealth | None = None
        """The last question that has been answered."""
        self.steady_since = 0
        """The `Health.steady_since` of that answer."""
        self.has_unclean_boot = False
        """Whether its grace period follows an unclean boot."""


class HealthMonitor:
    """The health of this host's targets. `observe` runs in a worker thread, one call at a time."""

    def __init__(self, hosts: Hosts, now: Callable[[], float], clock: Callable[[], float] = time.monotonic) -> None:
        self._hosts = hosts
        self._now = now
        self._clock = clock
        self._followed: dict[str, _Followed] = {}
        self._watched_until: dict[str, float] = {}
        """By target, until when on `clock` the cloud watches it. Its command probes run until then."""
        self._requests: dict[str, WatchHealth] = {}
        """By target, the cloud's last request, whether or not it needs an answer."""
        self._questions: dict[str, WatchHealth] = {}
        """By target, the last request of this session that needs an answer."""
        self._offset = 0
        """Seconds by which the cloud's clock is ahead of this host's."""
        self._signature: object = None
        """The inode and change time that the directory of keadm's records had when they were last read."""
        self._records: dict[str, Record] = {}
        """By `Layout.target`, the last record of an attempt that has restarted the service or left it broken."""
        self._open: set[str] = set()
        """The targets, by `Layout.target`, that have an attempt without a result."""
        self._last_attempt: int | None = None
        """The number of the host's newest record, or None before the records have been read."""
        self._boots: BootHistory | None = None
        self._disturbances: dict[str, _Disturbance] = {}
        """By target, the boot or other change for which its next observation is to grant a grace period."""
        self._steady_since = clock()
        """The last time on `clock` at which a boot, a change, a restart of a target or a new session was seen."""
        self._is_shutting_down = False
        self.interval = IDLE_INTERVAL
        """Seconds until the next observation is due."""

    def watch(self, request: WatchHealth) -> None:
        """Note a request of the cloud for the next observations."""
        name = request.target or self._hosts.targets.default
        offset = round(request.sent_at - self._now())
        if name not in self._hosts.targets.names():
            return
        if abs(offset - self._offset) > _MAX_NETWORK_DELAY:
            self._offset = offset
        self._watched_until[name] = max(self._watched_until.get(name, 0.0), self._clock() + request.seconds)
        self._requests[name] = request
        if request.needs_answer:
            self._questions[name] = request

    def forget_questions(self) -> None:
        """Drop the cloud's health questions, because a new session with the cloud has begun."""
        self._questions = {}
        self._steady_since = self._clock()

    def note_stop(self) -> bool:
        """Note that the agent is being stopped, and return whether the host is going down. Blocks."""
        host = self._hosts.any()
        self._is_shutting_down = host.services.is_shutting_down()
        if self._boots:
            self._boots.note_stop(is_shutdown=self._is_shutting_down)
        return self._is_shutting_down

    def observe(self, changing: str | None = None) -> dict[str, Health]:
        """Return the health of each installed target. `changing` names one for which keadm is being started. Blocks.

        A change of one target may stop others, so nothing is observed during it, and no question is answered.
        """
        earlier_records = self._records
        earlier_attempt = self._last_attempt
        self._read_records()
        installed = self._hosts.installed()
        is_keadm_running = bool(self._open and current_holder(self._hosts.layout.lock))
        # An empty name means the default target, whereas None means that no target is changing.
        changing = self._hosts.targets.default if changing == "" else changing

        # This also notices an attempt that has begun and ended between two observations.
        has_new_attempt = earlier_attempt not in (None, self._last_attempt)
        self._follow_boot(installed)
        self.interval = IDLE_INTERVAL
        health_by_target = {}
        for name, host in installed.items():
            has_running_attempt = is_keadm_running and host.layout.target in self._open
            is_changing = name == changing or has_running_attempt
            is_other_changing = is_keadm_running and not is_changing

            # Every target is noted as disturbed. `_apply_disturbance` drops the note of the one that keadm has changed.
            if has_new_attempt or is_other_changing:
                last_change = _identify(earlier_records.get(host.layout.target))
                self._disturbances.setdefault(name, _Disturbance(_OTHER_CHANGE, last_change))
            if is_keadm_running or changing:
                self._steady_since = self._clock()
            else:
                self._observe(name, host)
            health = _CHANGING if is_changing or name not in self._followed else self._describe(name)
            if self._is_shutting_down:
                health = replace(health, host=HOST_SHUTTING_DOWN)
            health_by_target[name] = health
        return health_by_target

    def _read_records(self) -> None:
        """Reload keadm's records if their directory has changed or an attempt is unfinished."""
        signature = changed_at(self._hosts.layout.records)
        if signature != self._signature or self._open or self._last_attempt is None:
            self._signature = signature
            records = host_records(self._hosts.layout).values()
            self._records = {record.target: record for record in records if _is_change(record)}
            self._open = {record.target for record in records if record.result is None}
            self._last_attempt = max((record.number for record in records), default=0)

    def _follow_boot(self, installed: Mapping[str, Host]) -> None:
        """Give the targets their grace period if the host has just booted, and keep the record of the boot current."""
        if not installed:
            return
        changes = {name: _identify(self._records.get(host.layout.target)) for name, host in installed.items()}
        if self._boots is None:
            path = self._hosts.layout.records.with_name("boot.json")
            self._boots = BootHistory(next(iter(installed.values())), path, self._clock())
            if self._boots.is_new:
                self._disturbances = {name: _Disturbance(_BOOT, change) for name, change in changes.items()}
        self._boots.update([change for change in changes.values() if change], self._clock())

    def _observe(self, name: str, host: Host) -> None:
        """Observe one target, save any failure, and answer the cloud's question once the target's state is clear."""
        record = self._records.get(host.layout.target)
        before = self._followed.get(name)
        has_just_changed = before is not None and before.change != _identify(record)
        if before is None or has_just_changed:
            self._followed[name] = _Followed(host, record, self._load(name))
        followed = self._followed[name]
        question = self._questions.get(name)
        now = self._clock()
        target = followed.target
        earlier_runs = target.runs
        boot_failure = self._apply_disturbance(name, followed, now)
        was_in_grace = target.is_in_grace
        needs_answer = question is not None and question != followed.answered
        is_watched = needs_answer or now < self._watched_until.get(name, 0.0)
        failure = target.observe(now, is_watched=is_watched, is_verified=has_just_changed)
        if was_in_grace or target.runs != earlier_runs:
            self._steady_since = now
        self._remember(name, host, followed, failure or boot_failure)

        # A fault may still pass, so look again soon, and leave the question open until then.
        if target.is_undecided:
            self.interval = min(self.interval, host.config.probing.period)
        elif question and needs_answer:
            self._answer(name, host, question, now)

    def _answer(self, name: str, host: Host, question: WatchHealth, now: float) -> None:
        """Note the answer to the cloud's question: since when, by the cloud's clock, the target has run undisturbed."""
        followed = self._followed[name]
        is_steady = not self._describe(name).is_stopped and not host.services.is_shutting_down()
        steady_seconds = now - self._steady_since if is_steady else 0.0
        followed.answered = question
        followed.steady_since = int(question.sent_at - steady_seconds)

    def _apply_disturbance(self, name: str, followed: _Followed, now: float) -> str | None:
        """Begin the target's grace period if one is due. Return a failure if the host keeps going down uncleanly."""
        disturbance = self._disturbances.pop(name, None)
        if disturbance is None or disturbance.change != followed.change:
            return None
        assert self._boots
        followed.target.grant_grace(disturbance.cause, now)
        followed.has_unclean_boot = disturbance.cause == _BOOT and self._boots.is_unclean
        count = self._boots.count_unclean(followed.change)
        if followed.has_unclean_boot and count >= MAX_UNCLEAN_BOOTS:
            return f"runs on a host that went down {count} times in a row without a shutdown"
        return None

    def _remember(self, name: str, host: Host, followed: _Followed, failure: str | None) -> None:
        """Save the target's first failure, or the fact that a crash was excused.

        A later failure is saved only after a new request from the cloud.

        A crash is excused if it causes no failure, as during a grace period. Only its run is then saved.
        """
        judged_run = followed.target.crashes.judged_run
        request = self._requests.get(name)
        if failure:
            followed.latest = _Failure(followed.change, failure, int(self._now()), judged_run)
        elif followed.change and judged_run != followed.latest.run:  # Otherwise a restarted agent would count it.
            followed.latest = replace(followed.latest, change=followed.change, run=judged_run)
        if followed.latest == followed.saved:
            return
        has_new_request = request is not followed.handled
        if followed.saved.text and not has_new_request:
            return
        if (followed.latest.text, followed.latest.at) != (followed.saved.text, followed.saved.at):
            _log.warning("target %s %s", name, followed.latest.text)
        followed.saved = followed.latest
        followed.handled = request
        self._save(name, host, followed.saved)

    def _describe(self, name: str) -> Health:
        """Return the target's last observed health, with its saved failure, the host's state and any answer."""
        followed = self._followed[name]
        saved = followed.saved
        host = HOST_UP
        if name in self._disturbances:
            host = HOST_RECOVERING
        elif followed.target.is_in_grace:
            host = HOST_UNCLEAN_BOOT if followed.has_unclean_boot else HOST_RECOVERING
        failed_at = saved.at + self._offset if saved.text else 0
        health = replace(followed.target.health, failure=saved.text, failed_at=failed_at, host=host)
        if followed.answered and name in self._questions:
            return replace(health, asked_at=followed.answered.sent_at, steady_since=followed.steady_since)
        return health

    def _path(self, name: str) -> Path:
        return self._hosts.layout.records.with_name("health") / f"{name}.json"

    def _load(self, name: str) -> _Failure:
        with contextlib.suppress(OSError, msgspec.MsgspecError, ValueError):
            return msgspec.json.decode(read_bytes(self._path(name)), type=_Failure)
        return _Failure()

    def _save(self, name: str, host: Host, failure: _Failure) -> None:
        try:
            host.files.directory(self._path(name).parent)
            host.files.replace(self._path(name), msgspec.json.encode(failure))
        except OSError as error:
            _log.warning("the failure of target %s is reported, but cannot be saved: %s", name, error)


def _is_change(record: Record) -> bool:
    """Return whether the attempt has ended and has touched the service.

    A reboot does not count as a change, because it does not replace a version that has failed.

    The service counts as touched if keadm has stopped it, if the attempt has succeeded, or if its rollback has failed.
    """
    result = record.result
    if result is None or record.plan.work == _REBOOT:
        return False
    return bool(record.stopped_at) or result.step == "Upgrade" or not result.ok


def _identify(record: Record | None) -> str:
    """Return a text that identifies the change which the record describes. It is empty without a record."""
    return f"{record.plan.uid} {record.plan.attempt} {record.phase.value} {record.ended}" if record else ""
