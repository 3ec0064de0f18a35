"""One target's running time and interruptions, since its release was installed and for some weeks before. No I/O."""

import math
from collections.abc import Iterable
from itertools import zip_longest
from typing import Any

import msgspec
from msgspec import Struct
from msgspec.structs import astuple, replace

from beehive.api import blame, proof
from beehive.api.inventory import BURST_LENGTHS, CRASHES, ChangeCounts, Counts, RunCounts
from beehive.api.proof import DAY, HOUR, INTERRUPTIONS

_WEEK = 7 * DAY
_KEPT_WEEKS = 4
_ABSENCE_STEP = 1.25
"""The usual absence is the longest one times this, rounded up to a power of it, so that it rarely changes the Node."""
_REPEATABLE = INTERRUPTIONS | {"failures": "failure"}
_SERIES = range(4, 9)
"""So many interruptions of one kind are a series if they are at most `_MAX_SPACING` apart on average, and the past
gives them less than `_MAX_CHANCE`."""
_MAX_SPACING = 3 * HOUR
_MAX_CHANCE = 1e-5
_MIN_CALM = 600
"""A series has ended after three times its spacing without another interruption, and at least so many seconds."""
_HARMS = blame.FAULTS | INTERRUPTIONS
_MIN_HARM = 8
_HARM_FACTOR = 3
"""Events other than crashes are harm from this number on, and at so many times their former rate."""


class Bursts:
    """Tells which events of one kind only continue a burst."""

    def __init__(self) -> None:
        self._began = [-math.inf] * len(BURST_LENGTHS)

    def note(self, began: float, ended: float) -> tuple[int, ...]:
        """Return for each of the `BURST_LENGTHS` 1 if the event lies within the last burst, and otherwise 0."""
        repeats = tuple(int(ended - first <= length) for first, length in zip(self._began, BURST_LENGTHS, strict=True))
        self._began = [first if repeat else began for first, repeat in zip(self._began, repeats, strict=True)]
        return repeats if any(repeats) else ()


class _Week(Struct, omit_defaults=True):
    """About a week of the host's life, or less."""

    counts: Counts = Counts()
    longest_absence: int = 0
    """The longest time between two sessions with the cloud, whether the host was off or not."""
    longest_lost_link: int = 0
    """The longest such time without a boot."""

    @property
    def length(self) -> int:
        return self.counts.seconds + self.counts.away


