"""Structured logging to stderr, as text or as JSON, with one line per record.

Modules use the standard `logging` package with `extra={"job": …, "node": …}`. Each extra field becomes `key=value` in
text and a key in JSON.
"""

import logging
import sys
from typing import Any

import msgspec

from beehive.environment import rfc3339

_STANDARD = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName", "color_message"}
_CHATTY_LIBRARIES = ("websockets", "uvicorn", "httpx", "httpcore", "kubernetes_asyncio", "asyncio", "picows")


def set_up(style: str, level: str) -> None:
    """Send all logging of this process to stderr. `style` is `text` or `json`."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(JsonFormatter() if style == "json" else TextFormatter())
    logging.logThreads = logging.logProcesses = logging.logMultiprocessing = False  # neither format prints them
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level.upper())
    for chatty in _CHATTY_LIBRARIES:
        logging.getLogger(chatty).setLevel(logging.WARNING)


def _extra(record: logging.LogRecord) -> dict[str, Any]:
    return {key: value for key, value in vars(record).items() if key not in _STANDARD}


def _module(record: logging.LogRecord) -> str:
    """Return the module name of a record: `taskmanager` for `beehive.taskmanager` and `modules.taskmanager.cloud`."""
    package, *below = record.name.split(".")
    if package in ("beehive", "modules") and below:
        return below[0]
    return package


class TextFormatter(logging.Formatter):
    """Formats a record as `2026-11-29T20:31:07Z  INFO  taskmanager  node dispatched   job=north node=edge-8`."""

    def format(self, record: logging.LogRecord) -> str:
        level = "WARN" if record.levelno == logging.WARNING else record.levelname
        extra = " ".join(f"{key}={_quoted(value)}" for key, value in _extra(record).items())
        message = _one_line(record.getMessage())
        line = f"{rfc3339(record.created)}  {level:<5} {_module(record):<12} {message:<24} {extra}".rstrip()
        return f"{line}\n{self.formatException(record.exc_info)}" if record.exc_info else line


class JsonFormatter(logging.Formatter):
    """Formats a record as one line of JSON."""

    def format(self, record: logging.LogRecord) -> str:
        line = {
            "time": rfc3339(record.created),
            "level": record.levelname.lower(),
            "module": _module(record),
            "message": record.getMessage(),
            **{
                key: value if isinstance(value, str | int | float | bool) else str(value)
                for key, value in _extra(record).items()
            },
        }
        if record.exc_info:
            line["traceback"] = self.formatException(record.exc_info)
        return msgspec.json.encode(line).decode()


def _one_line(text: str) -> str:
    """Escape line breaks and control characters, so that untrusted text such as a node name cannot forge log lines."""
    if text.isprintable():
        return text
    return "".join(letter if letter.isprintable() else letter.encode("unicode_escape").decode() for letter in text)


def _quoted(value: object) -> str:
    text = _one_line(str(value))
    return f'"{text}"' if not text or " " in text or '"' in text or "=" in text else text
