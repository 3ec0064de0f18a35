"""Keeps the versions of a program that prints none, by the digest of its files."""

from pathlib import Path

import msgspec

from beehive.errors import RejectedError
from modules.upgrader.host import view
from modules.upgrader.host.application.release_list import digest_of_code
from modules.upgrader.host.files import Files, read_json
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.program.tree import combined, digest_of_all
from modules.upgrader.host.system.package_database import installed_release
from modules.upgrader.redaction import describe_error

_KEPT = 100


def recorded_version(layout: Layout, program: Path) -> str:
    """Return the version under which Beehive last installed these files. Raises RejectedError if unreadable.

    Unknown files have the version of their package, if any. Otherwise they get `v0.0.0+DIGEST`, which is older than
    every release and keeps their backups apart.
    """
    try:
        view.seen(program).stat()
        digest = _digest(layout, program)
        known = _load(layout).get(digest) or _version_of_package(layout, program)
        return known or f"v0.0.0+{digest.partition(':')[2][:12]}"
    except OSError as error:
        raise RejectedError(f"the program cannot be read: {describe_error(error)}") from error


def record_version(files: Files, layout: Layout, version: str) -> None:
    """Note that the installed content has this version. Raises RejectedError or OSError."""
    if recorded_version(layout, layout.executable) != version:
        digest = _digest(layout, layout.executable)
        others = [entry for entry in _load(layout).items() if entry[0] != digest]
        files.replace(layout.recorded_versions, msgspec.json.encode(dict([*others[-_KEPT:], (digest, version)])))


def _version_of_package(layout: Layout, program: Path) -> str | None:
    """Return the version of the package that has installed this program, or None.

    A process that still runs a replaced file does not have the version of the installed package.
    """
    is_packaged = layout.packages and program == layout.executable and not layout.is_simulated
    return installed_release(layout.packages[0]) if is_packaged else None


def _digest(layout: Layout, program: Path) -> str:
    main = program if program.is_relative_to("/proc") else view.real(layout.link or program)
    digest = digest_of_all(map(view.seen, (main, *map(view.real, sorted(layout.companions)))))
    return combined((digest, digest_of_code(view.seen(layout.directory)))) if layout.directory else digest


def _load(layout: Layout) -> dict[str, str]:
    return read_json(layout.recorded_versions, dict[str, str]) or {}
