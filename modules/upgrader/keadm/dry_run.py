"""Describes what a command would do, for `--dry-run`. Nothing on the host changes, not even the lock file."""

import asyncio
import shlex
import time

from beehive.api.objects.remarks.codes import Remark
from beehive.api.values.version import same
from modules.upgrader.attempt.hooks import AFTER_INSTALL, AFTER_ROLLBACK, AFTER_START, BEFORE_STOP, command_of, hooks_of
from modules.upgrader.attempt.record import open_records
from modules.upgrader.host.backups import covered, restorable
from modules.upgrader.host.backups.backup import Backup, load_backup
from modules.upgrader.host.health import checks, preflight
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes import edgecore_start
from modules.upgrader.host.lock import Busy, current_holder
from modules.upgrader.host.pathset.database import logs_of
from modules.upgrader.host.pathset.disk import is_within
from modules.upgrader.host.pathset.model import shown
from modules.upgrader.host.services.service import Service
from modules.upgrader.host.system import reboots
from modules.upgrader.host.system.ownership import ownership_note
from modules.upgrader.kinds.table import installer_of
from modules.upgrader.staging import further_images, stager
from modules.upgrader.versions.restore_plan import Occasion, Preview, preview_rollback
from modules.upgrader.versions.unrestored import describe_copy
from modules.upgrader.versions.way_back import check_way_back

_MB = 1_000_000
_MAX_LISTED = 20


def backup(host: Host) -> list[str]:
    """Return the steps of a backup. Raises the same precondition errors as the real command."""
    _check_free(host)
    installed = host.current().version
    restorable.check_paths(host)
    return [
        *_warnings(*restorable.path_remarks(host)),
        *_describe_interrupted(host),
        f"save {installed}: {_size(host)} to {host.layout.backup(installed)}",
    ]


def upgrade(host: Host, version: str, image: str, pin: str) -> list[str]:
    """Return the steps of an upgrade, or raise its precondition errors. The image is resolved but not staged."""

    _check_free(host)
    preflight.check_service(host)
    current = host.current()
    installed = current.version
    installer = installer_of(host.layout)
    is_at_version = host.is_at(version, current) and not open_records(host.layout)
    if is_at_version and not installer.is_revision_due(host, version, image, pin):
        return [f"{host.service.name} is already at {version}: nothing to do"]
    preflight.check_replaceable(host)
    restorable.check_paths(host)
    restorable.check_database_exists(host)
    edgecore_start.check_installed(host)
    staged, image_size = _describe_staging(host, version, image, pin)
    checks.require_disk_space(stager.disk_space(host, version, image_size))
    request = stager.pinned_request(image, version, pin) if stager.uses_image(host, image) else None
    stop, change, start = _describe_restart(
        host, installer.describe_upgrade(host, version, request) or f"replace {_place(host)} with {version}"
    )
    return [
        *_warnings(preflight.kubeadm_advice(host), ownership_note(host)),
        *_warnings(*restorable.path_remarks(host), *restorable.check_release(host, version)),
        *_warnings(stager.check_left_out(host, version)),
        *_describe_interrupted(host),
        *staged,
        *(f"fetch {image.name}, which {version} needs" for image in further_images.missing_images(host, version)),
        f"save {installed}: {_size(host)} to {host.layout.backup(installed)}",
        *(["take a snapshot of the datastore, if it is on this host"] if host.config.target.snapshot else []),
        *_describe_hooks(host, BEFORE_STOP, version),
        *installer.describe_preparation(host),
        stop,
        change,
        *_describe_hooks(host, AFTER_INSTALL, version),
        *_describe_reboot(host),
        start,
        *_describe_hooks(host, AFTER_START, version),
        f"if any step fails, restore {installed} with its configuration, database and unit",
        *_describe_hooks(host, AFTER_ROLLBACK, installed),
    ]


def _describe_staging(host: Host, version: str, image: str, pin: str) -> tuple[list[str], int]:
    """Return the steps that obtain the new version, and the bytes of the image that are still to be fetched."""

    if not stager.uses_image(host, image):
        return [f"download the packages of {version} and of the installed version from this host's repositories"], 0
    request = stager.pinned_request(image, version, pin)
    stager.check_policy(host.config.images, request, host.layout.target)
    release = asyncio.run(stager.find(host, request))
    if isinstance(release, stager.Extracted):
        if not host.layout.packages:
            stager.check_program(host, version)
        return [f"use the program already staged from {release.image}"], 0
    return [f"fetch {release.reference} from {release.source}: {release.size / _MB:.1f} MB"], release.size


