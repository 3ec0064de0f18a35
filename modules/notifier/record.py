"""What each receiver has got, and which messages it is still owed. The record is stored in a ConfigMap."""

from collections.abc import Collection, Mapping, Sequence

import msgspec
from msgspec import Struct

from modules.notifier.notices import ETCD_SUBJECT, NEWS_SECONDS, Notice, about_end

CONFIG_MAP = "beehive-notifier"
_FIRST_NEWS_SECONDS = 3600.0
"""A receiver without a record gets the news of this time, so that a lost record loses no message."""


class Sent(Struct, omit_defaults=True):
    """The last message about one subject."""

    occurrence: str
    seen: int
    """When the state last called for it, to within a few hours."""
    problem: str | None = None
    """The title of a problem, whose end gets a message too."""


class Receiver(Struct, omit_defaults=True, rename="camel"):
    """The record of one URL."""

    added: int
    sent: dict[str, Sent] = {}
    error: str | None = None
    """Why its last message has failed, as the rest of a sentence about the URL."""

    def refresh(self, current: Sequence[Notice], now: float) -> None:
        """Note which messages still apply, and forget those that have not for a day."""
        for notice in current:
            if notice.needs_predecessor:
                self.sent.setdefault(notice.subject, Sent(notice.occurrence, int(now)))
            sent = self.sent.get(notice.subject)
            if sent and now > sent.seen + NEWS_SECONDS / 4:
                sent.seen = int(now)
        for subject, sent in list(self.sent.items()):
            if now > sent.seen + NEWS_SECONDS and subject != ETCD_SUBJECT:
                del self.sent[subject]

    def lacks(self, notice: Notice) -> bool:
        """Return whether the message is news to this receiver."""
        sent = self.sent.get(notice.subject)
        is_old = notice.happened_at is not None and notice.happened_at < self.added - _FIRST_NEWS_SECONDS
        if sent is None or sent.occurrence != notice.occurrence:
            return not is_old
        return notice.is_problem and sent.problem is None  # It has ended, and begins again.

    def list_ends(self, standing: Collection[str]) -> list[Notice]:
        """Return a message for each problem that it has heard of, and whose subject is not among those that stand."""
        ended = ((subject, sent) for subject, sent in self.sent.items() if subject not in standing)
        return [about_end(subject, sent.occurrence, sent.problem, standing) for subject, sent in ended if sent.problem]

    def note_sent(self, notice: Notice, now: float) -> None:
        self.sent[notice.subject] = Sent(notice.occurrence, int(now), notice.title if notice.is_problem else None)


def decode(data: Mapping[str, str]) -> dict[str, Receiver]:
    """Return the receivers in the ConfigMap's data by their IDs. A damaged record counts as none."""
    try:
        return msgspec.json.decode(data.get("receivers", ""), type=dict[str, Receiver])
    except msgspec.MsgspecError:
        return {}


def new_receiver(data: Mapping[str, str], now: float) -> Receiver:
    """Return the record of a new URL. It takes over the one record that release 0.6.0 kept for all URLs."""
    try:
        shared = msgspec.json.decode(data.get("sent", ""), type=dict[str, str])
    except msgspec.MsgspecError:
        return Receiver(int(now))
    return Receiver(0, {subject: Sent(occurrence, int(now)) for subject, occurrence in shared.items()})


def encode(receivers: Mapping[str, Receiver]) -> dict[str, str]:
    """Return the ConfigMap's data. After a downgrade, the empty `sent` keeps release 0.6.0 from repeating anything."""
    return {"receivers": msgspec.json.encode(receivers, order="sorted").decode(), "sent": ""}
