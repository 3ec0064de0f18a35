"""Reads the commands out of the documentation, so that tests can type them word for word."""

import re
import textwrap
from pathlib import Path

from tests.support.servers.shipped import TOP

_OUTPUT = re.compile(r"^```text\n(.*?)^```", re.MULTILINE | re.DOTALL)


def pages(top: Path = TOP) -> dict[str, Path]:
    """Return the manual's pages by file name, without the design notes."""
    paths = (path for path in sorted((top / "docs").rglob("*.md")) if path.parent.name != "design")
    return {path.name: path for path in paths}


def text_of(page: str, top: Path = TOP) -> str:
    """Return the page with this file name. Its folder depends on the release whose source is in `top`."""
    return pages(top)[page].read_text(encoding="utf-8")


def _section(page: str, heading: str, top: Path) -> str:
    text = text_of(page, top)
    (section,) = re.findall(rf"^## {re.escape(heading)}\n(.*?)(?=^## |\Z)", text, re.MULTILINE | re.DOTALL)
    return section


def blocks(page: str, heading: str, top: Path = TOP) -> list[str]:
    """Return the indented code blocks below a second-level heading of a page in docs/."""
    section = _OUTPUT.sub("", _section(page, heading, top))
    return [textwrap.dedent(block) for block in re.findall(r"(?:^    .*\n)+", section, re.MULTILINE)]


def output(page: str, heading: str) -> list[str]:
    """Return the lines of output that a section shows in its `text` block."""
    (block,) = _OUTPUT.findall(_section(page, heading, TOP))
    return block.splitlines()
