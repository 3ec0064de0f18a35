"""What a check finds, and how that is printed."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Literal

from msgspec import Struct

from beehive_cli.display.formatting import hanging_indent
from modules.upgrader.redaction import one_line, without_secrets

Level = Literal["ok", "unknown", "warning", "error"]
"""`unknown` is for a check that could not be made. Only `error` makes the command fail."""


class Finding(Struct, frozen=True):
    """One result of a check."""

    check: str
    level: Level
    message: str
    fix: str = ""
    """The command that fixes it or shows more, or else what to change."""


class Check:
    """Makes the findings of one check. Their text may come from hosts and servers, so it is cleaned here."""

    def __init__(self, name: str) -> None:
        self.name = name

    def ok(self, message: str, fix: str = "") -> Finding:
        return self._finding("ok", message, fix)

    def unknown(self, message: str, fix: str = "") -> Finding:
        return self._finding("unknown", message, fix)

    def warning(self, message: str, fix: str) -> Finding:
        return self._finding("warning", message, fix)

    def error(self, message: str, fix: str) -> Finding:
        return self._finding("error", message, fix)

    def or_ok(self, findings: Iterable[Finding], message: str) -> list[Finding]:
        """Return the findings, or one that says that all is well if there are none."""
        return list(findings) or [self.ok(message)]

    def _finding(self, level: Level, message: str, fix: str) -> Finding:
        return Finding(self.name, level, without_secrets(one_line(message)), one_line(fix))


class Report(Struct, frozen=True):
    """The output of `-o json`."""

    healthy: bool
    """Whether no finding is an error."""
    findings: Sequence[Finding]


def report_of(findings: Sequence[Finding]) -> Report:
    """Return the findings with their verdict."""
    return Report(all(finding.level != "error" for finding in findings), findings)


def lines(findings: Sequence[Finding], screen: int | None) -> Iterator[str]:
    """Yield the findings as text. A fix is never wrapped, so that it can be copied."""
    width = max((len(finding.check) for finding in findings), default=0) + 2
    for finding in findings:
        level = finding.level.upper() if finding.level in ("warning", "error") else finding.level
        start = f"{level:<9}{finding.check:<{width}}"
        if screen:
            yield from hanging_indent(start, finding.message, screen)
        else:
            yield start + finding.message
        if finding.fix:
            yield f"{'':<{len(start)}}-> {finding.fix}"
    counts = Counter(finding.level for finding in findings)
    yield f"Errors: {counts['error']}. Warnings: {counts['warning']}. Not checked: {counts['unknown']}."
