"""Scenario transcripts: each is a script of commands, with the resulting bus traffic under each command.

The transcripts (`*.txt`) are a good introduction to the system. `pytest tests/scenarios --rewrite` regenerates the
traffic; review the diff afterwards.

The commands are `host NAME VERSION [crashes=VERSION] [notready]`, `start cloud|NAME`, `kill cloud|NAME`, `job NAME
VERSION NODE… [key=value…]`, `until NAME ended`, `until NODE PHASE`, `wait SECONDS`, `cut NAME`, `connect NAME`, `status
NAME` and `swaps`. Everything runs in virtual time on the in-memory system of tests/support/fakes/simulation.py.
"""

from pathlib import Path

import pytest

from beehive.environment import Environment
from tests.support.scenarios.runner import ScenarioRunner

STORIES = sorted(Path(__file__).parent.glob("*.txt"))
_SEPARATOR = "----"


def read(text: str) -> list[tuple[str, list[str]]]:
    """Parse a transcript into (commands, traffic) pairs. A `#` comment belongs to the next command."""
    parts: list[tuple[str, list[str]]] = []
    for block in text.split("\n\n"):
        head, _, traffic = block.strip("\n").partition(f"\n{_SEPARATOR}\n")
        if head.strip():
            parts.append((head.removesuffix(f"\n{_SEPARATOR}"), traffic.splitlines()))
    return parts


def written(parts: list[tuple[str, list[str]]]) -> str:
    """Format (commands, traffic) pairs as a transcript."""
    return "\n\n".join("\n".join((head, _SEPARATOR, *traffic)) for head, traffic in parts) + "\n"


def test_transcripts_exist() -> None:
    assert len(STORIES) >= 3


@pytest.mark.virtual_time
@pytest.mark.parametrize("path", STORIES, ids=lambda path: path.stem)
async def test_transcript_matches(
    path: Path, environment: Environment, tmp_path: Path, pytestconfig: pytest.Config
) -> None:
    parts = read(path.read_text(encoding="utf-8"))
    runner = ScenarioRunner(environment, tmp_path)
    transcripts = []
    for head, _ in parts:
        lines: list[str] = []
        for command in head.splitlines():
            if not command.startswith("#"):
                lines += await runner.tell(command)
        transcripts.append((head, lines))
    await runner.simulation.stop()
    if pytestconfig.getoption("--rewrite"):
        path.write_text(written(transcripts), encoding="utf-8")
    assert transcripts == read(path.read_text(encoding="utf-8")), (
        "run pytest tests/scenarios --rewrite, and read the diff"
    )
