"""The console of the displays that use colours or redraw in place."""

import sys
from collections.abc import Iterable

from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment

from beehive.terminal import escaped, unescaped


class EscapingConsole(Console):
    """A console whose own escape sequences reach the terminal, while those in the text that it shows do not."""

    def __init__(self, *, stderr: bool = False, soft_wrap: bool = False) -> None:
        file = unescaped(sys.stderr if stderr else sys.stdout)
        super().__init__(file=file, highlight=False, markup=False, emoji=False, soft_wrap=soft_wrap)

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
        for segment in super().render(renderable, options):
            yield segment if segment.control else Segment(escaped(segment.text), segment.style)
