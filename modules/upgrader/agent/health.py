"""Observes the health of all targets, remembers their failures, and answers the cloud's `WatchHealth`.

The first failure after a change is saved, so that it outlives the agent and a reboot. A later one replaces it only when
the cloud asks, so a service that keeps crashing causes no further writes.

A boot, or a change of another target, may take a service down for reasons that are not its own. It then gets a grace
period in which to come back.

A change is an attempt of keadm that has touched a target's service, and `_identify` gives it a text. A question is a
`WatchHealth` that needs an answer. The answer says since when the target has run undisturbed, and has its counts.
"""

import contextlib
import logging
import time
from collections import deque
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from beehive.api.nodes.inventory import (
    CRASHES,
    FAILED_PROBES,
    HOST_RECOVERING,
    HOST_SHUTTING_DOWN,
    HOST_UNCLEAN_BOOT,
    HOST_UP,
    MAX_RECENT_FAULTS,
    Counts,
    Health,
    RecentFault,
    RunCounts,
)
from beehive.api.values.version import is_newer, same
from beehive.files import changed_at, read_bytes
from beehive.messages.tasks import WatchHealth
from modules.rules.soak.failure_history import FAULTS
from modules.upgrader.agent.guard_installer import GuardInstaller
from modules.upgrader.agent.history import HostHistory
from modules.upgrader.agent.pod_health import PodHealth
from modules.upgrader.agent.target_counts import Bursts, TargetCounts
from modules.upgrader.agent.target_health import TargetHealth
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.attempt.record import Plan, Record, host_records
from modules.upgrader.earlier.probes import named_in_failure
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import current_holder
from modules.upgrader.host.services.service import EndCause
from modules.upgrader.versions.provenance import list_changes

IDLE_INTERVAL = 15.0
"""Seconds between two observations, unless a fault has yet to be confirmed."""
_CHANGING = Health(reason="a change is in progress", host=HOST_RECOVERING)
_BOOT = "the boot"
_OTHER_CHANGE = "another change on the host"
_REBOOT = "Reboot"
_MAX_NETWORK_DELAY = 2
"""A change of the clocks' offset by up to so many seconds is put down to the network's delay, and ignored."""
_MAX_CLOCK_ERROR = 20.0
_SURPRISE_WATCH = 120.0
_MAX_EXITS = 3
_EXIT_PERIOD = 1800.0
"""A service keeps exiting if it does so this many times within this many seconds."""
_MIN_EXIT_PERIOD = 60.0
"""A short past cannot show that it did not do so before. The period then shrinks with the past, down to this."""
_QUIET_PAST = 100
"""Twice as many exits count too, if its past without any is this many times as long as its runs are now."""
_SAVED_FAILURES = 2
"""So many of a release's failures are counted on the disk at once, so that a power cut does not lose them."""
_log = logging.getLogger(__name__)


class _Failure(Struct, frozen=True):
    change: str = ""
    """Identifies the change after which the target failed."""
    text: str = ""
    at: int = 0
    """When it was noticed, by the host's clock."""
    run: str = ""
    """The `CrashDetector.judged_run` at that time, so that a restarted agent does not count the same crash again."""
    offset: int | None = None
    """By how much the cloud's clock was ahead when that was first known. The host's may be set afterwards."""
    kind: str = ""


class _Disturbance(NamedTuple):
    """Something that has happened around a target since it was last observed."""

    cause: str
    change: str
    """The target's last change before it. If there is a later one, keadm has verified the target since."""


class _LinkEvent(NamedTuple):
    """The beginning or the end of a session with the cloud."""

    at: float
    is_connected: bool
    hub_age: float | None = None
    is_planned: bool = False


