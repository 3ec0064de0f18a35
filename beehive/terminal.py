"""Keeps text from objects and hosts from controlling the terminal on which a command prints it."""

import re
import sys
from collections.abc import Iterable
from typing import Any, TextIO, cast

_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")


def escaped(text: str) -> str:
    """Spell out the characters that move the cursor or change the text's direction. Line feeds and tabs stay.

    The spelling is JSON's, so a JSON document keeps its meaning.
    """
    return _CONTROL.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def escaped_line(text: str) -> str:
    """Escape line feeds and tabs too, so that the text cannot pose as another row or column."""
    return escaped(text).replace("\n", "\\n").replace("\t", "\\t")


class _EscapingStream:
    """A text stream that escapes what is written to it."""

    encoding = "utf-8"
    """click would bypass a stream that is limited to ASCII."""

    def __init__(self, stream: TextIO) -> None:
        self.stream = stream

    def write(self, text: str) -> int:
        safe = escaped(text)
        try:
            self.stream.write(safe)
        except UnicodeEncodeError:
            self.stream.flush()
            self.stream.buffer.write(safe.encode())
        return len(text)

    def writelines(self, lines: Iterable[str]) -> None:
        self.write("".join(lines))

    def __getattr__(self, name: str) -> Any:
        return getattr(self.stream, name)


def escape_output() -> None:
    """Escape all text that this process prints from now on."""
    for name in ("stdout", "stderr"):
        if (stream := getattr(sys, name)) is not None:
            setattr(sys, name, _EscapingStream(unescaped(stream)))


def unescaped(stream: object) -> TextIO:
    """Return the real stream, for a display that draws with escape sequences and escapes its text itself."""
    return stream.stream if isinstance(stream, _EscapingStream) else cast(TextIO, stream)
