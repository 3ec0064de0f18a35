"""Detect the width of the terminal that a command prints to."""

import shutil
import sys


def columns() -> int | None:
    """Return the terminal's width, or None if stdout is not a terminal and lines must not be wrapped."""
    return shutil.get_terminal_size().columns if sys.stdout.isatty() else None
