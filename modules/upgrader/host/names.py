"""Validates externally supplied names before they become part of a path."""

import logging
import re
import sys
from pathlib import Path

from beehive.api.values.version import is_any_version, is_version, normalised
from beehive.errors import RejectedError

_NAME = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9_+-]|\.(?!\.)){0,99}")
_MAX_SHOWN = 64

KEADM_COMMAND = "keadm" if getattr(sys, "frozen", False) and Path(sys.argv[0]).name == "keadm" else "beehive keadm"
"""The command in advice to users. A bare `keadm` is KubeEdge's, except where the single-file build has replaced it."""

keadm_log = logging.getLogger("beehive.tool")
"""The logger whose messages keadm also writes to its log file."""


def keadm_command(action: str, target: str) -> str:
    """Return the command for an action such as `rollback`, for advice to users. `target` may be empty."""
    return f"{KEADM_COMMAND} {action} edge" + (f" --target {target}" if target else "")


def checked_name(text: str) -> str:
    """Return the text if it is safe as a path component and in a unit name. Raises RejectedError otherwise."""
    if not _NAME.fullmatch(text):
        raise RejectedError(f"{text[:_MAX_SHOWN]!r} is not a valid file name; use letters, digits, '.', '_', '-', '+'")
    return text


def checked_version(text: str, *, is_own: bool = True) -> str:
    """Return the version as used in directory names (`1.12.1` → `v1.12.1`). Raises RejectedError if it is invalid.

    Only a user's own service may have two or four numbers.
    """
    is_valid = is_any_version(text) if is_own else is_version(text)
    if not is_valid:
        raise RejectedError(f"{text[:_MAX_SHOWN]!r} is not a version; write one like v1.23.0")
    return checked_name(normalised(text))


def attempt_key(uid: str, attempt: int) -> str:
    """Return the key under which an attempt's records are stored."""
    return checked_name(f"{uid}-{attempt}")


def unit_key(uid: str, attempt: int) -> str:
    """Return the short key used in the name of keadm's unit: the UID's first 8 characters and the attempt number."""
    return checked_name(f"{uid[:8]}-{attempt}")
