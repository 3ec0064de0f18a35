"""Writes the archive for a bug report. Everything in it passes through the redaction here."""

import io
import os
import re
import tarfile
import time
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec

from beehive.api.values.limits import CLOCK
from modules.upgrader.redaction import arguments_of, without_secrets, without_values

_HIDDEN = "[removed]"
_SECRET_NAME = re.compile(r"(?i)(password|token|secret|credentials?|authorization|headers|^env|^updateFields)$")
"""The keys whose whole value is left out. A variable can hold a secret under any name."""
_COMMANDS = ("command", "args", "run", "start", "snapshot", "tool")
"""The keys of command lines, in Pods and in the settings."""
_KEPT_ANNOTATION = re.compile(r"(?:beehive|[a-z.]*\.kubeedge\.io|etcd\.(?:k3s|rke2)\.cattle\.io)/")
"""Other programs' annotations can hold anything. K3s, for one, puts its command line on the Node."""
_DROPPED = ("managedFields", "kubectl.kubernetes.io/last-applied-configuration")
_PEM = re.compile(r"-----BEGIN [A-Z ]+-----.*?(-----END [A-Z ]+-----|\Z)", re.DOTALL)
_LOGIN = re.compile(r"""(?<![^\s/"'])(?:(?<=://)|(?=[^\s/"':@]*+:))[^\s/"']+@(?!sha256:)""")
"""The login in a URL, or in a proxy's address, which may lack a scheme."""
_URL = re.compile(r"""(?P<address>://[^\s"'?]*+)(?P<query>\?[^\s"']+)?""")


def redacted(value: Any, arguments: Collection[str] = ()) -> Any:
    """Return a text or JSON data without what may be a secret. `arguments` are removed from every text."""
    if isinstance(value, dict):
        return {key: _member(str(key), inner, arguments) for key, inner in value.items() if key not in _DROPPED}
    if isinstance(value, list | tuple):
        return [redacted(inner, arguments) for inner in value]
    if isinstance(value, str):
        return _redacted_text(value, arguments)
    return value


def _redacted_text(text: str, arguments: Collection[str]) -> str:
    text = without_values(text, arguments)
    text = _PEM.sub(_HIDDEN, text)
    text = _LOGIN.sub(f"{_HIDDEN}@", text)
    text = _URL.sub(_without_query, text)
    return without_secrets(text)


def _without_query(url: re.Match[str]) -> str:
    return f"{url['address']}?{_HIDDEN}" if url["query"] else url["address"]


def _member(key: str, value: Any, arguments: Collection[str]) -> Any:
    """Return the redacted value of one key of a JSON object."""
    # `start` is usually a command line, but in a maintenance window it is a time of day, which may stay.
    is_window = key == "start" and isinstance(value, str) and re.fullmatch(CLOCK, value)
    is_command = key in _COMMANDS and not is_window
    if value and (is_command or _SECRET_NAME.search(key)):
        return _HIDDEN
    if key == "annotations" and isinstance(value, dict):
        value = {name: text if _KEPT_ANNOTATION.match(name) else _HIDDEN for name, text in value.items()}
    return redacted(value, arguments)


def _arguments(settings: Any, key: str = "") -> Iterator[str]:
    """Yield the arguments of the commands in the settings. Earlier releases wrote some of them to logs and statuses.

    `key` is the name under which `settings` stands. Placeholders such as `{version}` are removed from the arguments.
    """
    if isinstance(settings, dict):
        for name, inner in settings.items():
            yield from _arguments(inner, name)
    elif isinstance(settings, list | tuple) and key in _COMMANDS:
        yield from arguments_of([re.sub(r"\{[A-Za-z]+\}", "", str(argument)) for argument in settings])
    elif isinstance(settings, list | tuple):
        for inner in settings:
            yield from _arguments(inner)


def write(path: Path, parts: Mapping[str, object]) -> None:
    """Write a .tar.gz that only its owner may read. A part is the text of a log, or data for a JSON file."""
    arguments = set(_arguments(msgspec.to_builtins(parts.get("settings.json"), enc_hook=float)))
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    with os.fdopen(descriptor, "wb") as file, tarfile.open(fileobj=file, mode="w:gz", compresslevel=6) as archive:
        for name, part in parts.items():
            clean = redacted(msgspec.to_builtins(part, enc_hook=float), arguments)
            content = clean.encode() if isinstance(clean, str) else msgspec.json.format(msgspec.json.encode(clean))
            entry = tarfile.TarInfo(f"beehive-doctor/{name}")
            entry.size = len(content)
            entry.mtime = int(time.time())
            archive.addfile(entry, io.BytesIO(content))
