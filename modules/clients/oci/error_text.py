"""Extracts the explanation from the body of a registry's error response."""

import contextlib
from collections.abc import Iterable
from typing import Final

import msgspec
from msgspec import Struct

from beehive.text import shortened

MAX_BYTES: Final = 16 * 1024
_MAX_LENGTH: Final = 200
_NOT_FOUND: Final = ("MANIFEST_UNKNOWN", "BLOB_UNKNOWN", "NAME_UNKNOWN")


class _Error(Struct):
    code: str = ""
    message: str = ""
    detail: object = None


class _Body(Struct):
    """The distribution API's format, and those of token servers."""

    errors: tuple[_Error, ...] = ()
    message: str = ""
    details: str = ""
    error_description: str = ""


def explanation(body: bytes, content_type: str, secrets: Iterable[str]) -> str:
    """Return one printable line without any of the secrets, or an empty string if the body adds nothing."""
    is_text = content_type.startswith("text/plain") and body.strip() != b"404 page not found"
    text = body.decode("utf-8", "replace") if is_text else ""
    with contextlib.suppress(msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
        decoded = msgspec.json.decode(body, type=_Body)
        texts = (*map(_text, decoded.errors), decoded.message, decoded.details, decoded.error_description)
        text = "; ".join(dict.fromkeys(filter(None, texts)))
    # The longest secret goes first, so that no part of it remains if it contains a shorter one.
    for secret in sorted(filter(None, secrets), key=len, reverse=True):
        text = text.replace(secret, "***")
    printable = "".join(character if character.isprintable() else " " for character in text)
    return shortened(" ".join(printable.split()).removesuffix("."), _MAX_LENGTH)


def _text(error: _Error) -> str:
    if error.code in _NOT_FOUND or error.message == "authentication required":  # These only repeat the status.
        return ""
    detail = error.detail if isinstance(error.detail, str) else ""
    return ": ".join(filter(None, (error.message or error.code, detail)))
