"""Would a job's status fit into one object (product.md 3.2)?"""

import msgspec

from beehive.api.meta import ObjectMeta
from beehive.api.nodeupgradejob import NodeEntry, NodeUpgradeJobSpec

LARGEST_OBJECT = 1024 * 1024
"""Bytes that a job may have in the API server, its status filled (product.md 3.2)."""
RESERVE = 16 * 1024
"""For the head of the status, and for the metadata but labels and annotations."""


def weight(value: object) -> int:
    """Bytes of its JSON as the API server stores it: Go spells `<`, `>`, `&`, U+2028 and U+2029 in six each."""
    text = msgspec.json.encode(value)
    separators = 0 if text.isascii() else text.count("\u2028".encode()) + text.count("\u2029".encode())
    return 6 * len(text) - 5 * len(text.translate(None, b"<>&")) + 3 * separators


def beside(spec: NodeUpgradeJobSpec, meta: ObjectMeta) -> int:
    """Bytes of a job beside its status and the reserve: the same at admission and once it is stored.

    managedFields names each label and annotation once more.
    """
    texts = (*(meta.labels or {}).items(), *(meta.annotations or {}).items())
    return weight(spec) + sum(weight({key: value}) + len(f'"f:{key}":{{}},') for key, value in texts)


def fits(rest: int, names: tuple[str, ...], waits: bool = False) -> bool:
    """Could the status of these nodes stay under 1 MiB, where the rest of the object has `rest` bytes?

    Every entry has the same share, which must hold the longest name and what an entry always has (product.md 3.2).
    `waits`: they wait for their owners, and their deadlines follow from how long.
    """
    if not names:
        return True
    share = (LARGEST_OBJECT - RESERVE - rest) // len(names)
    return share >= max(map(len, map(msgspec.json.encode, names))) + _ALWAYS + waits * len(',"waitSeconds":604800')


_ALWAYS = len(
    msgspec.json.encode(
        NodeEntry(
            node_name="",
            phase="InProgress",
            reason_code="WaitingConfirmation",
            attempt=100,
            revision=100,
            since="2026-11-29T20:31:07Z",
        )
    )
)
"""Bytes of an entry beside its name when everything that may be left out is left out."""
