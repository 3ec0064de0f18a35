"""Writes remarks into a result's message, which kubectl shows, and finds them in one.

A message separates remarks with semicolons, and each is known by its first words. No other code parses a message.
"""

import re
from collections.abc import Sequence

from beehive.api.nodes.installed_release import TEMPORARY
from beehive.api.objects.remarks.codes import NAMED_IN_TEXT, Remark, RemarkCode, combined
from beehive.api.objects.remarks.fitting import shorter_forms
from beehive.text import shortened

MAX_MESSAGE = 256
_MAX_PARTS = 256
_COUNT = re.compile(r"(?: and ([0-9][0-9,]{0,9}) more|^([0-9][0-9,]{0,9}) not named)$")
_IGNORED_SETTINGS = re.compile(r"v?[0-9]\S{0,63} ignores ")
_BY_PREFIX = {code.prefix: code for code in RemarkCode if code.prefix}
_PREFIXES = tuple(_BY_PREFIX)


def read_remarks(*messages: str) -> tuple[Remark, ...]:
    """Return the remarks in these messages."""
    parts = (part for message in messages if message for part in message.split("; ", _MAX_PARTS))
    return combined(filter(None, map(_read_remark, parts)))


def _find_unverified(part: str) -> str:
    """Return the remark on ignored probes or unverified targets, which can also follow other words."""
    for code in (RemarkCode.UNVERIFIED_TARGETS, RemarkCode.IGNORED_PROBES):
        _, heading, rest = part.partition(code.heading)
        if heading:
            return heading + rest.partition(";")[0]
    return ""


def _read_remark(part: str) -> Remark | None:
    part = _find_unverified(part) or part
    if part.startswith(_PREFIXES):
        code = next(code for prefix, code in _BY_PREFIX.items() if part.startswith(prefix))
    elif _IGNORED_SETTINGS.match(part):
        code = RemarkCode.SETTINGS_IGNORED
    else:
        return None
    listed = part.removeprefix(code.prefix) if code.has_items else ""
    version = ""
    if after_version := code.heading.partition("}")[2]:
        version, _, listed = listed.partition(after_version)
    more = 0
    if count := _COUNT.search(listed):
        more = int((count[1] or count[2]).replace(",", ""))
        listed = listed[: count.start()]
    return Remark(code.value, tuple(filter(None, listed.split(", "))), more, version)


def write_message(
    cause: str, remarks: Sequence[Remark], details: str = "", ending: str = "", *, keeps_cause: bool = False
) -> str:
    """Return `cause; remarks; details; ending` in at most `MAX_MESSAGE` characters. No heading is ever cut.

    The cause gives way to the rest, because the log repeats only the cause. It keeps a quarter of the room, or with
    `keeps_cause` all that the warnings leave. A remark that the cause already has is not repeated.
    """
    in_cause = {remark.code for remark in read_remarks(cause)}
    remarks = [remark.limited(NAMED_IN_TEXT) for remark in remarks if remark.code not in in_cause]
    listed = _fitting_text(remarks, _room_beside(cause[: MAX_MESSAGE // 4], ending))
    if keeps_cause and len(listed) > _room_beside(cause, ending):
        listed = _fitting_text([remark for remark in remarks if remark.warns], MAX_MESSAGE // 2)
    reserved = cause if keeps_cause else cause[: MAX_MESSAGE // 4]
    details = shortened(details, _room_beside(reserved, listed, ending))
    room = _room_beside(listed, details, ending)
    keeps_its_end = keeps_cause or not (listed or details)
    return _joined(shortened(cause, room) if keeps_its_end else _shortened_cause(cause, room), listed, details, ending)


def _joined(*parts: str) -> str:
    return "; ".join(filter(None, parts))


def _room_beside(*parts: str) -> int:
    return MAX_MESSAGE - sum(len(part) + len("; ") for part in parts if part)


def _fitting_text(remarks: Sequence[Remark], room: int) -> str:
    """Return the longest form that fits. If the headings of the warnings alone are too long, keep the last ones."""
    parts: list[str] = []
    for form in shorter_forms(remarks):
        parts = [remark.text() for remark in form if remark.items or remark.warns]
        if len(_joined(*parts)) <= room:
            break
    excess = len(_joined(*parts)) - room
    while parts and excess > 0:
        excess -= len(parts.pop(0)) + len("; ")
    return _joined(*parts)


def _shortened_cause(cause: str, room: int) -> str:
    """Shorten `what failed: why`. If the second part is short, it stays whole, and the first one loses its end."""
    what, _, why = cause.partition(": ")
    ending = f"…: {why}"
    if len(cause) > room and why and len(ending) <= room * 3 // 4:
        return what[: room - len(ending)] + ending
    return shortened(cause, room)


def write_temporary_fault(cause: str) -> str:
    """Return the message of a failed check which tells its reader that the fault may pass."""
    return TEMPORARY + cause
