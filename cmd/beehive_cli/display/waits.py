"""Format what a job, a rollout or a reboot policy waits for, for the commands and the page."""

from collections.abc import Iterable

from beehive.api.objects.waits import WaitStatus, with_remedy
from beehive.text import as_sentence, one_line
from beehive_cli.display.formatting import relative


def describe_waits(waits: Iterable[WaitStatus], now: float) -> list[str]:
    """Return a line for each wait, with its nodes, its reason and what to do."""
    lines = []
    for wait in map(with_remedy, waits):
        reason = as_sentence(relative(wait.message, now))
        remedy = (
            f"{as_sentence(wait.remedy).removesuffix('.')}: {wait.command}"
            if wait.command
            else as_sentence(wait.remedy)
        )
        parts = (f"{wait.subjects}:" if wait.nodes else "", reason, remedy)
        lines.append(" ".join(one_line(part) for part in parts if part))
    return lines
