"""Keeps the versions of a program that prints none, by the digest of its files."""

from pathlib import Path

import msgspec

from beehive.errors import RejectedError
from modules.clients.file_digests import digest_of
from modules.upgrader.host import view
from modules.upgrader.host.application.contents import is_code
from modules.upgrader.host.application.records import INSTALLED, TreeRecord, digest_of_code, load
from modules.upgrader.host.application.trees import MAIN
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
        if of_release := _load(layout).get(_digest_of_release(layout, program)):
            return of_release
        digest = _digest(layout, program)
        known = _load(layout).get(digest) or _version_of_package(layout, program)
        short_digest = digest.removeprefix("sha256:")[:12]
        return known or f"v0.0.0+{short_digest}"
    except OSError as error:
        raise RejectedError(f"the program cannot be read: {describe_error(error)}") from error


def record_version(files: Files, layout: Layout, version: str) -> None:
    """Note that the installed content has this version. Raises RejectedError or OSError."""
    is_known = recorded_version(layout, layout.executable) == version
    of_release = _digest_of_release(layout, layout.executable)
    if not is_known or (of_release and of_release not in _load(layout)):
        # The first digest still identifies the files if their record is lost, or is already that of the next release.
        new = {digest: version for digest in (_digest(layout, layout.executable), of_release) if digest}
        others = [item for item in _load(layout).items() if item[0] not in new]
        versions = dict(others[-_KEPT:]) | new  # The newest come last.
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


def _digest_of_release(layout: Layout, program: Path) -> str:
    """Like `_digest`, but only recorded code counts below `link` and the companions. It is empty without a record."""
    places = {path.name: path for path in sorted(layout.companions)} | ({MAIN: layout.link} if layout.link else {})
    record = load(layout.releases / INSTALLED) if places else None
    if record is None or (layout.link and program.is_relative_to("/proc")):
        return ""
    digests = [record.digest, digest_of(view.seen(program))]
    digests += [
        _digest_of_place(view.seen(view.real(path)), key, record.trees.get(key)) for key, path in places.items()
    ]
    if layout.directory:
        digests.append(digest_of_code(layout, view.seen(layout.directory)))
    return combined(digests)


def _digest_of_place(top: Path, key: str, record: TreeRecord | None) -> str:
    if record is None or not top.is_dir():
        return digest_of_all([top])
    code = (path for path in sorted(record.contents) if is_code(f"{key}/{path}", f"{top}/{path}"))
    return combined(digest_of(f"{top}/{path}") for path in code)


def _load(layout: Layout) -> dict[str, str]:
    return read_json(layout.recorded_versions, dict[str, str]) or {}
