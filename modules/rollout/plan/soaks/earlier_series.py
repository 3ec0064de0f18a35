"""Remember what the checks returned before the revision's first upgrade. Those series hold a stage, and fail none."""

import hashlib
import re

from msgspec.structs import replace

from beehive.api.objects import noderollout as api
from beehive.api.objects.noderollout import EarlierSeries, RolloutStatus
from beehive.environment import rfc3339
from modules.rollout.plan.model import CheckResult
from modules.rollout.plan.nodes.classify import FAILED, IN_PROGRESS, SILENT, UPDATED, Snapshot

_MAX_SERIES = 100
_ALERT_STATE = re.compile(r'alertstate="(?:pending|firing)"')


def _hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:10]


def _identify(series: str) -> str:
    """An alert that was pending and now fires is the same one."""
    return _hash(_ALERT_STATE.sub("", series))


def find(status: RolloutStatus, query: str) -> EarlierSeries:
    return (status.earlier_series or {}).get(_hash(query), EarlierSeries())


def list_new(status: RolloutStatus, query: str, result: CheckResult) -> list[str]:
    """Return the series that were not there before. If those were too many to list, only a larger number is new."""
    earlier = find(status, query)
    if _MAX_SERIES < earlier.count >= len(result.series):
        return []
    return [series for series in result.series if _identify(series) not in earlier.hashes]


def list_wanted(snapshot: Snapshot) -> list[str]:
    """Return the queries whose results show the state before the release.

    Nothing waits for those, so a first result still counts while the first nodes are in progress.
    """
    status = snapshot.status
    states = {state for by_state in snapshot.index.by_stage.values() for state, names in by_state.items() if names}
    has_soaked = any(row.soak_start_time or row.phase == api.PASSED for row in status.stages or ())
    if status.failure or has_soaked or states & {UPDATED, FAILED, SILENT}:
        return []
    queries = (check.query for stage in snapshot.stages for check in stage.checks or ())
    return [
        query for query in queries if IN_PROGRESS not in states or _hash(query) not in (status.earlier_series or ())
    ]


def update(snapshot: Snapshot) -> dict[str, EarlierSeries] | None:
    """Return the value for `status.earlierSeries`. A stage that has passed a clean soak ends its checks' excuse."""
    status = snapshot.status
    stored = status.earlier_series or {}
    wanted = list_wanted(snapshot)
    entries = {}
    ended = set()
    for stage, row in zip(snapshot.stages, status.stages or (), strict=True):
        for check in stage.checks or ():
            key = _hash(check.query)
            result = snapshot.observed.checks.get(check.query)
            if row.phase == api.PASSED and not row.promoted_time:
                ended.add(key)
            elif result and not result.error and check.query in wanted:
                hashes = tuple(sorted(map(_identify, result.series))[:_MAX_SERIES])
                entries[key] = EarlierSeries(hashes=hashes, count=len(result.series))
            elif key in stored:
                entries[key] = _note_result(stored[key], result)
    return {key: entry for key, entry in entries.items() if key not in ended} or None


def _note_result(entry: EarlierSeries, result: CheckResult | None) -> EarlierSeries:
    if result is None or result.error or not entry.count:
        return entry
    return replace(entry, clear_time=None if result.series else entry.clear_time or rfc3339(result.asked_at))
