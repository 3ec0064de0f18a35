"""Keeps the versions of a program that prints none, by the digest of its files."""

from pathlib import Path

import msgspec

from beehive.errors import RejectedError
from modules.upgrader.host import view
from modules.upgrader.host.application.records import digest_of_code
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
        short_digest = digest.removeprefix("sha256:")[:12]
        return known or f"v0.0.0+{short_digest}"
    except OSError as error:
        raise RejectedError(f"the program cannot be read: {describe_error(error)}") from error


def record_version(files: Files, layout: Layout, version: str) -> None:
    """Note that the installed content has this version. Raises RejectedError or OSError."""
    if recorded_version(layout, layout.executable) != version:
        digest = _digest(layout, layout.executable)
        others = _load(layout)
        others.pop(digest, None)
        versions = dict(list(others.items())[-_KEPT:])  # The newest come last.
        versions[digest] = version
        files.replace(layout.recorded_versions, msgspec.json.encode(versions))


def _version_of_package(layout: Layout, program: Path) -> str | None:
    """Return the version of the package that has installed this program, or None.

    A process that still runs a replaced file does not have the version of the installed package.
    """
    is_packaged = layout.packages and program == layout.executable and not layout.is_simulated
    return installed_release(layout.packages[0]) if is_packaged else None


def _digest(layout: Layout, program: Path) -> str:
    """Return one digest for the program, its companions and the code in the target's `directory`."""
    is_of_process = program.is_relative_to("/proc")
    main = program if is_of_process else view.real(layout.link or program)
    companions = [view.real(companion) for companion in sorted(layout.companions)]
    digest = digest_of_all(view.seen(path) for path in (main, *companions))
    if layout.directory:
        return combined((digest, digest_of_code(layout, view.seen(layout.directory))))
    return digest


def _load(layout: Layout) -> dict[str, str]:
    return read_json(layout.recorded_versions, dict[str, str]) or {}
