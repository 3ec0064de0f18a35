"""Implements keadm's `upgrade`, `rollback`, `backup` and `ctl` commands."""

import argparse
import asyncio
import contextlib
import subprocess
import sys
import uuid
from pathlib import Path

from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import DEFAULT_IMAGE
from beehive.api.objects.reasons import ReasonCode
from beehive.api.objects.remarks.codes import RemarkCode, is_still_failing
from beehive.api.values.version import is_newer, same
from beehive.errors import EXIT_FAILED, EXIT_OK, EXIT_USAGE, BeehiveError, RejectedError, RuntimeFailedError
from beehive.messages.host import AttemptResult, GiveConfirmation
from modules.upgrader.attempt.confirmation import decide
from modules.upgrader.attempt.deferral import DeferredError, note_deferral
from modules.upgrader.attempt.inspection import is_healthy, lock_host
from modules.upgrader.attempt.manual_rollback import is_reverted, replaced_backup
from modules.upgrader.attempt.operation import Operation
from modules.upgrader.attempt.record import Plan, Record, load_record, save_record
from modules.upgrader.attempt.remarks import ON_PROCESSES, ON_SETTINGS, all_remarks, for_cloud
from modules.upgrader.attempt.request import is_revert_pending, read_request
from modules.upgrader.attempt.result import rollback_command
from modules.upgrader.config import Config
from modules.upgrader.host.backups import restorable
from modules.upgrader.host.backups.backup import load_backup, read_manifest
from modules.upgrader.host.health import checks, preflight
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes import edgecore_start
from modules.upgrader.host.lock import Lock
from modules.upgrader.host.names import KEADM_COMMAND, attempt_key, checked_version
from modules.upgrader.host.system.package_database import installed_builds
from modules.upgrader.keadm import dry_run
from modules.upgrader.keadm.attempts import finish_interrupted, run_request
from modules.upgrader.keadm.reexec import is_called_by_target, run_in_unit
from modules.upgrader.kinds.table import check_edits, installer_of, kind_of
from modules.upgrader.redaction import describe_error, sanitised
from modules.upgrader.staging import further_images, published, stager
from modules.upgrader.versions import datastore, planning
from modules.upgrader.versions.prune import prune_staged
from modules.upgrader.versions.report_file import report, write_report
from modules.upgrader.versions.restore_plan import Occasion, preview_rollback
from modules.upgrader.versions.section import VersionSection
from modules.upgrader.versions.unrestored import describe_copy
from modules.upgrader.versions.way_back import check_way_back, may_have_data

_HOOK_TIMEOUT = 600.0


def upgrade(arguments: argparse.Namespace, config: Config) -> int:
    """Run `keadm upgrade edge` from command-line flags."""
    if not arguments.to_version:
        print(f"Specify the version: {KEADM_COMMAND} upgrade edge --toVersion v1.23.0", file=sys.stderr)
        return EXIT_USAGE
    host = Host(config)
    version = checked_version(arguments.to_version, is_own=host.layout.is_own)
    arguments.image = arguments.image or _default_image(host)
    if arguments.dry_run:
        return _print_dry_run(dry_run.upgrade(host, version, arguments.image, arguments.image_digest))
    if not (arguments.force or arguments.upgradeID or _ask_for_confirmation(host, version)):
        print("\nNothing was changed. To upgrade without a question, add --yes.", file=sys.stderr)
        return EXIT_USAGE
    with lock_host(host, "Upgrade") as lock:
        finish_interrupted(host)
        return _upgrade_manually(host, arguments, version, lock)


