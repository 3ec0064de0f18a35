"""What `--add` has established about a service, with the evidence, and what it could not establish."""

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple


class Finding(NamedTuple):
    """A path, and what shows that it has its role."""

    path: Path
    evidence: str


class Report:
    """Collects the sentences that the administrator reads beside a proposal."""

    def __init__(self) -> None:
        self.statements: list[str] = []
        self.doubts: list[str] = []
        """What could not be established, and what to do about it. A target with a doubt is not ready."""

    def state(self, finding: Finding, role: str) -> None:
        """Add a sentence such as `/etc/a.conf is configuration: the command names it.`"""
        sentence = f"{finding.path} is {role}: {finding.evidence}."
        if sentence not in self.statements:
            self.statements.append(sentence)


def outermost(findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings in their order, without repeated paths and without those that lie within another."""
    by_real_path: dict[Path, Finding] = {}
    for finding in findings:
        by_real_path.setdefault(finding.path.resolve(), finding)
    return [finding for real, finding in by_real_path.items() if by_real_path.keys().isdisjoint(real.parents)]