class TargetCounts(Struct):
    """What is stored about one target."""

    version: str = ""
    upgrade: str = ""
    """Identifies the last attempt of keadm that has installed a version."""
    since: Counts = Counts()
    weeks: list[_Week] = msgspec.field(default_factory=lambda: [_Week()])
    """The last weeks of `since`, which are the past of the next release."""
    past: list[_Week] = []
    """The weeks before this release. It is empty if no release has been installed since the counting began."""
    failures: int = 0
    failed_after: int = 0
    """The running time in `since` at the last failure."""
    recent: dict[str, list[int]] = {}
    """By kind, the running time in `since` at each of the last interruptions that may belong to a series."""
    series_ends: dict[str, int] = {}
    """By kind, the running time in `since` at which its series ends unless another interruption follows."""
    follows_series: bool = False
    """Whether the release before this one ended in a series."""
    examined_until: float | None = None
    """The `RunEnd.at` after which this boot's ends have yet to be judged. None means that they are excused."""
    change: str = ""
    """The target's last change of any kind when `examined_until` was set."""
    since_reboot: ChangeCounts | None = None
    harm_ends: dict[str, int] = {}
    """By kind of event that clearly exceeds the past, the running time in `since` until which that is reported."""
    crash_bursts: int = 0
    """How often it has crashed under this release, with the restarts of one outage counted once."""
    crash_burst_began: int = 0
    """The running time in `since` at the first crash of the last burst."""

    def note_own_reboot(self) -> None:
        """Begin the counts by which a reboot policy judges the new kernel."""
        self.since_reboot = ChangeCounts(past=_total(week.counts for week in [*self.past, *self.weeks][-_KEPT_WEEKS:]))

    def begin_release(self, *, was_withdrawn: bool) -> None:
        """Begin to count for another release. The time under a withdrawn one must not excuse its successor.

        Neither must a series of interruptions, unless two releases in a row have passed their stages with it.
        """
        has_series = self.find_series() is not None
        is_suspect = has_series and not self.follows_series
        self.follows_series = has_series and not was_withdrawn
        self.recent = {}
        self.series_ends = {}
        self.harm_ends = {}
        self.crash_bursts = 0
        if not (was_withdrawn or is_suspect):
            self.past = _join_short([*self.past, *self.weeks])[-_KEPT_WEEKS:]
        self.past = self.past or [_Week()]
        self.since = Counts()
        self.weeks = [_Week()]
        self.failures = 0
        self.failed_after = 0

    def add(self, counts: Counts) -> None:
        counts = replace(counts, detailed_seconds=counts.seconds)
        if self.weeks[-1].length >= _WEEK:
            self.weeks = [*self.weeks, _Week()][-_KEPT_WEEKS:]
        self.since = _total((self.since, counts))
        self.weeks[-1].counts = _total((self.weeks[-1].counts, counts))
        if reboot := self.since_reboot:
            since = _total((reboot.since, counts))
            reboot = replace(reboot, since=since, clean_seconds=reboot.clean_seconds + counts.seconds)
            self.since_reboot = reboot if since.seconds < _KEPT_WEEKS * _WEEK else None

        for kind in INTERRUPTIONS:
            if number := getattr(counts, kind):
                self._note_recent(kind, number)
        is_in_burst = self.crash_bursts and self.since.seconds <= self.crash_burst_began + BURST_LENGTHS[0]
        if counts.crashes > 0 and not is_in_burst:
            self.crash_bursts += 1
            self.crash_burst_began = self.since.seconds
        for kind in _HARMS:
            if self.past and getattr(counts, kind) > 0:
                self._note_harm(kind)

    def _note_harm(self, kind: str) -> None:
        """Compare the last week or two with the past. Later than that, only crashes are put down to the release."""
        lately = _total(week.counts for week in self.weeks[-2:])
        past = self.report().past
        soak = DAY if proof.is_detailed(past) else 0  # Without a soak, no burst is merged.
        count = proof.count_bursts(lately, kind, soak)
        if kind == CRASHES:
            is_harm = not blame.is_usual(count, blame.predict(kind, lately.seconds, past))
        else:
            predicted = (proof.count_bursts(past, kind, soak) + 1) * lately.seconds / max(past.seconds, DAY)
            is_early = len(self.weeks) <= 2 or self.since.seconds < self.harm_ends.get(kind, 0)
            is_harm = is_early and count >= max(_MIN_HARM, _HARM_FACTOR * predicted)
        if is_harm:  # It must not end between two of its events, or each would cause a warning.
            self.harm_ends[kind] = self.since.seconds + min(_WEEK, max(DAY, 6 * lately.seconds // count))

    def find_harm(self) -> tuple[str, bool]:
        """Return the values for `Health.harm` and `Health.harm_repeats`."""
        harms = (
            (noun, self._has_repeated(kind))
            for kind, noun in _HARMS.items()
            if self.since.seconds < self.harm_ends.get(kind, 0)
        )
        return max(harms, key=lambda harm: harm[1], default=("", False))

    def _has_repeated(self, kind: str) -> bool:
        lately: int = sum(getattr(week.counts, kind) for week in self.weeks[-3:])
        return lately > 1 and (kind != CRASHES or self.crash_bursts > 1)

    def _note_recent(self, kind: str, number: int) -> None:
        """Note interruptions, or take one back. Only a series that begins in a release's first week counts."""
        times = self.recent.get(kind, [])
        now = self.since.seconds
        previous = times[-1] if times else now
        goes_on = now < self.series_ends.get(kind, 0)
        if number < 0:
            times = times[:number]
            self.series_ends.pop(kind, None)
        elif self.past and (len(self.weeks) == 1 or goes_on):
            times = (times + [now] * number)[-_SERIES[-1] :]
        self.recent[kind] = times
        spacing = self._find_spacing(kind, times)
        if spacing is None and goes_on and number > 0:  # A series that was found ends only with a calm time.
            self.series_ends[kind] += now - previous
        elif spacing is not None:
            self.series_ends[kind] = times[-1] + max(_MIN_CALM, 3 * spacing)

    def _find_spacing(self, kind: str, times: list[int]) -> int | None:
        """Return the mean spacing of the longest series with which these interruptions end, if they do."""
        past = self.report().past
        before = past.crashes + past.failed_probes if kind == "failures" else getattr(past, kind)
        rate = (before + 1) / max(past.seconds, HOUR)
        for gaps in reversed(range(_SERIES[0] - 1, len(times))):
            span = times[-1] - times[-1 - gaps]
            if span <= gaps * _MAX_SPACING and (rate * span) ** gaps / math.factorial(gaps) < _MAX_CHANCE:
                return span // gaps
        return None

    def find_series(self) -> str | None:
        """Name the kind of interruption that keeps happening now. Running time from before cannot make up for that."""
        return next(
            (noun for kind, noun in _REPEATABLE.items() if self.since.seconds < self.series_ends.get(kind, 0)), None
        )

    def note_failure(self) -> None:
        self.failures += 1
        self._note_recent("failures", 1)
        self.failed_after = self.since.seconds
        if self.since_reboot:
            self.since_reboot = replace(self.since_reboot, failures=self.since_reboot.failures + 1, clean_seconds=0)

    def note_absence(self, seconds: int, *, has_booted: bool) -> None:
        week = self.weeks[-1]
        week.longest_absence = max(week.longest_absence, seconds)
        if not has_booted:
            week.longest_lost_link = max(week.longest_lost_link, seconds)

    def report(self) -> RunCounts:
        return RunCounts(
            since=self.since,
            past=_total(week.counts for week in self.past),
            since_reboot=self.since_reboot,
            failures=self.failures,
            clean_seconds=self.since.seconds - self.failed_after,
        )

    @property
    def is_new(self) -> bool:
        return sum(week.length for week in self._usual_weeks()) < DAY

    @property
    def usual_absence(self) -> int:
        return _with_margin(max(week.longest_absence for week in self._usual_weeks()))

    @property
    def usual_lost_link(self) -> int:
        return _with_margin(max(week.longest_lost_link for week in self._usual_weeks()))

    def _usual_weeks(self) -> list[_Week]:
        """Return the weeks that show the host's habits. A release's first week does not, as it may be the cause."""
        if self.past and len(self.weeks) == 1:
            return self.past
        return [*self.past, *self.weeks][-_KEPT_WEEKS - 1 :]


def _total(parts: Iterable[Counts]) -> Counts:
    return Counts(*map(_sum_field, zip(*map(astuple, parts), strict=True)))


def _sum_field(values: tuple[Any, ...]) -> Any:
    if isinstance(values[0], tuple):
        return tuple(map(sum, zip_longest(*values, fillvalue=0)))
    return max(0, sum(values))


def _join_short(weeks: Iterable[_Week]) -> list[_Week]:
    """Join each week that a release has cut short with the next, so that frequent releases do not shorten the past."""
    joined: list[_Week] = []
    for week in weeks:
        earlier = joined.pop() if joined and joined[-1].length < _WEEK else _Week()
        longest_absence = max(earlier.longest_absence, week.longest_absence)
        longest_lost_link = max(earlier.longest_lost_link, week.longest_lost_link)
        joined.append(_Week(_total((earlier.counts, week.counts)), longest_absence, longest_lost_link))
    return joined


def _with_margin(seconds: int) -> int:
    return int(_ABSENCE_STEP ** math.ceil(math.log(seconds, _ABSENCE_STEP) + 1)) if seconds > 0 else 0
