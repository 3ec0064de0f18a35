"""Tables and sentences for people: no borders, capital headers, fitted to a width. Pure."""

import textwrap
from collections.abc import Iterable, Iterator, Sequence

WIDTH = 100
_LEAST = 24
"""A last column that is narrower is not worth folding: its text goes below the line."""
_BELOW = "    "


def table(
    rows: Sequence[Sequence[str]], width: int | None = WIDTH, *, screen: int | None = None, gap: int = 3
) -> list[str]:
    """The rows in columns, the first being the header; the last column is cut with an ellipsis where it is too long.
    On a terminal of `screen` columns nothing is cut: the last column goes on below itself."""
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]) - 1)]
    drawn = []
    for row in rows:
        start = "".join(f"{text:<{size + gap}}" for text, size in zip(row, widths, strict=False))
        drawn += beside(start, row[-1], screen) if screen else [cut(f"{start}{row[-1]}".rstrip(), width)]
    return drawn


def beside(start: str, text: str, width: int) -> list[str]:
    """`start` and then `text`, which goes on below itself where it is too long for a line of `width` characters."""
    room = width - len(start)
    if len(text) <= room:
        return [f"{start}{text}".rstrip()]
    if room < _LEAST:
        return [start.rstrip(), *(f"{_BELOW}{line}" for line in textwrap.wrap(text, max(width - 4, _LEAST)))]
    first, *more = textwrap.wrap(text, room, break_on_hyphens=False)
    return [f"{start}{first}", *(f"{'':<{len(start)}}{line}" for line in more)]


def folded(lines: Iterable[str], screen: int | None, further: int = 2) -> Iterator[str]:
    """The lines, broken between words for a terminal of `screen` columns, what follows that much further in; as they
    are where there is no terminal."""
    for line in lines:
        if screen is None or len(line) <= screen:
            yield line
            continue
        indent = " " * (len(line) - len(line.lstrip()) + further)
        yield from textwrap.wrap(line, max(screen, len(indent) + 1), subsequent_indent=indent, break_on_hyphens=False)


def cut(text: str, width: int | None) -> str:
    """The text, or as much of it as fits, and an ellipsis."""
    return text if width is None or len(text) <= width else f"{text[: width - 1]}…"
