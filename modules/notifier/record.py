"""What each receiver has got, and which messages it is still owed. The record is stored in a ConfigMap."""

from collections.abc import Iterable, Mapping, Sequence

import msgspec
from msgspec import Struct

from beehive.api.earlier.notifications import read_shared_record
from beehive.api.nodes import stray_agents
from beehive.text import listed
from modules.notifier.notices import HOSTS_SUBJECT, NEWS_SECONDS, SUCCESS, Notice
from modules.rules.attention.model import MAX_HOSTS

CONFIG_MAP = stray_agents.CONFIG_MAP
_FIRST_NEWS_SECONDS = 3600.0
"""A receiver without a record gets the news of this time, so that a lost record loses no message."""
_RECOVERY_SECONDS = 60.0
"""When hosts begin to recover, the others get this long before a message names those that remain."""
_CALM_SECONDS = 3600.0
"""A problem that returns within this time is flapping, and is resolved only once it has stayed away for as long."""


class Sent(Struct, omit_defaults=True):
    """The last message about one subject."""

    occurrence: str
    seen: int
    """When the state last called for it, to within a few hours."""
    problem: str | None = None
    """The title of a problem, whose end gets a message too."""
    revision: str = ""
    hosts: dict[str, int] = {}
    """When each host that it has heard of last had the problem. Each is kept for a day, so that a night is no news."""
    ended: int = 0
    """Since when the problem has been gone, or 0."""
    flaps: bool = False
    host_count: int = 0
    """How many hosts had the problem, of which `hosts` may list only some."""
    shrunk: int = 0
    """Since when fewer hosts than that have the problem, or 0."""

    def refresh(self, notice: Notice, now: float) -> None:
        self.revision = notice.revision
        self.shrunk = (self.shrunk or int(now)) if notice.host_count < self.host_count else 0
        if self.host_count > MAX_HOSTS >= notice.host_count:  # The rest of a large number have been told as a count.
            self.hosts = dict.fromkeys(notice.hosts, self.seen)
            self.host_count = notice.host_count
        if now > self.seen + NEWS_SECONDS / 4:
            self.seen = int(now)
        current = dict.fromkeys(self.hosts.keys() & notice.hosts, self.seen)
        self.hosts = {name: seen for name, seen in self.hosts.items() if now < seen + NEWS_SECONDS} | current

    def has_spread(self, notice: Notice) -> bool:
        """Return whether the problem has at least as many new hosts as ones that were told and still have it."""
        if notice.host_count > MAX_HOSTS:
            return notice.host_count >= 2 * self.host_count
        new = sum(name not in self.hosts for name in notice.hosts)
        return new > 0 and 2 * new >= len(notice.hosts)


class Receiver(Struct, omit_defaults=True, rename="camel"):
    """The record of one URL."""

    added: int
    sent: dict[str, Sent] = {}
    error: str | None = None
    """Why its last message has failed, as the rest of a sentence about the URL."""

    def refresh(self, current: Sequence[Notice], now: float) -> None:
        """Note which messages still apply, and forget those that have not for a day."""
        for notice in current:
            if sent := self.sent.get(notice.subject):
                sent.refresh(notice, now)
        for subject, sent in list(self.sent.items()):
            if now > sent.seen + NEWS_SECONDS:
                del self.sent[subject]

    def lacks(self, notice: Notice, now: float) -> bool:
        """Return whether the message is news to this receiver."""
        sent = self.sent.get(notice.subject)
        if sent and sent.problem and notice.subject.startswith(HOSTS_SUBJECT):
            return sent.has_spread(notice) and now >= sent.shrunk + _RECOVERY_SECONDS
        is_old = notice.happened_at is not None and notice.happened_at < self.added - _FIRST_NEWS_SECONDS
        if sent is None or sent.occurrence != notice.occurrence:
            return not is_old
        begins_again = notice.is_problem and sent.problem is None
        return begins_again or sent.has_spread(notice)

    def with_new_hosts(self, notice: Notice) -> Notice:
        """Begin the cause with the hosts that a problem has gained, because it may name only the first few."""
        if notice.subject.startswith(HOSTS_SUBJECT) and len(notice.hosts) == 1:  # The title names that host.
            return notice
        sent = self.sent.get(notice.subject)
        new = [name for name in notice.hosts if name not in sent.hosts] if sent and sent.hosts else []
        return notice._replace(cause=f"New: {listed(new)}. {notice.cause}") if new else notice

    def list_problems(self) -> list[Notice]:
        """Return what is recorded of the problems whose end it has not heard of."""
        return [
            Notice(subject, sent.occurrence, sent.problem, "", "", revision=sent.revision, hosts=tuple(sent.hosts))
            for subject, sent in self.sent.items()
            if sent.problem
        ]

    def settle_ends(self, ends: Iterable[Notice], now: float) -> list[Notice]:
        """Note which problems are gone, and return the messages about those ends that are due."""
        by_subject = {notice.subject: notice for notice in ends}
        due = []
        for subject, sent in self.sent.items():
            if notice := by_subject.get(subject):
                sent.ended = sent.ended or int(now)
                if not sent.flaps or notice.type != SUCCESS or now >= sent.ended + _CALM_SECONDS:
                    due.append(notice)
            elif sent.problem:
                sent.ended = 0
        return due

    def note_sent(self, notice: Notice, now: float) -> None:
        before = self.sent.get(notice.subject)
        title = notice.title if notice.is_problem else None
        goes_on = before and title and before.occurrence == notice.occurrence
        hosts = dict(list(before.hosts.items())[-MAX_HOSTS:]) if before and goes_on else {}
        hosts |= dict.fromkeys(notice.hosts, int(now))
        sent = self.sent[notice.subject] = Sent(notice.occurrence, int(now), title, notice.revision, hosts)
        sent.host_count = notice.host_count
        if before and goes_on:
            sent.flaps = before.flaps or now < before.ended + _CALM_SECONDS
        elif before and before.problem and notice.type == SUCCESS:
            sent.ended = int(now)


def decode(data: Mapping[str, str]) -> dict[str, Receiver]:
    """Return the receivers in the ConfigMap's data by their IDs. A damaged record counts as none."""
    try:
        return msgspec.json.decode(data.get("receivers", ""), type=dict[str, Receiver])
    except msgspec.MsgspecError:
        return {}


def new_receiver(data: Mapping[str, str], now: float) -> Receiver:
    """Return the record of a URL that has none."""
    shared = read_shared_record(data)
    if shared is None:
        return Receiver(int(now))
    return Receiver(0, {subject: Sent(occurrence, int(now)) for subject, occurrence in shared.items()})


def encode(receivers: Mapping[str, Receiver]) -> dict[str, str]:
    """Return the ConfigMap's data."""
    return {"receivers": msgspec.json.encode(receivers, order="sorted").decode()}