class _Followed:
    """What the monitor knows about one target since that target's last change."""

    def __init__(self, host: Host, record: Record | None, saved: _Failure, examined_until: float | None) -> None:
        self.change = _identify(record)
        self.is_left_broken = bool(record and record.result and not record.result.ok)
        """Whether it has not worked since a rollback failed. Its faults are then that attempt's, and no release's."""
        self.saved = self.latest = saved if saved.change == self.change else _Failure()
        """`saved` is the failure that is on disk and is reported. `latest` is the newest one, which may not be saved
        yet. A failure from before the last change is dropped.
        """
        self.target = TargetHealth(
            host, record, has_failed=bool(self.saved.text), judged_run=self.saved.run, examined_until=examined_until
        )
        if saved.text and self.target.passed.is_new:
            self.target.passed.note("", named_in_failure(saved.text, host.probes(host.status())))
        self.pods = PodHealth(host, record)
        self.pod_doubt: str | None = None
        self.handled: WatchHealth | None = None
        """The last request for which `saved` was brought up to date."""
        self.answered: WatchHealth | None = None
        """The last question that has been answered."""
        self.steady_since = 0
        """The `Health.steady_since` of that answer."""
        self.counts: RunCounts | None = None
        """The counts of that answer, until an interruption or a failure outdates them."""
        self.has_booted = False
        """Whether its grace period follows a boot."""
        self.running_since: float | None = None
        """From when its running time has yet to be counted, or None while it does not run."""
        self.exit_times: deque[float] = deque(maxlen=_MAX_EXITS)
        self.restarts = Bursts()
        self.faults: deque[tuple[str, float]] = deque(maxlen=MAX_RECENT_FAULTS)
        """The kind and the time of its last faults."""