def rollback(host: Host, to: str, *, keeps_data: bool = False) -> list[str]:
    """Return the steps of a rollback. Raises the same precondition errors as the real command."""
    from modules.upgrader.kinds.configuration.hand_edits import check_edits  # noqa: PLC0415 - kinds load on demand

    _check_free(host)
    saved = load_backup(host.layout, to)
    edgecore_start.check_rollback(host, to)
    preview = preview_rollback(host, saved, Occasion.of_request(keeps_data=keeps_data))
    edits = check_edits(host, to, "")
    differences = _describe_differences(host, saved, preview)
    stop, change, start = _describe_restart(host, f"restore from {host.layout.backup(to)}: {differences}")
    installed = host.installed_or_none()
    before = [
        *_warnings(*check_way_back(host, saved, keeps_data=keeps_data, is_automatic=False), *preview.warnings),
        *_warnings(*edits.warnings()),
        *_describe_interrupted(host),
        *_describe_hooks(host, BEFORE_STOP, to),
        stop,
    ]
    after = [
        *filter(None, (installer_of(host.layout).describe_rollback(host, to), change)),
        *(["leave `database` and `files` as they are"] if keeps_data else []),
        *_describe_later_settings(host, to, installed),
        *(f"keep the edits in {shown(path)}, if {to} works with them" for path in edits.kept),
        *_describe_reboot(host),
        start,
        *_describe_hooks(host, AFTER_ROLLBACK, to),
    ]
    if not installed:  # The installed binary is broken, so it is not saved as a fallback.
        return [*before, *after]
    path = host.layout.replaced if same(installed, to) else host.layout.backup(installed)
    keep = f"save {installed}: {_size(host)} to {path}"
    return [*before, keep, *after, f"if any step fails, restore {installed}"]


def _describe_differences(host: Host, saved: Backup, preview: Preview) -> str:
    """Return the paths that a rollback would change."""
    others = sorted(path for path in preview.changes if not _is_of_database(path, preview.databases))
    changed = [saved.executable.origin] if host.program.digest() != saved.executable.sha256 else []
    changed += map(shown, others[:_MAX_LISTED])
    if len(others) > _MAX_LISTED:
        changed.append(f"{len(others) - _MAX_LISTED} more")
    source = f" ({describe_copy(preview.newer.since)})" if preview.newer else ""
    changed += [f"{shown(path)}{source}" for path in preview.databases]
    return ", ".join(changed) or "nothing, because the host matches the backup"


def _is_of_database(path: str, databases: list[str]) -> bool:
    return any(is_within(path, (database, *logs_of(database))) for database in databases)


def _warnings(*notes: Remark | str | None) -> list[str]:
    return [f"warning: {note}" for note in notes if note]


def _describe_later_settings(host: Host, to: str, installed: str) -> list[str]:
    from modules.upgrader.kinds.configuration.later_settings import find_later  # noqa: PLC0415 - kinds load on demand

    return [
        f"keep what jobs have set since in {file.location.path}, if {to} works with it: {', '.join(file.fields)}"
        for file, _ in find_later(host.layout, to, installed)
    ]


def config_update(host: Host, fields: dict[str, str]) -> list[str]:
    """Return the steps of a ConfigUpdateJob, and its effect on each field. Raises the errors of its check."""
    from modules.upgrader.kinds.configuration import location, plan, planning  # noqa: PLC0415 - kinds load on demand

    _check_free(host)
    config = plan.ConfigPlan(fields=fields, location=location.locate(host))
    version = host.current().version
    planning.check_host(host, config)
    preview = planning.preview(host, config, version)
    lines = [f"  {line}" for line in preview.lines]
    if not preview.restarts:
        return ["nothing, because the configuration already has these values", *lines]
    stop, change, start = _describe_restart(host, f"back up and edit {config.location.path}", of_program=False)
    return [
        *_describe_interrupted(host),
        *_describe_hooks(host, BEFORE_STOP, version),
        stop,
        change,
        *lines,
        *_describe_hooks(host, AFTER_INSTALL, version),
        start,
        *_describe_hooks(host, AFTER_START, version),
        "if any step fails, take these fields back",
        *_describe_hooks(host, AFTER_ROLLBACK, version),
    ]


def _describe_hooks(host: Host, point: str, version: str) -> list[str]:
    return [
        f"run the {point} hook, for at most {hook.timeout:g} s: {shlex.join(command_of(host, hook, version))}"
        for hook in hooks_of(host)[point]
    ]


def _describe_reboot(host: Host) -> list[str]:
    policy = host.config.target.reboot
    if policy == "Never":
        return []
    reboots.check_possible(host.config)
    return ["reboot the host" + (", if a reboot is pending by then" if policy == "IfRequired" else "")]


def _check_free(host: Host) -> None:
    if holder := current_holder(host.layout.lock):
        raise Busy(holder, time.time())


def _describe_interrupted(host: Host) -> list[str]:
    """List the interrupted attempts that would be finished first."""
    return [
        f"first finish what was interrupted in {record.phase.value}: {_origin(record.plan.job, record.plan.attempt)}"
        for record in open_records(host.layout).values()
    ]


def _origin(job: str, attempt: int) -> str:
    return f"job {job}, attempt {attempt}" if job else "started manually"


def _describe_restart(host: Host, change: str, *, of_program: bool = True) -> list[str]:
    """Return three steps: the stop, `change` and the start. `of_program` includes the services of `alsoRestart`."""
    name = host.service.name
    soak = host.soak()
    siblings = [Service(sibling) for sibling in host.layout.also_restart] if of_program else []
    dependents = ", ".join(host.stopped_with(siblings))
    probes = ", ".join(probe.name for probe in host.probes(host.services.status(host.service)))
    stop = f"stop {name}"
    if dependents:
        stop += f", and with it {dependents}, which will be started again"
    start = f"start {name}, which must stay up for {soak:g} s without a restart"
    if probes:
        start += f" and pass those of these probes that have ever passed: {probes}"
    return [stop, change, start]


def _place(host: Host) -> str:
    return ", ".join(
        map(str, (host.layout.link or host.layout.directory or host.layout.executable, *host.layout.companions))
    )


def _size(host: Host) -> str:
    return f"{covered.size_of_installed(host.layout) / _MB:.1f} MB"
