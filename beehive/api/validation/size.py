"""Estimate whether a job with its complete status fits within the size limit of one object."""

import msgspec

from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.nodeupgradejob import NodeEntry, NodeUpgradeJobSpec
from beehive.api.objects.reasons import ReasonCode

MAX_OBJECT_SIZE = 1024 * 1024
"""The largest stored size of a job in bytes, including its complete status."""
RESERVE = 16 * 1024
"""Bytes reserved for the status's summary fields, and for the metadata other than labels and annotations."""


def json_size(value: object) -> int:
    """Return a value's stored JSON size. Go escapes `<`, `>`, `&`, U+2028 and U+2029 with six bytes each."""
    text = msgspec.json.encode(value)
    separators = 0 if text.isascii() else text.count("\u2028".encode()) + text.count("\u2029".encode())
    html_characters = len(text) - len(text.translate(None, b"<>&"))
    # Each of `<>&` grows from one byte to six, and each separator from three bytes to six.
    return len(text) + 5 * html_characters + 3 * separators


def base_size(spec: NodeUpgradeJobSpec, meta: ObjectMeta) -> int:
    """Return a job's size in bytes without its status and the reserve. It is the same at admission and once stored.

    The key of each label and annotation counts twice, because managedFields repeats it.
    """
    texts = (*(meta.labels or {}).items(), *(meta.annotations or {}).items())
    return json_size(spec) + sum(json_size({key: value}) + len(f'"f:{key}":{{}},') for key, value in texts)


def fits(rest: int, names: tuple[str, ...], waits: bool = False) -> bool:
    """Return whether a status for these nodes can stay under 1 MiB if the rest of the object has `rest` bytes.

    Every entry gets an equal share, which must hold the longest name and an entry's mandatory fields. `waits` adds room
    for `waitSeconds`, which determines the deadline of a node that waits for a confirmation.
    """
    if not names:
        return True
    share = (MAX_OBJECT_SIZE - RESERVE - rest) // len(names)
    longest_name = max(map(len, map(msgspec.json.encode, names)))
    needed = longest_name + _MIN_ENTRY_SIZE
    if waits:
        needed += len(',"waitSeconds":604800')
    return share >= needed


_MIN_ENTRY_SIZE = len(
    msgspec.json.encode(
        NodeEntry(
            node_name="",
            phase="InProgress",
            reason_code=ReasonCode.WAITING_CONFIRMATION,
            attempt=100,
            revision=100,
            since="2026-11-29T20:31:07Z",
        )
    )
)
"""The size in bytes of an entry without its name and its optional fields."""
