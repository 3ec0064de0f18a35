"""Persists the outbox as one journal record per report."""

import logging
from collections import Counter

from beehive.journal import Journal
from modules.edgehub.outbox import Kept, Key, key, record

log = logging.getLogger(__name__)


class OutboxStore:
    """The outbox's storage. Write errors are only logged and counted, as taskmanager holds the authoritative record."""

    def __init__(self, journal: Journal, counters: Counter[str]) -> None:
        self._journal = journal
        self._counters = counters

    def load(self) -> list[Kept]:
        """Return the reports that were unacknowledged when the previous process exited."""
        names = filter(lambda name: name.startswith("report-"), self._journal.keys())
        records = (self._journal.load(name, Kept) for name in names)
        return [kept for kept in records if kept is not None]

    def save(self, kept: Kept) -> None:
        """Persist a report."""
        try:
            self._journal.save(record(key(kept.report)), kept)
        except OSError as error:
            self._log_failure(error)

    def forget(self, of: Key) -> None:
        """Delete an acknowledged report."""
        try:
            self._journal.forget(record(of))
        except OSError as error:
            self._log_failure(error)

    def _log_failure(self, error: OSError) -> None:
        self._counters["journal_failures"] += 1
        log.warning("cannot save a report: %s", error)