def rollback(arguments: argparse.Namespace, config: Config) -> int:
    """Run `keadm rollback edge`."""
    host = Host(config)
    keeps_data = not (arguments.restore_data or arguments.for_restore) and may_have_data(host)
    if arguments.keep_data and arguments.restore_data:
        raise RejectedError("--keep-data is the opposite of --restore-data; give only one")
    if arguments.keep_data and arguments.for_restore:
        raise RejectedError("--keep-data verifies the old version, which --for-restore leaves stopped; give only one")
    if arguments.dry_run:
        return _rollback_dry_run(host, arguments, keeps_data=keeps_data)
    with lock_host(host, "RollBack") as lock:
        finish_interrupted(host)
        installed = host.installed_or_none() or "unknown"
        if (
            not arguments.historical_version
            and is_called_by_target(host)
            and planning.matches_latest_backup(host, installed)
        ):
            # EdgeCore requests a rollback after any failed upgrade, even one that changed nothing. Do not restore an
            # older backup in that case.
            print(f"{host.service.name} is at {installed}, the same as its latest backup; nothing to roll back.")
            write_report(host.files, host.layout, report("Rollback", installed, installed))
            return _post_run(arguments)
        try:
            backup_version = _backup_version(host, arguments, installed)
            plan = planning.rollback(host, str(uuid.uuid4()), installed, checked_version(backup_version))
            plan = replace(plan, keeps_data=keeps_data)
            if arguments.for_restore:
                plan = replace(plan, operation=Operation.ROLLBACK_FOR_RESTORE)
            else:
                datastore.require_readable(host, backup_version)
            _run_hook(arguments.pre_run)
            if unanswered := edgecore_start.check_rollback(host, plan.backup):
                print(f"Warning: {RemarkCode.START_UNCHECKED.of(unanswered)}.", file=sys.stderr)
            backup_to_restore = load_backup(host.layout, plan.backup, whole=False)
            preview = preview_rollback(host, backup_to_restore, Occasion.of_request(keeps_data=keeps_data))
            if not arguments.for_restore:
                check_way_back(host, backup_to_restore, keeps_data=keeps_data, is_automatic=False)
                check_edits(host, plan.backup, attempt_key(plan.uid, plan.attempt))
            for warning in preview.of_services:
                print(f"Warning: {warning}.", file=sys.stderr)
        except BeehiveError as error:
            write_report(
                host.files, host.layout, report("Rollback", installed, arguments.historical_version, str(error))
            )
            raise
        return _finish(host, arguments, run_in_unit(host, plan, lock), plan)


def _backup_version(host: Host, arguments: argparse.Namespace, installed: str) -> str:
    """Return the version to go back to. `--restore-data` completes a rollback that has kept the data."""
    if arguments.historical_version:
        return str(arguments.historical_version)
    if arguments.restore_data and planning.can_restore_kept_data(host, installed):
        return installed
    return planning.last_backup(host, installed)


def _rollback_dry_run(host: Host, arguments: argparse.Namespace, *, keeps_data: bool) -> int:
    backup_version = _backup_version(host, arguments, host.installed_or_none() or "unknown")
    if arguments.for_restore:
        raise RejectedError("--for-restore has no dry run; leave out one of the two flags")
    datastore.require_readable(host, checked_version(backup_version))
    return _print_dry_run(dry_run.rollback(host, checked_version(backup_version), keeps_data=keeps_data))


def backup(arguments: argparse.Namespace, config: Config) -> int:
    """Run `keadm backup edge`."""
    host = Host(config)
    installed = "unknown"
    if arguments.dry_run:
        return _print_dry_run(dry_run.backup(host))
    with lock_host(host, "BackUp"):
        finish_interrupted(host)
        try:
            installed = host.current().version
            _run_hook(arguments.pre_run)
            restorable.check_paths(host)
            made = host.back_up(installed)
        except (BeehiveError, OSError) as error:
            write_report(host.files, host.layout, report("Backup", "", installed, sanitised(str(error))))
            raise
        write_report(host.files, host.layout, report("Backup", "", installed))
    print(f"Saved {made.version}: {made.summary()} in {host.layout.backup(installed)}")
    for note in restorable.path_remarks(host):
        print(f"Warning: {note}.", file=sys.stderr)
    if host.layout.database and host.layout.database.is_dir() and host.status().active:
        print(
            f"Warning: {host.layout.database} was copied while in use; stop the service for a consistent copy.",
            file=sys.stderr,
        )
    if not made.is_rollback_point:
        print(f"Warning: {host.service.name} is not healthy, so this backup is not a rollback point.", file=sys.stderr)
    return _post_run(arguments)


def config_update(arguments: argparse.Namespace, config: Config) -> int:
    """Run `keadm config-update edge --dry-run`."""
    return _print_dry_run(dry_run.config_update(Host(config), dict(arguments.fields)))


def control(arguments: argparse.Namespace, config: Config) -> int:
    """Run `keadm ctl confirm|reject`, which records the administrator's decision on the waiting upgrade."""
    confirmed = arguments.word == "confirm"
    decided = decide(Host(config), GiveConfirmation(confirmed=confirmed, reason=arguments.reason))
    if decided.problem:
        raise RejectedError(decided.problem)
    print(f"{'Confirmed' if confirmed else 'Rejected'}: job {decided.job}, to {decided.version}.")
    return EXIT_OK


def _default_image(host: Host) -> str:
    """Return KubeEdge's image, which for packages means none, or the one repository that a named target allows."""
    allowed = host.config.images.allow
    if not host.layout.target or host.layout.packages:
        return DEFAULT_IMAGE
    if len(allowed) != 1 or "*" in allowed[0]:
        raise RejectedError(f"Specify the image of target {host.layout.target} with --image REPOSITORY")
    return allowed[0]


def _print_dry_run(steps: list[str]) -> int:
    print("Nothing is changed (--dry-run). This would be done:")
    for line in steps:
        print(f"  {line}")
    return EXIT_OK


