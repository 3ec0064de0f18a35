"""Repeats an edit of a settings file in an older form of that file: by fields in YAML and JSON, and else by lines."""

import contextlib
import difflib
from collections.abc import Iterator

from beehive.errors import RejectedError
from modules.upgrader.kinds.configuration import document, tree

Content = bytes | None
"""None stands for a file that does not exist."""


def merge(
    name: str, verified: Content, edited: Content, older: Content, *, today: Content, adds_defaults: bool
) -> tuple[Content, bool]:
    """Return `older` with the changes from `verified` to `edited`, and whether it has all of them.

    A change *collides*, and is left out, if `older` differs from `verified` in the same place. A field that already
    has its value of `today` does not. With `adds_defaults`, neither does a field that `older` lacks.
    """
    if edited in (verified, older):
        return older, True
    if older == verified or edited is None:
        return edited, True
    if verified is None or older is None or b"\0" in verified + edited + older:
        return older, False
    if not name.endswith((".yaml", ".yml", ".json")):
        return _merge_lines(verified, edited, older)
    try:
        wanted, present = tree.load(older), tree.load(today or b"")
        changes = list(tree.differences(tree.load(verified), tree.load(edited)))
    except tree.UnusableError:
        return _merge_lines(verified, edited, older)
    is_whole = True
    with contextlib.suppress(RejectedError):  # The older file has another structure, or cannot be rewritten.
        for keys, old, new in changes:
            value = tree.entry(wanted, keys)
            if tree.same(value, old) or (adds_defaults and value is None):
                wanted = tree.put(wanted, keys, new)
            elif not (tree.same(value, new) or tree.same(value, tree.entry(present, keys))):
                is_whole = False
        return document.rewrite(older, wanted), is_whole
    return older, False


def _merge_lines(verified: bytes, edited: bytes, older: bytes) -> tuple[bytes, bool]:
    lines = verified.split(b"\n")
    back = list(_hunks(lines, older.split(b"\n")))
    edits = [hunk for hunk in _hunks(lines, edited.split(b"\n")) if hunk not in back]
    apart = [edit for edit in edits if not any(edit[0] < end and start < edit[1] for start, end, _ in back)]
    for start, end, replacement in sorted((*back, *apart), reverse=True):
        lines[start:end] = replacement
    return b"\n".join(lines), len(apart) == len(edits)


def _hunks(old: list[bytes], new: list[bytes]) -> Iterator[tuple[int, int, list[bytes]]]:
    """Yield each changed range of the old lines with its replacement. Lines that pair up are yielded one by one."""
    for tag, start, end, first, last in difflib.SequenceMatcher(None, old, new).get_opcodes():
        if tag == "replace" and end - start == last - first:
            yield from ((start + at, start + at + 1, [line]) for at, line in enumerate(new[first:last]))
        elif tag != "equal":
            yield start, end, new[first:last]
