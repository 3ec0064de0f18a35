"""Pure functions that sanitise messages leaving this host: bounded, one line, no control characters, no secrets."""

import re
from collections.abc import Sequence

from beehive.api.limits import MAX_LOG_LINE_LENGTH, MAX_LOG_LINES
from beehive.text import shortened

MAX_REASON = 256
"""The maximum length of a reason, in characters."""
_PEM_BLOCK = re.compile(r"-----BEGIN [A-Z ]+-----.*?(-----END [A-Z ]+-----|\Z)", re.DOTALL)
_BASE64_LINE = re.compile(r"[A-Za-z0-9+/]{60,}={0,2}|-----END [A-Z ]+-----")
"""The rest of a key whose first line is older than the lines that were read."""
_HIDDEN = "[removed]"
_CONTROL = re.compile(
    r"\x1b\[[0-9;?]*[ -/]*[@-~]|[\x00-\x1f\x7f-\x9f\u200b-\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]+"
)
_NAMED = (
    r"[\w.-]*(?:pass(?:wd|word|phrase)?|secret|token|api[_-]?key|access[_-]?key|private[_-]?key|credentials?|cookie)"
    r"[\w.-]*"
)
_SECRETS = (
    re.compile(r"-----BEGIN [A-Z ]+-----.*"),
    re.compile(r"(?i)\b(authorization\"?\s*[:=]\s*\"?)(?:\w+\s+)?[^\s\",;]+"),
    re.compile(r"(?i)\b((?:bearer|basic)\s+)[A-Za-z0-9._~+/=-]{6,}"),
    re.compile(rf"(?i)\b({_NAMED}[\"']?\s*[:=]\s*)(?:\"[^\"]*\"|'[^']*'|[^\s,;&\"']+)"),
    re.compile(rf"(?i)(--{_NAMED}[ =])\S+"),
    re.compile(r"\b([a-z][a-z0-9+.-]*://[^/\s:@]*:)[^@\s]+(?=@)"),
    re.compile(r"\beyJ[A-Za-z0-9_-]{8,}(?:\.[A-Za-z0-9_-]*)*"),
    re.compile(r"\bK10[0-9a-f]{64}::\S+"),
)


def one_line(text: str) -> str:
    """Replace line breaks, control characters and terminal escape sequences with single spaces."""
    return " ".join(_CONTROL.sub(" ", text).split())


def without_secrets(text: str) -> str:
    """Redact values that look like passwords, tokens or keys, and keep the names that precede them."""
    for pattern in _SECRETS:
        text = pattern.sub(lambda found: (found[1] if found.re.groups else "") + _HIDDEN, text)
    return text


def describe_error(error: Exception) -> str:
    """Describe an error, with its path if known: `/etc/kubeedge/…: No space left on device`."""
    if isinstance(error, OSError) and error.strerror:
        return f"{error.filename}: {error.strerror}" if error.filename else error.strerror
    return str(error) or type(error).__name__


def sanitised(text: str) -> str:
    """Sanitise a text for use in a job status and shorten it to 256 characters."""
    return shortened(without_secrets(one_line(text)), MAX_REASON)


def log_excerpt(log: Sequence[str]) -> tuple[str, ...]:
    """Return the last lines of a log, bounded and without secrets, for a job's status."""
    text = without_secrets(_PEM_BLOCK.sub(_HIDDEN, "\n".join(map(one_line, log))))
    lines = (_HIDDEN if _BASE64_LINE.fullmatch(line) else line for line in text.split("\n") if line)
    return tuple(shortened(line, MAX_LOG_LINE_LENGTH) for line in lines)[-MAX_LOG_LINES:]


def with_last_log_line(text: str, log: Sequence[str]) -> str:
    """Append the last log line, if any: `v1.23.0 exited with code 1 after 0.3 s: "cannot open database: schema 9"`.

    Only the last line of a traceback or dump is kept. Secrets are redacted from the whole log first, as they may span
    lines.
    """
    lines = [line for line in (one_line(line) for line in without_secrets("\n".join(log)).splitlines()) if line]
    if not lines:
        return sanitised(text)
    last, budget = without_secrets(lines[-1]), MAX_REASON - len(': ""')
    head = shortened(sanitised(text), max(budget // 2, budget - len(last)))
    return f'{head}: "{shortened(last, budget - len(head))}"'
