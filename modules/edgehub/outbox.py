"""The in-memory outbox, which holds the newest unacknowledged report for each (uid, attempt).

Each report is a full snapshot, so a newer one replaces an older one. A report is removed once the cloud acknowledges
its revision or a later one.
"""

from collections.abc import Iterable

from msgspec import Struct, field
from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import ActionResult
from beehive.messages import wire
from beehive.messages.tasks import ReportAck, TaskReport

Key = tuple[str, int]


class Kept(Struct, frozen=True, omit_defaults=True):
    """A report as stored in the journal."""

    report: TaskReport
    sent: int = field(default=0, name="said")
    """The number of its results already sent to a KubeEdge CloudCore, which does not acknowledge them."""


def key(message: TaskReport | ReportAck) -> Key:
    """Return the (uid, attempt) that a report or acknowledgement refers to."""
    return message.uid, message.attempt


def record(of: Key) -> str:
    """Return the name of a report's journal record."""
    uid, attempt = of
    return f"report-{uid}-{attempt}"


class Outbox:
    """The unacknowledged reports, oldest attempt first."""

    def __init__(self, kept: Iterable[Kept] = ()) -> None:
        self._kept: dict[Key, Kept] = {key(entry.report): entry for entry in kept}

    def __len__(self) -> int:
        return len(self._kept)

    def put(self, report: TaskReport) -> Kept | None:
        """Add a report and return the record to persist, or None if an equal or newer revision is already held."""
        former = self._kept.get(key(report))
        if former is not None and not _replaces(report, former.report):
            return None
        entry = Kept(report, _already_sent(former, report))
        self._kept[key(report)] = entry
        return entry

    def seen(self, seen: ReportAck) -> bool:
        """Apply an acknowledgement, and return whether it removed the report."""
        kept = self._kept.get(key(seen))
        if kept is None or kept.report.revision > seen.revision:
            return False
        del self._kept[key(seen)]
        return True

    def all(self) -> tuple[TaskReport, ...]:
        """Return all unacknowledged reports."""
        return tuple(kept.report for kept in self._kept.values())

    # ---- KubeEdge's CloudCore, which sends no acknowledgements ------------------------------------------------------

    def unsent(self, of: Key) -> tuple[TaskReport, ActionResult] | None:
        """Return the newest report and its first unsent result, or None if all results were sent."""
        kept = self._kept.get(of)
        if kept is None:
            return None
        remaining = wire.legacy_results(kept.report)[kept.sent :]
        return (kept.report, remaining[0]) if remaining else None

    def mark_sent(self, of: Key) -> Kept:
        """Count one more result as sent, and return the record to persist."""
        kept = self._kept[of]
        updated = self._kept[of] = replace(kept, sent=kept.sent + 1)
        return updated

    def over(self, of: Key) -> ReportAck | None:
        """Return a synthetic acknowledgement once all results were sent and the attempt is no longer running."""
        kept = self._kept.get(of)
        if kept is None or self.unsent(of):
            return None
        report = kept.report
        is_running = bool(report.action) and not report.final
        if is_running:
            return None
        return ReportAck(job=report.job, uid=report.uid, attempt=report.attempt, revision=report.revision)


def _replaces(report: TaskReport, former: TaskReport) -> bool:
    """Return whether a report is the newer one. After a damaged journal, a result has revision 1 again."""
    follows_damage = report.final and report.revision == 1 and not former.final
    return follows_damage or report.revision > former.revision


def _already_sent(former: Kept | None, report: TaskReport) -> int:
    """Return how many of the results already sent are also a prefix of the newer report's results.

    A CloudCore gets each result of an attempt as a message of its own. When a newer report replaces `former`, sending
    continues after the results that both have in common.
    """
    if former is None:
        return 0
    sent_results = wire.legacy_results(former.report)[: former.sent]
    count = 0
    for sent, current in zip(sent_results, wire.legacy_results(report), strict=False):
        if sent != current:
            break
        count += 1
    return count