def upgrade_by_request(path: Path) -> int:
    """Run `keadm upgrade edge --request`, with the settings in the request."""
    request, config = read_request(path)
    host = Host(config)
    key = attempt_key(request.uid, request.attempt)
    record = load_record(host.layout, key)
    result = record.result if record and record.reported else None
    if result is None or is_revert_pending(request, record):  # Otherwise only the report to the cloud remains.
        try:
            with lock_host(host, "RollBack" if request.undo else "Upgrade", request):
                finish_interrupted(host, excluding=key)
                result = run_request(host, request)
        except DeferredError as deferral:
            note_deferral(host, request.uid, request.attempt, deferral)
            raise
        except OSError as error:
            if is_healthy(host):  # Restarting keadm would only stop the healthy service again.
                raise
            # This exit code makes the unit restart keadm, since nothing else would bring the service back.
            raise RuntimeFailedError(describe_error(error)) from error
    if request.work:
        print(result.reason or kind_of(host.layout, request).success.format(service=host.service.name))
        return EXIT_OK if result.step == "Upgrade" else EXIT_FAILED
    code = _print_result(result, host, load_record(host.layout, key))
    if request.job:  # A manual attempt has no job to report to.
        _report_to_cloud(host, key)  # This delays nothing: the lock is released and the result is persisted.
    return code


def _report_to_cloud(host: Host, key: str) -> None:
    from modules.upgrader.keadm.cloud_report import post_result  # noqa: PLC0415 - loads an HTTP client

    record = load_record(host.layout, key)
    if record is None or not record.plan.is_posted:
        return
    if record.result is None or record.acknowledged:
        return
    has_response = post_result(host, record.plan, for_cloud(host.layout, record, record.result))
    if has_response:
        with contextlib.suppress(OSError):  # On failure, the result is posted again later.
            ended = record.ended or host.layout.record(key).stat().st_mtime
            save_record(host.files, host.layout, key, replace(record, acknowledged=True, ended=ended))


def _upgrade_manually(host: Host, arguments: argparse.Namespace, version: str, lock: Lock) -> int:
    installed = "unknown"
    try:
        preflight.check_service(host)
        current = host.current()
        installed = current.version
        installer = installer_of(host.layout)
        source = arguments.image, arguments.image_digest
        if host.is_at(version, current) and not installer.is_revision_due(host, version, *source):
            print(f"{host.service.name} is already at {version}; nothing to do.")
            write_report(host.files, host.layout, report("Upgrade", installed, version))
            return EXIT_OK
        _run_hook(arguments.pre_run)  # The hook may be what makes the program's directory writable.
        preflight.check_replaceable(host)
        restorable.check_paths(host)
        restorable.check_database_exists(host)
        prune_staged(host, installed, version)
        digest = asyncio.run(_stage(host, version, *source))
        digest = installer.fetch_by_hand(host, installed, version, digest)
    except (BeehiveError, OSError) as error:
        write_report(host.files, host.layout, report("Upgrade", installed, version, sanitised(str(error))))
        raise
    plan = planning.manual_upgrade(host, str(uuid.uuid4()), installed, version, digest)
    return _finish(host, arguments, run_in_unit(host, plan, lock), plan)


async def _stage(host: Host, version: str, image: str, pin: str) -> str:
    """Stage and verify the binary and return its digest. The image is fetched only if it is not staged yet."""

    access = replace(stager.access_of(host.config), use_hub=False)
    digest = ""
    if stager.uses_image(host, image):
        request = stager.pinned_request(image, version, pin)
        staged = await stager.ensure_staged(host, request, access)
        if isinstance(staged, checks.CheckFailure):
            raise RejectedError(staged.reason)
        await published.record_installed(host, request, access)
        digest = staged.program
    elif pin:
        raise RejectedError("--image-digest needs the image that has the packages; add --image REPOSITORY")
    if failure := await further_images.stage(host, version, access):
        raise RejectedError(failure.reason)
    return digest


def _ask_for_confirmation(host: Host, version: str) -> bool:
    installed = host.current_or_none().version
    older = " (a downgrade)" if installed and is_newer(installed, version) else ""
    change = f"{installed or 'unknown version'} → {version}{older}"
    if host.layout.takes_revisions and same(installed, version):
        change = f"a newer revision of {version}, if there is one"
    print(f"{host.service.name} on this host: {change}. The service will be restarted.")
    print("Are you sure you want to proceed? [y/N]: ", end="", flush=True)
    return sys.stdin.readline().strip() in ("y", "Y")


