"""The expected errors that cross module boundaries, and the process's exit codes.

Adapters translate their library's exceptions into these. Any other exception is a bug: it fails the module, and the
supervisor decides whether to restart it.
"""

from collections.abc import Sequence
from typing import NamedTuple

EXIT_OK = 0
EXIT_FAILED = 1
EXIT_USAGE = 2
EXIT_BUSY = 3
EXIT_RUNTIME = 70
EXIT_CONFIG = 78


class BeehiveError(Exception):
    """Base class of all expected errors. The message is written for the user."""


class Problem(NamedTuple):
    """One error in the configuration."""

    where: str
    """Where the value came from: a line of the file, an environment variable or a flag."""
    path: str
    """The dotted path of the setting, such as `cloudhub.websocket.port`; empty for the whole file."""
    text: str
    """What is wrong and what to write instead."""


def _line(problem: Problem) -> int:
    """Return the problem's line number for sorting, or 0 if it does not come from the file."""
    number = problem.where.removeprefix("line ")
    return int(number) if number.isdigit() else 0


class ConfigError(BeehiveError):
    """The configuration is invalid (exit code 78). It lists all problems, so that they can be fixed in one pass."""

    def __init__(self, source: str, problems: Sequence[Problem]) -> None:
        self.source = source
        self.problems = tuple(sorted(problems, key=lambda problem: (_line(problem), problem)))
        count = "1 problem" if len(self.problems) == 1 else f"{len(self.problems)} problems"
        lines = (f"  {p.where:<8} {p.path + ': ' if p.path else ''}{p.text}" for p in self.problems)
        super().__init__("\n".join((f"{source} has {count}:", *lines)))


class RejectedError(BeehiveError):
    """A permanent error: a peer or a local rule rejected the operation, and a retry would not help.

    `problem` and `remedy` are the two parts of the message, for a caller that shows them apart. `reason` has both.
    """

    def __init__(self, reason: str, remedy: str | None = None) -> None:
        self.problem = reason
        self.remedy = remedy
        self.reason = f"{reason}; {remedy}" if remedy else reason
        super().__init__(self.reason)


class UnavailableError(BeehiveError):
    """A transient error: a retry may succeed. `retry_after` holds the delay in seconds if the peer named one."""

    def __init__(self, reason: str, retry_after: float | None = None) -> None:
        super().__init__(reason)
        self.reason = reason
        self.retry_after = retry_after


class RuntimeFailedError(BeehiveError):
    """The process cannot continue, for example because a port is taken or a module keeps failing (exit code 70)."""


class UndeliverableError(BeehiveError):
    """The message has no receiver: the sender did not declare its type, or its owner has stopped."""


class InboxFullError(BeehiveError):
    """The owner's inbox stayed full until the sender's timeout, so the message was not delivered."""


class RequestTimeoutError(BeehiveError):
    """The owner did not respond within the timeout. It may or may not have acted on the request."""


class PeerFailedError(BeehiveError):
    """The owner failed while handling the request, or stopped before receiving it."""
