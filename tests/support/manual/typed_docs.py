"""Read the commands of a documentation page."""

from tests.support.manual import docs

NEEDS_A_CLUSTER = ("rollout status", " exec ")


def blocks(paper: str, title: str) -> list[str]:
    """Return the code blocks below a heading, without the lines that need a complete cluster."""
    return [
        "".join(line for line in block.splitlines(keepends=True) if not any(term in line for term in NEEDS_A_CLUSTER))
        for block in docs.blocks(paper, title)
    ]
