"""Format borderless tables and wrap text to a given width."""

import textwrap
from collections.abc import Iterable, Iterator, Sequence

WIDTH = 100
_LEAST = 24
"""The minimum width for wrapping the last column. With less space, its text moves below the row."""
_BELOW = "    "


def table(
    rows: Sequence[Sequence[str]], width: int | None = WIDTH, *, screen: int | None = None, gap: int = 3
) -> list[str]:
    """Align the rows in columns. The first row is the header.

    The last column is truncated to fit `width`. If `screen` gives a terminal's width, that column is wrapped instead.
    """
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]) - 1)]
    drawn = []
    for row in rows:
        start = "".join(f"{text:<{size + gap}}" for text, size in zip(row, widths, strict=False))
        drawn += beside(start, row[-1], screen) if screen else [cut(f"{start}{row[-1]}".rstrip(), width)]
    return drawn


def beside(start: str, text: str, width: int) -> list[str]:
    """Return `start` followed by `text`, wrapping the text in its own column to fit `width`."""
    room = width - len(start)
    if len(text) <= room:
        return [f"{start}{text}".rstrip()]
    if room < _LEAST:
        return [start.rstrip(), *(f"{_BELOW}{line}" for line in textwrap.wrap(text, max(width - 4, _LEAST)))]
    first, *more = textwrap.wrap(text, room, break_on_hyphens=False)
    return [f"{start}{first}", *(f"{'':<{len(start)}}{line}" for line in more)]


def folded(lines: Iterable[str], screen: int | None, further: int = 2) -> Iterator[str]:
    """Wrap lines to the terminal width `screen`, indenting continuations by `further`. None disables wrapping."""
    for line in lines:
        if screen is None or len(line) <= screen:
            yield line
            continue
        indent = " " * (len(line) - len(line.lstrip()) + further)
        yield from textwrap.wrap(line, max(screen, len(indent) + 1), subsequent_indent=indent, break_on_hyphens=False)


def cut(text: str, width: int | None) -> str:
    """Truncate the text to `width` characters, ending with an ellipsis. None disables truncation."""
    return text if width is None or len(text) <= width else f"{text[: width - 1]}…"
