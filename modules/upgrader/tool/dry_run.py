"""Describes what a command would do, for `--dry-run`. Nothing is written, not even the lock file."""

import asyncio
import time
from pathlib import Path

from msgspec.structs import replace

from beehive.api.version import same
from beehive.errors import RejectedError
from modules.upgrader import checks
from modules.upgrader.host.backup import load_backup, size_of_installed
from modules.upgrader.host.files import digest_of
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import Busy, who_holds
from modules.upgrader.room import rooms
from modules.upgrader.tool.copies import left_for, whose
from modules.upgrader.tool.record import open_records

_MB = 1_000_000


def backup(host: Host) -> list[str]:
    """Return the steps of a backup. Raises the same precondition errors as the real command."""
    _check_free(host)
    installed = host.installed()
    return [*_first(host), f"save {installed}: {_size(host)} to {host.layout.backup(installed)}"]


def upgrade(host: Host, version: str, image: str, pin: str) -> list[str]:
    """Return the steps of an upgrade, or raise its precondition errors. The image is resolved but not fetched."""
    from modules.upgrader import staging  # noqa: PLC0415 - loads the image client
    from modules.upgrader.images import check_digest  # noqa: PLC0415

    _check_free(host)
    host.check_unit()
    installed = host.installed()
    if same(installed, version):
        return [f"{host.service.name} is at {version} already: nothing"]
    request = staging.image_request(image, version, None)
    request = replace(request, pin=check_digest(pin) if pin else "")
    staging.check_policy(host.config.images, request)
    found = asyncio.run(staging.find(host, request))
    if isinstance(found, staging.Extracted):
        brought, image_size = f"use what was extracted from {found.image} already", 0
    else:
        brought = f"fetch {found.reference} from {found.source}: {found.size / _MB:.1f} MB"
        image_size = found.size
    objection = checks.judge_room(rooms(host, version, image_size))
    if objection:
        raise RejectedError(objection.reason)
    return [
        *_first(host),
        brought,
        f"save {installed}: {_size(host)} to {host.layout.backup(installed)}",
        *_swapped(host, f"replace {_place(host)} by {version}"),
        f"if anything of that fails, put {installed} back with its configuration, database and unit",
    ]


def rollback(host: Host, to: str) -> list[str]:
    """Return the steps of a rollback. Raises the same precondition errors as the real command."""
    _check_free(host)
    saved = load_backup(host.layout, to)
    changed = [saved.executable.origin] if host.program.digest() != saved.executable.sha256 else []
    changed += [
        file.origin
        for file in saved.files
        if file.role in ("config", "unit", "tool") and file.name and digest_of(_below(host, file.origin)) != file.sha256
    ]
    left = left_for(host.layout, to)
    data = f" ({whose(left[1].began)})" if left else ""
    changed += [f"{file.origin}{data}" for file in saved.files if file.role == "database" and file.name]
    what = ", ".join(changed) or "nothing, for all is as it was saved"
    stop, change, start = _swapped(host, f"restore from {host.layout.backup(to)}: {what}")
    installed = host.installed_or_none()
    if not installed:  # The installed binary is broken, so it is not saved as a fallback.
        return [*_first(host), stop, change, start]
    place = host.layout.replaced if same(installed, to) else host.layout.backup(installed)
    keep = f"save {installed}: {_size(host)} to {place}"
    return [*_first(host), stop, keep, change, start, f"if anything of that fails, put {installed} back"]


def _below(host: Host, origin: str) -> Path:
    return host.layout.below(origin)


def _check_free(host: Host) -> None:
    holder = who_holds(host.layout.lock)
    if holder:
        raise Busy(holder, time.time())


def _first(host: Host) -> list[str]:
    """List the interrupted attempts that would be finished first."""
    return [
        f"first end what was interrupted in {record.phase.value}: {_whose(record.order.job, record.order.attempt)}"
        for record in open_records(host.layout).values()
    ]


def _whose(job: str, attempt: int) -> str:
    return f"job {job}, attempt {attempt}" if job else "asked for by hand"


def _swapped(host: Host, change: str) -> list[str]:
    name, soak = host.service.name, host.config.soak
    return [f"stop {name}", change, f"start {name}, which must stay up for {soak:g} s without a restart"]


def _place(host: Host) -> Path:
    return host.layout.link or host.layout.executable


def _size(host: Host) -> str:
    return f"{size_of_installed(host.layout) / _MB:.1f} MB"
