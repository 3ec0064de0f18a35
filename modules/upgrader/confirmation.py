"""Stores pending upgrades and the host administrator's decisions in root-only files, so both survive restarts."""

import contextlib
from pathlib import Path

import msgspec
from msgspec import Struct

from beehive.messages.host import Waiting
from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.names import attempt_key
from modules.upgrader.redaction import reason as sentence

_WAITING = "waiting.json"


class Word(Struct, frozen=True, kw_only=True):
    """The host administrator's confirmation or rejection. A rejection is final."""

    confirmed: bool
    reason: str = ""


def wait_for(files: Files, layout: Layout, asked: Waiting) -> Waiting:
    """Record that an upgrade awaits confirmation. If this attempt is already waiting, keep its original start time.

    Decisions about other attempts are deleted: a host runs one attempt at a time, and the results of finished attempts
    are stored elsewhere.
    """
    before = waiting(layout)
    if before and (before.uid, before.attempt) == (asked.uid, asked.attempt):
        return before
    files.directory(layout.owner)
    for word in layout.owner.glob("word-*.json"):
        if word != _word(layout, asked.uid, asked.attempt):
            files.remove(word)
    files.replace(layout.owner / _WAITING, msgspec.json.encode(asked))
    return asked


def waiting(layout: Layout) -> Waiting | None:
    """Return the upgrade that awaits confirmation, if any."""
    with contextlib.suppress(OSError, msgspec.MsgspecError):
        return msgspec.json.decode((layout.owner / _WAITING).read_bytes(), type=Waiting)
    return None


def stop_waiting(files: Files, layout: Layout) -> None:
    """Record that no upgrade awaits confirmation."""
    if layout.owner.is_dir():
        files.discard(layout.owner / _WAITING)


def say(files: Files, layout: Layout, about: Waiting, *, confirmed: bool, reason: str = "") -> Word:
    """Persist a decision unless the attempt already has one, and return the one that applies. Raises OSError."""
    before = said(layout, about.uid, about.attempt)
    if before:
        return before
    word = Word(confirmed=confirmed, reason=sentence(reason))
    files.directory(layout.owner)
    files.replace(_word(layout, about.uid, about.attempt), msgspec.json.encode(word))
    return word


def said(layout: Layout, uid: str, attempt: int) -> Word | None:
    """Return the decision about this attempt, or None if there is none yet."""
    with contextlib.suppress(OSError, msgspec.MsgspecError):
        return msgspec.json.decode(_word(layout, uid, attempt).read_bytes(), type=Word)
    return None


def _word(layout: Layout, uid: str, attempt: int) -> Path:
    return layout.owner / f"word-{attempt_key(uid, attempt)}.json"
