"""Functions that sanitise messages leaving this host: bounded, one line, no control characters, no secrets."""

import itertools
import os
import re
from collections.abc import Iterable, Sequence

from beehive.api.values.limits import MAX_LOG_LINE_LENGTH, MAX_LOG_LINES
from beehive.api.values.version import is_version
from beehive.text import shortened
from modules.upgrader.causes import find_cause

MAX_REASON = 256
"""The maximum length of a reason, in characters."""
CRASH_LINES = 10_000
"""How many lines of a log are read for the cause of an exit, which Go prints before its stacks."""
_GO_FRAME = re.compile(r"\S+\.(?:go|s):\d+(?: \+0x.*)?")
_PEM_BLOCK = re.compile(r"-----BEGIN [A-Z ]+-----.*?(-----END [A-Z ]+-----|\Z)", re.DOTALL)
_BASE64_LINE = re.compile(r"[A-Za-z0-9+/]{60,}={0,2}|-----END [A-Z ]+-----")
"""The rest of a key whose first line is older than the lines that were read."""
_HIDDEN = "[removed]"
_CONTROL = re.compile(
    r"\x1b\[[0-9;?]*[ -/]*[@-~]|[\x00-\x1f\x7f-\x9f\u200b-\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]+"
)
_NAMED = r"(?=[\w.-]*?(?:pass|secret|token|(?:api|access|private)[_-]?key|credential|cookie))[\w.-]++"
"""A name that suggests a secret. Try it only at the start of a word, so that each word is scanned once."""
_SECRETS = (
    re.compile(r"-----BEGIN [A-Z ]+-----.*"),
    re.compile(r"(?i)\b(authorization\"?\s*[:=]\s*\"?)(?:\w+\s+)?[^\s\",;]+"),
    re.compile(r"(?i)\b((?:bearer|basic)\s+)[A-Za-z0-9._~+/=-]{6,}"),
    re.compile(rf"(?i)(?<![\w.-])({_NAMED}[\"']?\s*[:=]\s*)(?:\"[^\"]*\"|'[^']*'|[^\s,;&\"']+)"),
    re.compile(rf"(?i)(?<![\w.-])(--{_NAMED}[ =])\S+"),
    re.compile(r"(://[^/\s:@]*:)(?>(?:(?!://)[^@\s])+)(?=@)"),
    re.compile(r"\beyJ[A-Za-z0-9_-]{8,}(?:\.[A-Za-z0-9_-]*)*"),
    re.compile(r"\bK10[0-9a-f]{64}::\S+"),
)
_MIN_SECRET = 6
"""Shorter values, such as `true` or `1883`, occur in too much other text to be removed from it."""
_SEPARATORS = re.compile(r"""[:=&?@,{}\[\]"'\n]""")
_MAP_KEY = re.compile(r"""[{,]\s*+["']?[\w./-]++["']?\s*+:""")
_SUBCOMMAND = re.compile(r"[a-z][a-z-]*")


def one_line(text: str) -> str:
    """Replace line breaks, control characters and terminal escape sequences with single spaces."""
    return " ".join(_CONTROL.sub(" ", text).split())


def without_secrets(text: str) -> str:
    """Redact values that look like passwords, tokens or keys, and keep the names that precede them."""
    for pattern in _SECRETS:
        text = pattern.sub(_hide, text)
    return text


def _hide(match: re.Match[str]) -> str:
    """Return the replacement for a secret. A pattern's group, if it has one, is the text before the secret."""
    kept = match[1] if match.re.groups else ""
    return kept + _HIDDEN


def arguments_of(argv: Sequence[str]) -> set[str]:
    """Return what may be secret in a command line: all but the program, its subcommands and the names of its flags."""
    secrets: set[str] = set()
    for argument in itertools.dropwhile(_SUBCOMMAND.fullmatch, argv[1:]):
        value = argument
        if argument.startswith("--"):
            _, _, value = argument.partition("=")
        elif argument.startswith("-"):
            value = argument[2:]  # As in `-pSECRET`.
        if " " in value:  # This may be a script, whose parts are the messages that it prints.
            secrets.add(value)
        else:
            secrets |= parts_of(value)
    return secrets


def parts_of(value: str) -> set[str]:
    """Return a value and what a program may take out of it, such as the items of a list or a URL's password."""
    return {value, *(part.strip() for part in _SEPARATORS.split(value))}


def parts_of_fields(values: Iterable[str]) -> set[str]:
    """Return what may be secret in the values of a configuration update. The keys of a map are names, and are not."""
    parts = set()
    for value in values:
        parts |= {value, *parts_of(_MAP_KEY.sub(",", value) if value.lstrip().startswith("{") else value)}
    return parts


def without_values(text: str, values: Iterable[str]) -> str:
    """Remove these values from a program's output, except for short ones, versions, and paths on this host."""
    for value in sorted(values, key=len, reverse=True):
        if len(value) >= _MIN_SECRET and value in text and not (is_version(value) or _is_path(value)):
            text = text.replace(value, _HIDDEN)
    return text


def _is_path(value: str) -> bool:
    """Return whether the value is an absolute path whose first directory exists on this host.

    A key in base64 can begin with a slash too, but not with the name of a directory.
    """
    if not value.startswith("/") or " " in value:
        return False
    top, _, _ = value.removeprefix("/").partition("/")
    return bool(top) and os.path.isdir(f"/{top}")  # noqa: PTH112 - never raises


def describe_error(error: Exception) -> str:
    """Describe an error, with its path if known: `/etc/kubeedge/…: No space left on device`."""
    if isinstance(error, OSError) and error.strerror:
        return f"{error.filename}: {error.strerror}" if error.filename else error.strerror
    return str(error) or type(error).__name__


def sanitised(text: str, limit: int = MAX_REASON) -> str:
    """Sanitise a text for use in a job status, and shorten it to `limit` characters."""
    return shortened(without_secrets(one_line(text)), limit)


def log_excerpt(log: Sequence[str]) -> tuple[str, ...]:
    """Return the last lines of a log, bounded and without secrets, for a job's status."""
    text = without_secrets(_PEM_BLOCK.sub(_HIDDEN, "\n".join(map(one_line, log))))
    lines = (_HIDDEN if _BASE64_LINE.fullmatch(line) else line for line in text.split("\n") if line)
    return tuple(shortened(line, MAX_LOG_LINE_LENGTH) for line in lines)[-MAX_LOG_LINES:]


def with_cause(text: str, log: Sequence[str]) -> str:
    """Append the cause that a failed run has logged: `v1.23.0 exited with code 1: "cannot open database: schema 9"`."""
    cause = find_cause(without_secrets(_PEM_BLOCK.sub(_HIDDEN, "\n".join(log))).splitlines())
    return with_last_log_line(text, [cause or ""])


def with_last_log_line(text: str, log: Sequence[str]) -> str:
    """Append the last log line, if any. Secrets are redacted from the whole log first, as they may span lines."""
    redacted = without_secrets("\n".join(log))
    lines = [line for line in map(one_line, redacted.splitlines()) if line]
    if not lines:
        return sanitised(text)
    is_go_stack = _GO_FRAME.fullmatch(lines[-1])
    last = without_secrets(one_line(find_cause(redacted.splitlines()) or "") if is_go_stack else lines[-1])

    # The text and the log line share the room. The text gets what the line leaves, but at least half.
    budget = MAX_REASON - len(': ""')
    head = shortened(sanitised(text), max(budget // 2, budget - len(last)))
    return f'{head}: "{shortened(last, budget - len(head))}"'
