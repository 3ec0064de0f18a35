"""Finds the cause in the output of a program that has failed. Its last line is often a stack frame or a farewell."""

import enum
import re
from collections.abc import Sequence

_COLOUR = re.compile(r"\x1b\[[0-9;]*+m")
_KLOG_HEADER = re.compile(r"^[IWEF]\d{4} [\d:.]++ ++\d++ [^\s\]]++\] ")
_LEVEL = re.compile(
    r"^([IWEF])\d{4} |\b(DEBUG|INFO|NOTICE|WARN|WARNING|ERROR|SEVERE|CRITICAL|FATAL)\b"
    r"|(?:\[|\blevel\W{1,4})(debug|info|notice|warn|warning|error|crit|emerg|fatal)\b"
)
_FATAL_LEVELS = ("f", "fatal", "crit", "critical", "emerg")
_ERROR_LEVELS = ("e", "error", "severe")
_EXCEPTION = re.compile(r"Exception in thread |Caused by: |\[?[\w.$]++(?:(?<=Error)|(?<=Exception))(?::| \[|$)")
_COMPLAINT = re.compile(
    r"(?i)\b(?:panic|fatal|error|failed|cannot|can't|could not|unable to|invalid|unknown|missing|denied|refused"
    r"|not found|no such|in use)\b"
)
_FRAME = re.compile(r'\s++(?:at |\.\.\. \d|File ")|\s*+\S{1,300}\.(?:go|s):\d++(?: \+0x|$)|goroutine \d')
_TIMESTAMP = re.compile(r"\d\d:\d\d:\d\d")
_KUBELET_SETTINGS = ", path: &"
"""A kubelet prints its whole configuration after this."""
_HEAD = 100
"""The level of a line is among so many of its first characters."""
_MAX_CONTINUATION = 6
_MAX_AFTERMATH = 3
"""So many errors may follow an exception and only say that the program gives up. With more, it has lived on."""


class _Kind(enum.Enum):
    FATAL = enum.auto()
    EXCEPTION = enum.auto()
    ERROR = enum.auto()


def find_cause(log: Sequence[str]) -> str | None:
    """Return the line that best explains the failure with the lines that continue it, or None if there is no output.

    That is an exception near the end, or else the last fatal line, or else the last error, or else the last line.
    """
    lines = [_COLOUR.sub("", line).rstrip() for line in log]
    kinds = _classify(lines)
    if not kinds:
        return next(filter(None, reversed(lines)), None)
    exceptions = [index for index in list(kinds)[-_MAX_AFTERMATH - 1 :] if kinds[index] is _Kind.EXCEPTION]
    fatal = [index for index, kind in kinds.items() if kind is _Kind.FATAL]
    index = (exceptions or fatal or list(kinds))[-1]
    parts = [_KLOG_HEADER.sub("", lines[index])]
    for line in lines[index + 1 : index + 1 + _MAX_CONTINUATION]:
        if not _continues(line, is_open=kinds[index] is _Kind.EXCEPTION or parts[-1].endswith(":")):
            break
        parts.append(line.strip())
    return " ".join(parts).partition(_KUBELET_SETTINGS)[0]


def _classify(lines: Sequence[str]) -> dict[int, _Kind]:
    """Return by their index the lines that report a failure."""
    kinds = {}
    is_in_traceback = False
    for index, line in enumerate(lines):
        if not line or line[0].isspace():
            continue
        is_go_function = ".go:" in "".join(lines[index + 1 : index + 2]) and _FRAME.match(lines[index + 1])
        if is_in_traceback or _EXCEPTION.match(line):
            kinds[index] = _Kind.EXCEPTION
        elif not is_go_function and (kind := _kind_of(line)):
            kinds[index] = kind
        is_in_traceback = line.endswith("Traceback (most recent call last):")
    return kinds


def _kind_of(line: str) -> _Kind | None:
    match = _LEVEL.search(line[:_HEAD])
    if match is None:
        return _Kind.ERROR if _COMPLAINT.search(line) else None
    level = next(filter(None, match.groups())).lower()
    if level in _FATAL_LEVELS or '"command failed"' in line:  # That is how Kubernetes' programs end.
        return _Kind.FATAL
    return _Kind.ERROR if level in _ERROR_LEVELS else None


def _continues(line: str, *, is_open: bool) -> bool:
    """Return whether the line belongs to the message above it. With `is_open`, it need not be indented."""
    if not line or _FRAME.match(line):
        return False
    if line[0].isspace() or line in ("]", "}"):
        return True
    return is_open and not (_LEVEL.search(line[:_HEAD]) or _TIMESTAMP.search(line[:_HEAD]))