def _finish(host: Host, arguments: argparse.Namespace, result: AttemptResult, plan: Plan) -> int:
    """Print the result and the notes of a manual attempt, run `--post-run` on success, and return the exit code."""
    record = load_record(host.layout, attempt_key(plan.uid, plan.attempt))
    code = _print_result(result, host, record, _rollback_details(host, plan, record))
    if not result.ok and datastore.why_unreadable(host, plan.backup):
        print(*datastore.procedure(host, plan.backup), sep="\n", file=sys.stderr)
    if record:
        _print_notes(host, record)
    if record and plan.keeps_data and is_reverted(record.plan) and record.section(VersionSection).restored:
        command = rollback_command(plan.backup, host.layout.target, restores_data=True)
        print(f"If {plan.backup} cannot read today's data, go back with the backup's data: {command}", file=sys.stderr)
    return _post_run(arguments) if code == EXIT_OK else code


def _rollback_details(host: Host, plan: Plan, record: Record | None) -> str:
    """Return the sentences that follow the message of a successful rollback. Each begins with a space."""
    details = " Its data was kept." if plan.keeps_data else ""
    replacements = (RemarkCode.REWOUND, RemarkCode.EDITS_REPLACED, RemarkCode.FOUND_REPLACED)
    if record and plan.keeps_data and record.remarks_with(*replacements):
        details = " Its databases were kept, but the notes name changed files that were not."
    if record and record.kept and not record.remarks_with(RemarkCode.NO_BACKUP):
        details += f" The replaced version and its data are saved in {replaced_backup(host.layout, plan)}."
    if record and (since := record.section(VersionSection).data_since):
        command = rollback_command(plan.backup, host.layout.target, restores_data=True)
        details += f" The restored data are {describe_copy(since)}. To restore the backup's data, run: {command}"
    if plan.operation is Operation.ROLLBACK_FOR_RESTORE:
        details += " It is stopped; restore its datastore before you start it."
    return details


def _print_notes(host: Host, record: Record) -> None:
    section = record.section(VersionSection)
    if section.snapshot:
        print(f"Before the upgrade, {section.snapshot}.")
    if on_settings := record.remarks_with(*ON_SETTINGS):
        print(f"Configuration: {'; '.join(map(str, on_settings))}.")
    for remark in all_remarks(host.layout, record):
        if remark.code in (*ON_PROCESSES, RemarkCode.IGNORED_PROBES, RemarkCode.STILL_FAILING):
            print(f"Warning: {remark}.", file=sys.stderr)
        elif remark.code not in ON_SETTINGS:
            print(f"{'Warning' if remark.warns else 'Note'}: {remark}.")


def _print_result(result: AttemptResult, host: Host, record: Record | None, more: str = "") -> int:
    """Print the result, and return the exit code. A rollback without a reason is a requested one that succeeded."""
    name = host.service.name
    if is_still_failing(result.remarks):
        print(f"{name} runs {result.to_version} now, but is still unhealthy.", file=sys.stderr)
        return EXIT_FAILED
    if result.step == "Upgrade":
        print(f"{name} is upgraded: {_describe_change(result, host, record)}.")
        return EXIT_OK
    if result.ok and not result.reason:
        print(f"{name} is rolled back: {_describe_change(result, host, record)}.{more}")
        return EXIT_OK
    if result.ok and result.code != ReasonCode.HOOK_FAILED and not (record and record.ended_unchanged):
        print(f"Rolled back; {name} {result.to_version} is running again. {result.reason}", file=sys.stderr)
    else:
        print(result.reason, file=sys.stderr)
    if result.log and installer_of(host.layout).prints_log:
        print(*result.log, sep="\n", file=sys.stderr)
    return EXIT_FAILED


def _describe_change(result: AttemptResult, host: Host, record: Record | None) -> str:
    """Name the versions before and after an attempt, or those of a package if only its revision has changed."""
    layout = host.layout
    if record and layout.packages and same(result.from_version, result.to_version):
        replaced = read_manifest(layout.replaced if record.kept else layout.backup(result.from_version))
        before = replaced.builds if replaced else {}
        for name, build in installed_builds(layout.packages).items():
            if before.get(name, build) != build:
                return f"{before[name]} → {build}"
    return f"{result.from_version} → {result.to_version}"


def _post_run(arguments: argparse.Namespace) -> int:
    try:
        _run_hook(arguments.post_run)
    except BeehiveError as error:
        print(f"{error} (the operation succeeded and is not rolled back)", file=sys.stderr)
    return EXIT_OK


def _run_hook(program: Path | None) -> None:
    """Run a `--pre-run` or `--post-run` hook without a shell. Raises RejectedError if it fails."""
    if program is None:
        return
    try:
        done = subprocess.run([program.absolute()], stdin=subprocess.DEVNULL, timeout=_HOOK_TIMEOUT, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise RejectedError(f"{program} could not be run: {error}") from error
    if done.returncode:
        raise RejectedError(f"{program} exited with code {done.returncode}")
