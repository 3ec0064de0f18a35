"""Reads the commands out of the documentation, so that tests can type them word for word."""

import re
import textwrap
from pathlib import Path

from tests.support.servers.shipped import TOP


def blocks(page: str, heading: str, top: Path = TOP) -> list[str]:
    """Return the indented code blocks below a second-level heading of a page in docs/."""
    text = (top / "docs" / page).read_text(encoding="utf-8")
    (section,) = re.findall(rf"^## {re.escape(heading)}\n(.*?)(?=^## |\Z)", text, re.MULTILINE | re.DOTALL)
    return [textwrap.dedent(block) for block in re.findall(r"(?:^    .*\n)+", section, re.MULTILINE)]
