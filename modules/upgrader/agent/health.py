"""Observes the health of all targets, remembers their failures, and answers the cloud's `WatchHealth`.

The first failure after a change is saved, so that it outlives the agent and a reboot. A later one replaces it only when
the cloud asks, so a service that keeps crashing causes no further writes.
"""

import contextlib
import logging
import time
from collections.abc import Callable
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from beehive.api.inventory import Health
from beehive.messages.tasks import WatchHealth
from modules.upgrader.agent.inventory import changed_at
from modules.upgrader.agent.target_health import TargetHealth
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.attempt.record import Record, host_records
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import current_holder

IDLE_INTERVAL = 15.0
"""Seconds between two observations, unless a fault has yet to be confirmed."""
_CHANGING = Health(reason="a change is in progress")
_REBOOT = "Reboot"
_log = logging.getLogger(__name__)


class _Failure(Struct, frozen=True):
    change: str = ""
    """Identifies the change after which the target failed."""
    text: str = ""
    at: int = 0
    """When it was noticed, by the host's clock."""
    run: str = ""


class _Followed:
    """One target since one change."""

    def __init__(self, host: Host, record: Record | None, saved: _Failure) -> None:
        self.change = _identify(record)
        self.saved = self.latest = saved if saved.change == self.change else _Failure()
        self.target = TargetHealth(host, record, has_failed=bool(self.saved.text), crashed_run=self.saved.run)
        self.handled: WatchHealth | None = None
        """The last request for which `saved` was brought up to date."""
        self.answered: WatchHealth | None = None


class HealthMonitor:
    """The health of this host's targets. `observe` runs in a worker thread, one call at a time."""

    def __init__(self, hosts: Hosts, now: Callable[[], float], clock: Callable[[], float] = time.monotonic) -> None:
        self._hosts, self._now, self._clock = hosts, now, clock
        self._followed: dict[str, _Followed] = {}
        self._watched_until: dict[str, float] = {}
        self._requests: dict[str, WatchHealth] = {}
        self._questions: dict[str, WatchHealth] = {}
        """By target, the last request of this session that needs an answer."""
        self._offset = 0
        """Seconds by which the cloud's clock is ahead of this host's."""
        self._signature: object = None
        self._records: dict[str, Record] = {}
        """By `Layout.target`, the last record of an attempt that has restarted the service or left it broken."""
        self._open: set[str] = set()
        self.interval = IDLE_INTERVAL
        """Seconds until the next observation is due."""

    def watch(self, request: WatchHealth) -> None:
        """Note a request of the cloud for the next observations."""
        name, offset = request.target or self._hosts.targets.default, round(request.sent_at - self._now())
        if name not in self._hosts.targets.names():
            return
        self._offset = offset if abs(offset - self._offset) > 2 else self._offset  # Less is the network's delay.
        self._watched_until[name] = max(self._watched_until.get(name, 0.0), self._clock() + request.seconds)
        self._requests[name] = request
        if request.needs_answer:
            self._questions[name] = request

    def forget_questions(self) -> None:
        """Begin a new session, for which the answers of the last one say nothing."""
        self._questions = {}

    def observe(self, changing: str | None = None) -> dict[str, Health]:
        """Return the health of each installed target. `changing` names one for which keadm is being started. Blocks.

        A change of one target may stop others, so nothing is observed during it, and no question is answered.
        """
        self._read_records()
        is_busy = bool(self._open and current_holder(self._hosts.layout.lock))
        changing = self._hosts.targets.default if changing == "" else changing
        found, self.interval = {}, IDLE_INTERVAL
        for name, host in self._hosts.installed().items():
            if name == changing or (is_busy and host.layout.target in self._open):
                found[name] = _CHANGING
            elif is_busy or changing:
                found[name] = self._describe(name) if name in self._followed else _CHANGING
            else:
                self._observe(name, host)
                found[name] = self._describe(name)
        return found

    def _read_records(self) -> None:
        signature = changed_at(self._hosts.layout.records)
        if signature != self._signature or self._open:
            self._signature, records = signature, host_records(self._hosts.layout).values()
            self._records = {one.target: one for one in records if _is_change(one)}
            self._open = {one.target for one in records if one.result is None}

    def _observe(self, name: str, host: Host) -> None:
        record, before = self._records.get(host.layout.target), self._followed.get(name)
        if before is None or before.change != _identify(record):
            self._followed[name] = _Followed(host, record, self._load(name))
        one, question, now = self._followed[name], self._questions.get(name), self._clock()
        is_watched = now < self._watched_until.get(name, 0.0) or question not in (None, one.answered)
        if text := one.target.observe(now, is_watched=is_watched, is_verified=before not in (None, one)):
            one.latest = _Failure(one.change, text, int(self._now()), one.target.crashed_run)
        request = self._requests.get(name)
        if one.latest != one.saved and (not one.saved.text or request is not one.handled):
            one.saved, one.handled = one.latest, request
            self._save(name, host, one.saved)
        if one.target.is_undecided:
            self.interval = min(self.interval, host.config.probing.period)
        else:
            one.answered = question

    def _describe(self, name: str) -> Health:
        one = self._followed[name]
        asked_at = one.answered.sent_at if one.answered and name in self._questions else 0
        failed_at = one.saved.at + self._offset if one.saved.text else 0
        return replace(one.target.health, failure=one.saved.text, failed_at=failed_at, asked_at=asked_at)

    def _path(self, name: str) -> Path:
        return self._hosts.layout.records.with_name("health") / f"{name}.json"

    def _load(self, name: str) -> _Failure:
        with contextlib.suppress(OSError, msgspec.MsgspecError, ValueError):
            return msgspec.json.decode(self._path(name).read_bytes(), type=_Failure)
        return _Failure()

    def _save(self, name: str, host: Host, failure: _Failure) -> None:
        _log.warning("target %s %s", name, failure.text)
        try:
            host.files.directory(self._path(name).parent)
            host.files.replace(self._path(name), msgspec.json.encode(failure))
        except OSError as error:
            _log.warning("the failure of target %s is reported, but cannot be saved: %s", name, error)


def _is_change(record: Record) -> bool:
    """Return whether the attempt has ended and has touched the service. A reboot replaces nothing that has failed."""
    result = record.result
    if result is None or record.plan.work == _REBOOT:
        return False
    return bool(record.stopped_at) or result.step == "Upgrade" or not result.ok


def _identify(record: Record | None) -> str:
    return f"{record.plan.uid} {record.plan.attempt} {record.phase.value} {record.ended}" if record else ""
