"""When a node's certificate is renewed. Pure.

Laws: never before 70 % of its life and always by 90 %, at a moment of the node's own, so that a fleet that joined
together does not renew together; when the cloud has another CA, within ten minutes; never by a clock that must be
wrong; after its end only a token helps. A new certificate says what time it is: who has a clock that stays behind
gets one, and who finds its clock wrong by one counts the time from there.
"""

import re
from collections.abc import Sequence
from enum import Enum

from msgspec import Struct

from modules.edgehub.identity import About

_PORT = re.compile(r":\d+$")
TO_BE_SET = 600.0
"""Seconds after the start in which a clock that is behind may still be set; up to twice as many, by the node's draw."""
_FROM, _TO = 0.7, 0.9
_AFTER_ROTATION = 600.0
"""Seconds over which a fleet spreads itself when the cloud's CA changed."""


class What(Enum):
    """What to do about it now."""

    WAIT = "it is good"
    RENEW = "renew it with itself"
    JOIN = "it has expired: join again"
    EITHER = "nobody knows how old it is: renew it, or else join again"


class OtherCa(Struct, frozen=True):
    """The cloud says that its CA is another than ours."""

    digest: str
    since: float
    """Seconds since the epoch."""


def due(about: About, draw: float, other: OtherCa | None = None) -> float:
    """When to renew, in seconds since the epoch; `draw` from [0, 1) is the node's own."""
    at = about.begins + (about.ends - about.begins) * (_FROM + (_TO - _FROM) * draw)
    if other is not None and other.digest != about.ca:
        return min(at, other.since + _AFTER_ROTATION * draw)
    return at


def made_at(about: About) -> float:
    """About when the cloud made it: it lets a certificate begin an hour earlier, a short one a tenth of its life."""
    return about.begins + min(3600.0, (about.ends - about.begins) / 10)


def is_wrong(now: float, new: About) -> bool:
    """A clock that says `now` when this certificate has just been made is too far off to renew it by."""
    return now < new.begins or now - made_at(new) > 2.0 + (new.ends - new.begins) / 20


def decide(about: About, now: float, draw: float, other: OtherCa | None = None, running: float = 0.0) -> What:
    """What to do at `now`, `running` seconds after the start."""
    if not about.ends:
        return What.WAIT
    if now < about.begins:
        return What.EITHER if running > TO_BE_SET * (1 + draw) else What.WAIT
    if now >= about.ends:
        return What.JOIN
    return What.RENEW if now >= due(about, draw, other) else What.WAIT


def places(cloud: str, servers: Sequence[str]) -> list[str]:
    """Where to ask, in order: at the URL `cloud`, then at its port of each of `servers`; only a leader answers."""
    cloud = cloud.rstrip("/")
    port = _PORT.search(cloud)
    others = (f"https://{_PORT.sub('', server)}{port[0] if port else ''}" for server in servers)
    return list(dict.fromkeys((cloud, *others))) if cloud else [cloud]
