"""Detect secrets in logs, by collecting both the secrets and the logs below a directory."""

import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

_JWT = re.compile(rb"eyJ[\w-]{10,}\.[\w-]{10,}\.[\w-]{10,}")
_KEY = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY-----(.*?)-----END", re.DOTALL)
_TOKEN = re.compile(rb'"?token"?: *"?([\w.~+/:=-]{20,})')
_HOLDERS = re.compile(r"(\.(pem|key)|token|kubeconfig.*)$")
_LOGS = re.compile(r"\.(log|stdout|stderr|out|err)(\.\d+)?$")
_LARGEST = 256 * 1024


def _files(directory: Path) -> Iterator[Path]:
    for path in directory.rglob("*"):
        if path.is_file() and not path.is_symlink():
            yield path


def secrets(directory: Path) -> dict[bytes, Path]:
    """Map each token, and a line from the middle of each private key, to the file that contains it."""
    found: dict[bytes, Path] = {}
    for path in _files(directory):
        if not _HOLDERS.search(path.name) or path.stat().st_size > _LARGEST:
            continue
        text = path.read_bytes()
        words = [*_JWT.findall(text), *_TOKEN.findall(text)]
        for block in _KEY.findall(text):
            lines = block.split()
            words.append(lines[len(lines) // 2])
        if "token" in path.name and len(text.split()) == 1:
            words.append(text.strip())
        found |= {secret: path for secret in words if len(secret) >= 20}
    return found


def leaked_secrets(directory: Path) -> list[str]:
    """Return a message for each secret found in a log below the directory. The messages omit the secrets."""
    return find_leaks(secrets(directory), logs(directory))


def logs(directory: Path) -> Iterator[tuple[str, bytes]]:
    """Yield the name and contents of each log."""
    return ((str(path), path.read_bytes()) for path in _files(directory) if _LOGS.search(path.name))


def find_leaks(known: Mapping[bytes, Path], texts: Iterable[tuple[str, bytes]]) -> list[str]:
    """Return a message for each of these secrets that occurs in one of these texts."""
    return [
        f"{log} holds the secret of {path}" for log, text in texts for secret, path in known.items() if secret in text
    ]
