"""Draw the first table of `performance.md` as a chart, so that each figure is written in one place."""

import re
from html import escape
from typing import NamedTuple

from tests import TOP

_WIDTH, _LEFT, _BAR, _ROW, _TOP = 800, 300, 290, 50, 14
_OURS, _THEIRS = "#0969da", "#afb8c1"
_NUMBER = re.compile(r"[\d,]*\.?\d+")


class Row(NamedTuple):
    """One row of the table. A figure is a number with its unit."""

    title: str
    ours: str
    theirs: str
    alternative: str


def rows() -> list[Row]:
    lines = (TOP / "docs/guarantees/performance.md").read_text().partition("\n|")[2].partition("\n\n")[0].splitlines()
    plain = (re.sub(r"\[([^]]*)]\([^)]*\)", r"\1", line).replace("`", "") for line in lines[2:])
    return [Row(*(cell.strip() for cell in line.strip("|").split("|"))) for line in plain]


def _value(figure: str) -> float:
    found = _NUMBER.match(figure)
    assert found, f"{figure} does not begin with a number"
    return float(found[0].replace(",", ""))


def _bars(row: Row, top: int) -> str:
    """Draw a row's two bars, scaled to the longer one."""
    assert _NUMBER.sub("", row.ours) == _NUMBER.sub("", row.theirs), f"{row.title} needs the same unit twice"
    longest = max(_value(row.ours), _value(row.theirs))
    parts = [f'  <text x="15" y="{top + 22}">{escape(row.title)}</text>\n']
    for y, figure, name, colour in (
        (top, row.ours, "Beehive", _OURS),
        (top + 18, row.theirs, row.alternative, _THEIRS),
    ):
        width = max(1.0, _BAR * _value(figure) / longest)
        parts.append(f'  <rect x="{_LEFT}" y="{y}" width="{width:.1f}" height="16" fill="{colour}"/>\n')
        parts.append(f'  <text x="{_LEFT + width + 6:.1f}" y="{y + 13}">{escape(f"{figure}, {name}")}</text>\n')
    return "".join(parts)


def picture() -> str:
    """Return the SVG of the rows that have a number for Beehive and for an alternative."""
    drawn = [row for row in rows() if all(re.fullmatch(r"[\d,.]+ \w+", figure) for figure in (row.ours, row.theirs))]
    height = _TOP + _ROW * len(drawn)
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {_WIDTH} {height}" width="{_WIDTH}" height="{height}" '
        'font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328">\n'
        "  <title>Beehive beside its alternatives. make docs draws this from the table in performance.md.</title>\n"
        f'  <rect width="{_WIDTH}" height="{height}" rx="8" fill="#fff"/>\n'
        + "".join(_bars(row, _TOP + _ROW * number) for number, row in enumerate(drawn))
        + "</svg>\n"
    )