class HealthMonitor:
    """The health of this host's targets. `observe` runs in a worker thread, one call at a time."""

    def __init__(
        self,
        hosts: Hosts,
        now: Callable[[], float],
        clock: Callable[[], float] = time.monotonic,
        version: Callable[[str, Host], str] | None = None,
    ) -> None:
        """`version` returns a target's version, which shows a release that was installed without keadm."""
        self._version = version
        self._hosts = hosts
        self._guards = GuardInstaller()
        self._now = now
        self._clock = clock
        self._followed: dict[str, _Followed] = {}
        self._watched_until: dict[str, float] = {}
        """By target, until when on `clock` the cloud watches it. Its command probes run until then."""
        self._requests: dict[str, WatchHealth] = {}
        """By target, the cloud's last request, whether or not it needs an answer."""
        self._questions: dict[str, WatchHealth] = {}
        """By target, the last request of this session that needs an answer."""
        self._promoted: set[str] = set()
        """The targets whose promotion has yet to be noted in their counts."""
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
        self._upgrades: dict[str, Plan] = {}
        """By `Layout.target`, the last attempt that has installed a version."""
        self._own_reboots: set[str] = set()
        """The IDs of the boots that keadm has ended."""
        self._history: HostHistory | None = None
        self._link_events: deque[_LinkEvent] = deque(maxlen=100)
        """What the next observation must count."""
        self._was_changing = False
        self._latest_origin = now() - clock()
        """The highest wall time that the zero of `clock` has had. It shows that the wall clock was set back."""
        self._unexamined: dict[str, float] = {}
        """By target, after which time of the previous boot its ends have yet to be examined."""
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
        if request.is_promoted:
            self._promoted.add(name)
        if request.needs_answer:
            self._questions[name] = request

    def is_surprised(self, target: str | None) -> bool:
        """Take note that a required command probe has failed, and return whether the target still counts as working.

        The next observations run the command probes.
        """
        name = target or self._hosts.targets.default
        self._watched_until[name] = max(self._watched_until.get(name, 0.0), self._clock() + _SURPRISE_WATCH)
        return name in self._followed and self._followed[name].target.health.is_working

    def note_session(self, hub_age: float | None = None) -> None:
        """Note that a session with the cloud has begun, and drop the questions of the last one."""
        self._questions = {}
        self._steady_since = self._clock()
        self._link_events.append(_LinkEvent(self._clock(), is_connected=True, hub_age=hub_age))

    def note_lost_session(self, *, is_planned: bool) -> None:
        self._link_events.append(_LinkEvent(self._clock(), is_connected=False, is_planned=is_planned))

    def note_stop(self) -> bool:
        """Note that the agent is being stopped, and return whether the host is going down. Blocks."""
        host = self._hosts.any()
        self._is_shutting_down = host.services.is_shutting_down()
        if self._history:
            self._history.note_stop(is_shutdown=self._is_shutting_down)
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
        self.interval = IDLE_INTERVAL
        if not installed:
            return {}
        history = self._history or self._load_history(installed)
        is_host_changing = bool(is_keadm_running or changing)
        self._count_time(history, is_changing=is_host_changing or self._was_changing or has_new_attempt)
        self._was_changing = is_host_changing
        if not (changing or self._open):
            self._guards.install(installed.values())
        health_by_target = {}
        for name, host in installed.items():
            has_running_attempt = is_keadm_running and host.layout.target in self._open
            is_changing = name == changing or has_running_attempt
            is_other_changing = is_keadm_running and not is_changing

            # Every target is noted as disturbed. `_apply_disturbance` drops the note of the one that keadm has changed.
            if has_new_attempt or is_other_changing:
                last_change = _identify(earlier_records.get(host.layout.target))
                self._disturbances.setdefault(name, _Disturbance(_OTHER_CHANGE, last_change))
            if is_host_changing:
                self._steady_since = self._clock()
                self._set_examined(name, None)
            else:
                self._observe(name, host)
            health = _CHANGING if is_changing or name not in self._followed else self._describe(name)
            health_by_target[name] = self._with_host(health, history.targets.get(name) or TargetCounts())
        history.update(self._clock(), self._now())
        return health_by_target

    def _with_host(self, health: Health, counts: TargetCounts) -> Health:
        host = HOST_SHUTTING_DOWN if self._is_shutting_down else health.host
        harm, harm_repeats = counts.find_harm()
        return replace(
            health,
            host=host,
            usual_absence=counts.usual_absence,
            is_new=counts.is_new,
            repeating=counts.find_series() or "",
            harm=harm,
            harm_repeats=harm_repeats,
        )

    def _read_records(self) -> None:
        """Reload keadm's records if their directory has changed or an attempt is unfinished."""
        signature = changed_at(self._hosts.layout.records)
        if signature != self._signature or self._open or self._last_attempt is None:
            self._signature = signature
            records = host_records(self._hosts.layout).values()
            self._records = {record.target: record for record in records if _is_change(record)}
            self._open = {record.target for record in records if record.result is None}
            self._last_attempt = max((record.number for record in records), default=0)
            self._upgrades = {
                record.target: record.plan
                for record in records
                # A rollout proves settings as it does a release, so the counts begin again for them too.
                if (record.plan.changes_program or record.plan.origin) and list_changes([record])
            }
            self._own_reboots = {
                boot for record in records for boot in (record.reboot_from, record.rollback_reboot_from)
            }

    def _load_history(self, installed: Mapping[str, Host]) -> HostHistory:
        """Load the history, and give the targets their grace period if the host has just booted."""
        path = self._hosts.layout.records.with_name("boot.json")
        history = self._history = HostHistory(next(iter(installed.values())), path, self._clock(), self._own_reboots)
        if history.previous_boot:
            for name, host in installed.items():
                self._disturbances[name] = _Disturbance(_BOOT, _identify(self._records.get(host.layout.target)))
            for name, counts in history.targets.items():
                if counts.examined_until is not None:
                    self._unexamined[name] = counts.examined_until
                counts.examined_until = None
        return history

    def _count_time(self, history: HostHistory, *, is_changing: bool) -> None:
        """Count the running time and the lost links since the last observation. Beehive's own changes cause none."""
        now = self._clock()
        origin = self._now() - now
        self._latest_origin = max(self._latest_origin, origin)
        is_excused = is_changing or self._is_shutting_down
        while self._link_events:
            event = self._link_events.popleft()
            self._count_running(history, event.at)
            if event.is_connected:
                history.note_session(event.at, event.hub_age)
            else:
                history.note_loss(event.at, origin + event.at, is_planned=event.is_planned or is_excused)
        self._count_running(history, now)
        for followed in self._followed.values():
            followed.running_since = None

    def _count_running(self, history: HostHistory, until: float) -> None:
        for name, followed in self._followed.items():
            if followed.running_since is not None and until > followed.running_since:
                history.add_running_time(name, int(until) - int(followed.running_since))
                followed.running_since = until

    def _follow_release(self, name: str, host: Host) -> TargetCounts:
        """Return the target's counts, which begin again if keadm or anybody else has installed another release."""
        assert self._history
        plan = self._upgrades.get(host.layout.target)
        upgrade = f"{plan.uid} {plan.attempt} {plan.to_version}" if plan else ""
        version = self._version(name, host) if self._version else ""
        counts = self._history.targets.get(name)
        if counts is None:
            counts = self._history.targets[name] = TargetCounts(version, upgrade)
        if name in self._promoted:
            self._promoted.remove(name)
            if not counts.is_promoted:
                self._history.save_soon()
            counts.note_promotion()
        if plan and upgrade != counts.upgrade:
            # A rollout names a `previous` version if the release that it replaces has not passed its stages.
            was_abandoned = plan.origin is not None and bool(plan.origin.previous)
            went_back = plan.is_rollback or is_newer(plan.from_version, plan.to_version)
            was_withdrawn = was_abandoned or went_back
            self._history.begin_release(name, was_withdrawn=was_withdrawn, keeps_program=not plan.changes_program)
            if plan.origin and plan.origin.is_promoted and not went_back:
                counts.note_promotion()
            counts.upgrade = upgrade
            counts.version = ""
        elif version and counts.version not in ("", version) and not same(version, counts.version):
            self._history.begin_release(name, was_withdrawn=is_newer(counts.version, version))
        counts.version = version or counts.version
        return counts

    def _set_examined(self, name: str, until: float | None) -> None:
        """Note after which time a crash of the target counts. None means that it is excused for now."""
        assert self._history
        if counts := self._history.targets.get(name):
            if counts.change and (until is None) != (counts.examined_until is None):
                self._history.save_soon()
            counts.examined_until = until

    def _observe(self, name: str, host: Host) -> None:
        """Observe one target, save any failure, and answer the cloud's question once the target's state is clear."""
        record = self._records.get(host.layout.target)
        counts = self._follow_release(name, host)
        if counts.change != _identify(record):
            counts.change = _identify(record)
            counts.examined_until = None
            self._unexamined.pop(name, None)
        before = self._followed.get(name)
        has_just_changed = before is not None and before.change != counts.change
        if before is None or has_just_changed:
            self._followed[name] = _Followed(host, record, self._load(name), counts.examined_until)
        followed = self._followed[name]
        question = self._questions.get(name)
        now = self._clock()
        target = followed.target
        earlier_runs = target.runs
        boot_failure = self._apply_disturbance(name, followed, now)
        was_in_grace = target.is_in_grace
        needs_answer = question is not None and question != followed.answered
        is_watched = needs_answer or now < self._watched_until.get(name, 0.0)
        failure = target.observe(now, is_watched=is_watched, is_verified=has_just_changed, version=counts.version)
        followed.pod_doubt = followed.pods.find_doubt(now) if is_watched else None
        if was_in_grace or target.runs != earlier_runs:
            self._steady_since = now
        exits = self._count_ends(followed, counts, host, is_excused=was_in_grace)
        fault = CRASHES if boot_failure else target.fault
        failure = failure or boot_failure or exits
        followed.is_left_broken &= not target.is_running
        if not followed.is_left_broken:
            self._count_fault(followed, counts, fault, has_failed=failure is not None)
        self._remember(name, host, followed, failure, fault)
        self._set_examined(name, None if target.is_in_grace else target.crashes.examined_until)
        followed.running_since = now if target.is_running and not target.is_in_grace else None

        # A fault may still pass, so look again soon, and leave the question open until then.
        if target.is_undecided:
            self.interval = min(self.interval, host.config.probing.period)
        elif question and needs_answer:
            self._answer(name, host, question, now)

    def _count_fault(self, followed: _Followed, counts: TargetCounts, fault: str | None, *, has_failed: bool) -> None:
        assert self._history
        if fault:
            followed.faults.append((fault, self._clock()))
        if fault in FAULTS:
            counts.add(Counts(crashes=int(fault == CRASHES), failed_probes=int(fault == FAILED_PROBES)))
            followed.counts = None
        if has_failed:
            counts.note_failure()
            followed.counts = None
            if counts.failures <= _SAVED_FAILURES:
                self._history.save_soon()

    def _count_ends(self, followed: _Followed, counts: TargetCounts, host: Host, *, is_excused: bool) -> str | None:
        """Count the target's new interruptions. Return a failure if it keeps exiting, unless it did so before."""
        ends = followed.target.crashes.interruptions
        followed.target.crashes.interruptions = []
        if not ends or is_excused or host.services.is_shutting_down():
            return None
        exit_times = [end.at for end in ends if end.cause is EndCause.EXITED]
        counts.add(Counts(exits=len(exit_times)))
        now = self._clock()
        for _ in range(len(ends) - len(exit_times)):
            counts.add(Counts(restarts=1, repeated_restarts=followed.restarts.note(now, now)))
        followed.counts = None
        followed.exit_times.extend(exit_times)
        past = counts.report().past
        since = counts.since
        if not exit_times or past.exits:
            return None
        period = min(_EXIT_PERIOD, max(_MIN_EXIT_PERIOD, past.seconds / _QUIET_PAST))
        if len(followed.exit_times) == _MAX_EXITS and exit_times[-1] - followed.exit_times[0] <= period:
            return f"keeps exiting: {_MAX_EXITS} times within {_EXIT_PERIOD / 60:g} minutes"
        if since.exits >= 2 * _MAX_EXITS and _QUIET_PAST * (since.seconds + since.away) < since.exits * past.seconds:
            return f"keeps exiting: {since.exits} times since the upgrade, and never before"
        return None

    def _answer(self, name: str, host: Host, question: WatchHealth, now: float) -> None:
        """Note the answer to the cloud's question: since when, by the cloud's clock, the target has run undisturbed."""
        followed = self._followed[name]
        is_steady = not self._describe(name).is_stopped and not host.services.is_shutting_down()
        steady_seconds = now - self._steady_since if is_steady else 0.0
        followed.answered = question
        followed.steady_since = int(question.sent_at - steady_seconds)
        assert self._history
        set_back = self._latest_origin - (self._now() - self._clock())
        returned_at = self._history.returned_at
        followed.counts = replace(
            self._history.targets[name].report(),
            back_for=None if returned_at is None else int(now - returned_at),
            has_wrong_clock=max(set_back, abs(self._offset)) > _MAX_CLOCK_ERROR,
            recent=tuple(RecentFault(kind, int(now - at)) for kind, at in followed.faults),
        )

    def _apply_disturbance(self, name: str, followed: _Followed, now: float) -> str | None:
        """Begin the target's grace period if one is due. Return a crash from just before the boot, if any."""
        disturbance = self._disturbances.pop(name, None)
        if disturbance is None or disturbance.change != followed.change:
            return None
        assert self._history
        followed.target.grant_grace(disturbance.cause, now)
        followed.has_booted = disturbance.cause == _BOOT
        examined_until = self._unexamined.pop(name, None)
        if examined_until is None or self._history.previous_boot is None:
            return None
        return followed.target.crashes.find_crash_before_boot(self._history.previous_boot, examined_until)

    def _remember(self, name: str, host: Host, followed: _Followed, failure: str | None, fault: str | None) -> None:
        """Save the target's first failure, or the fact that a crash was excused.

        A later failure is saved only after a new request from the cloud.

        A crash is excused if it causes no failure, as during a grace period. Only its run is then saved.
        """
        judged_run = followed.target.crashes.judged_run
        request = self._requests.get(name)
        if failure:
            followed.latest = _Failure(followed.change, failure, int(self._now()), judged_run, kind=fault or "exits")
        elif followed.change and judged_run != followed.latest.run:  # Otherwise a restarted agent would count it.
            followed.latest = replace(followed.latest, change=followed.change, run=judged_run)
        if request and followed.latest.text and followed.latest.offset is None:
            followed.latest = replace(followed.latest, offset=self._offset)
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
        assert self._history
        is_booting = followed.has_booted and followed.target.is_in_grace
        host = HOST_UP
        if name in self._disturbances:
            host = HOST_RECOVERING
        elif followed.target.is_in_grace:
            host = HOST_UNCLEAN_BOOT if is_booting and self._history.is_unclean else HOST_RECOVERING
        offset = self._offset if saved.offset is None else saved.offset
        failed_at = saved.at + offset if saved.text else 0
        health = replace(
            followed.target.health, failure=saved.text, failed_at=failed_at, host=host, is_booting=is_booting
        )
        health = replace(health, pods=followed.pod_doubt or "", failure_kind=saved.kind)
        if followed.answered and name in self._questions:
            return replace(
                health, asked_at=followed.answered.sent_at, steady_since=followed.steady_since, counts=followed.counts
            )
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
