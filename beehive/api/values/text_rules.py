"""Check and quote untrusted text for the errors of validation."""

import re

_MAX_PRINTED_LENGTH = 80


def is_text(text: str, pattern: str, longest: int) -> bool:
    """Return whether the whole text matches and has at most `longest` characters. (`$` would allow a newline.)"""
    return len(text) <= longest and re.fullmatch(pattern, text) is not None


def printable(text: str) -> str:
    """Shorten untrusted text for an error message, and escape it if it is not printable."""
    cut = text if len(text) <= _MAX_PRINTED_LENGTH else f"{text[:_MAX_PRINTED_LENGTH]}…"
    return cut if cut.isprintable() else cut.encode("unicode_escape").decode()


def quoted(text: str) -> str:
    return f'"{printable(text)}"'
