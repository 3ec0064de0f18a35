"""Writes the archive for a bug report. Everything in it passes through the redaction here."""

import io
import os
import re
import tarfile
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from modules.upgrader.redaction import without_secrets

_HIDDEN = "[removed]"
_SECRET_NAME = re.compile(r"(?i)(password|token|secret|credentials?|authorization|headers|^command|^args|^env)$")
"""The keys whose whole value is left out. A command line or a variable can hold a secret under any name."""
_DROPPED = ("managedFields", "kubectl.kubernetes.io/last-applied-configuration")
_PEM = re.compile(r"-----BEGIN [A-Z ]+-----.*?(-----END [A-Z ]+-----|\Z)", re.DOTALL)
_LOGIN = re.compile(r"""[^\s/"':@]+:[^\s/"']+@(?!sha256:)""")
"""The user name and password in a proxy's address, which may lack a scheme."""


def redacted(value: Any) -> Any:
    """Return a text or JSON data without what may be a secret."""
    if isinstance(value, dict):
        kept = ((key, inner) for key, inner in value.items() if key not in _DROPPED)
        return {key: _HIDDEN if inner and _SECRET_NAME.search(key) else redacted(inner) for key, inner in kept}
    if isinstance(value, list | tuple):
        return [redacted(inner) for inner in value]
    if isinstance(value, str):
        return without_secrets(_LOGIN.sub(f"{_HIDDEN}@", _PEM.sub(_HIDDEN, value)))
    return value


def write(path: Path, parts: Mapping[str, object]) -> None:
    """Write a .tar.gz that only its owner may read. A part is the text of a log, or data for a JSON file."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    with os.fdopen(descriptor, "wb") as file, tarfile.open(fileobj=file, mode="w:gz", compresslevel=6) as archive:
        for name, part in parts.items():
            clean = redacted(msgspec.to_builtins(part, enc_hook=float))
            content = clean.encode() if isinstance(clean, str) else msgspec.json.format(msgspec.json.encode(clean))
            entry = tarfile.TarInfo(f"beehive-doctor/{name}")
            entry.size, entry.mtime = len(content), int(time.time())
            archive.addfile(entry, io.BytesIO(content))
