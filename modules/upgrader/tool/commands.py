"""Implements keadm's `upgrade`, `rollback`, `backup` and `ctl` commands."""

import argparse
import asyncio
import contextlib
import os
import subprocess
import sys
import time
import uuid
from pathlib import Path

from msgspec.structs import replace

from beehive.api.version import is_newer, same
from beehive.errors import EXIT_FAILED, EXIT_OK, EXIT_USAGE, BeehiveError, RejectedError, RuntimeFailedError
from beehive.messages.host import AttemptResult
from modules.upgrader import checks
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import Holder, Lock, held
from modules.upgrader.host.names import KEADM_COMMAND, attempt_key, checked_version
from modules.upgrader.host.process import boot_id
from modules.upgrader.inspection import is_healthy
from modules.upgrader.redaction import of_error, reason
from modules.upgrader.tool import dry_run, plan
from modules.upgrader.tool.attempts import carry_out, settle
from modules.upgrader.tool.copies import whose
from modules.upgrader.tool.manual_rollback import kept_in
from modules.upgrader.tool.prune import make_room
from modules.upgrader.tool.record import Order, load_record, save_record
from modules.upgrader.tool.reexec import carry_out_elsewhere, is_called_by_target
from modules.upgrader.tool.report import report, write_report
from modules.upgrader.tool.request import Request, read_request
from modules.upgrader.tool.result import rollback_to

_SCRIPT_LIMIT = 600.0


def upgrade(arguments: argparse.Namespace, config: Config | None) -> int:
    """Run `keadm upgrade edge`, from a request file or from command-line flags."""
    if config is None:
        request, config = read_request(arguments.request)
        return _by_request(Host(config), request)
    if not arguments.to_version:
        print(f"Say to which version: {KEADM_COMMAND} upgrade edge --toVersion v1.23.0", file=sys.stderr)
        return EXIT_USAGE
    version = checked_version(arguments.to_version)
    host = Host(config)
    if arguments.dry_run:
        return _rehearsed(dry_run.upgrade(host, version, arguments.image, arguments.image_digest))
    if not (arguments.force or arguments.upgradeID or _agreed(host, version)):
        return EXIT_OK
    host.files.directory(host.layout.etc)
    with held(host.layout.lock, _holder("Upgrade")) as lock:
        settle(host)
        return _by_hand(host, arguments, version, lock)


def rollback(arguments: argparse.Namespace, config: Config | None) -> int:
    """Run `keadm rollback edge`."""
    assert config is not None
    host = Host(config)
    if arguments.dry_run:
        to = arguments.historical_version or plan.last_backup(host, host.installed_or_none() or "unknown")
        return _rehearsed(dry_run.rollback(host, checked_version(to)))
    host.files.directory(host.layout.etc)
    with held(host.layout.lock, _holder("RollBack")) as lock:
        settle(host)
        installed = host.installed_or_none() or "unknown"
        if not arguments.historical_version and is_called_by_target(host) and plan.is_as_saved(host, installed):
            # EdgeCore requests a rollback after any failed upgrade, even one that changed nothing. Do not restore an
            # older backup in that case.
            print(f"{host.service.name} is at {installed}, as it was saved last; nothing to roll back.")
            write_report(host.files, host.layout, report("Rollback", installed, installed))
            return _after(arguments)
        try:
            to = arguments.historical_version or plan.last_backup(host, installed)
            order = plan.rollback(host, str(uuid.uuid4()), installed, checked_version(to))
            _run_script(arguments.pre_run)
        except BeehiveError as error:
            write_report(
                host.files, host.layout, report("Rollback", installed, arguments.historical_version, str(error))
            )
            raise
        return _finish(host, arguments, carry_out_elsewhere(host, order, lock), order)


def backup(arguments: argparse.Namespace, config: Config | None) -> int:
    """Run `keadm backup edge`."""
    assert config is not None
    host, installed = Host(config), "unknown"
    if arguments.dry_run:
        return _rehearsed(dry_run.backup(host))
    host.files.directory(host.layout.etc)
    with held(host.layout.lock, _holder("BackUp")):
        settle(host)
        try:
            installed = host.installed()
            _run_script(arguments.pre_run)
            made = host.back_up(installed)
        except (BeehiveError, OSError) as error:
            write_report(host.files, host.layout, report("Backup", "", installed, reason(str(error))))
            raise
        write_report(host.files, host.layout, report("Backup", "", installed))
    print(f"Saved {made.version}: {made.summary()} in {host.layout.backup(installed)}")
    return _after(arguments)


def control(arguments: argparse.Namespace, config: Config | None) -> int:
    """Run `keadm ctl confirm|reject`, which records the administrator's decision on the waiting upgrade."""
    from modules.upgrader.confirmation import say, waiting  # noqa: PLC0415

    assert config is not None
    host = Host(config)
    found = waiting(host.layout)
    if found is None:
        raise RejectedError("there are no valid upgrade tasks to execute")
    say(host.files, host.layout, found, confirmed=arguments.word == "confirm", reason=arguments.reason)
    print(f"{'Confirmed' if arguments.word == 'confirm' else 'Rejected'}: job {found.job}, to {found.version}.")
    return EXIT_OK


def _rehearsed(would: list[str]) -> int:
    print("Nothing is changed (--dry-run). This would be done:")
    for line in would:
        print(f"  {line}")
    return EXIT_OK


def _by_request(host: Host, request: Request) -> int:
    key = attempt_key(request.uid, request.attempt)
    record = load_record(host.layout, key)
    if record is None or record.verdict is None or not record.told:
        try:
            host.files.directory(host.layout.etc)
            with held(host.layout.lock, _holder("RollBack" if request.undo else "Upgrade", request)):
                settle(host, but=key)
                verdict = carry_out(host, plan.by_request(host, request), undo=request.undo)
        except OSError as error:
            if is_healthy(host):  # Restarting keadm would only stop the healthy service again.
                raise
            # This exit code makes the unit restart keadm, since nothing else would bring the service back.
            raise RuntimeFailedError(of_error(error)) from error
    else:
        verdict = record.verdict  # Only the reporting remains.
    code = _say(verdict, host)
    if request.job:  # A manual attempt has no job to report to.
        _tell(host, key)  # This delays nothing: the lock is released and the result is persisted.
    return code


def _tell(host: Host, key: str) -> None:
    from modules.upgrader.tool.cloud_report import tell  # noqa: PLC0415 - loads an HTTP client

    record = load_record(host.layout, key)
    if record is None or not record.order.is_posted:
        return
    if record.verdict and not record.answered and tell(host, record.order, record.verdict):
        with contextlib.suppress(OSError):  # On failure, the result is posted again later.
            ended = record.ended or host.layout.record(key).stat().st_mtime
            save_record(host.files, host.layout, key, replace(record, answered=True, ended=ended))


def _by_hand(host: Host, arguments: argparse.Namespace, version: str, lock: Lock) -> int:
    installed = "unknown"
    try:
        host.check_unit()
        installed = host.installed()
        if same(installed, version):
            print(f"{host.service.name} is at {version} already; nothing to do.")
            write_report(host.files, host.layout, report("Upgrade", installed, version))
            return EXIT_OK
        _run_script(arguments.pre_run)
        make_room(host, installed, version)
        digest = asyncio.run(_brought(host, version, arguments.image, arguments.image_digest))
    except (BeehiveError, OSError) as error:
        write_report(host.files, host.layout, report("Upgrade", installed, version, reason(str(error))))
        raise
    order = plan.upgrade_by_hand(host, str(uuid.uuid4()), installed, version, digest)
    return _finish(host, arguments, carry_out_elsewhere(host, order, lock), order)


async def _brought(host: Host, version: str, image: str, pin: str) -> str:
    """Stage and verify the binary and return its digest. The image is fetched only if it is not staged yet."""
    from modules.upgrader import staging  # noqa: PLC0415 - loads the image client
    from modules.upgrader.images import check_digest  # noqa: PLC0415
    from modules.upgrader.supply import supply  # noqa: PLC0415

    request = staging.image_request(image, version, None)
    brought = await supply(host, replace(request, pin=check_digest(pin) if pin else ""))
    if isinstance(brought, checks.Objection):
        raise RejectedError(brought.reason)
    return brought.program


def _agreed(host: Host, version: str) -> bool:
    installed = host.installed_or_none()
    older = " (older than what is installed)" if installed and is_newer(installed, version) else ""
    change = f"{installed or 'unknown version'} → {version}{older}"
    print(f"{host.service.name} on this host: {change}. It is stopped for a moment.")
    print("Are you sure you want to proceed? [y/N]: ", end="", flush=True)
    return sys.stdin.readline().strip() in ("y", "Y")


def _finish(host: Host, arguments: argparse.Namespace, verdict: AttemptResult, order: Order) -> int:
    record = load_record(host.layout, attempt_key(order.uid, order.attempt))
    more = (
        f" What was there before, with its data, is in {kept_in(host.layout, order)}." if record and record.kept else ""
    )
    if record and record.data_since:
        more += (
            f" The data that came back are {whose(record.data_since)}. For the backup's: {rollback_to(order.backup)}"
        )
    code = _say(verdict, host, more)
    return _after(arguments) if code == EXIT_OK else code


def _say(verdict: AttemptResult, host: Host, more: str = "") -> int:
    name = host.service.name
    if verdict.step == "Upgrade":
        print(f"{name} is upgraded: {verdict.from_version} → {verdict.to_version}.")
        return EXIT_OK
    if verdict.ok and not verdict.reason:
        print(f"{name} is rolled back: {verdict.from_version} → {verdict.to_version}.{more}")
        return EXIT_OK
    if verdict.ok:
        print(f"Rolled back; {name} {verdict.to_version} runs again. {verdict.reason}", file=sys.stderr)
    else:
        print(verdict.reason, file=sys.stderr)
    return EXIT_FAILED


def _after(arguments: argparse.Namespace) -> int:
    try:
        _run_script(arguments.post_run)
    except BeehiveError as error:
        print(f"{error} (after success; nothing is undone)", file=sys.stderr)
    return EXIT_OK


def _run_script(program: Path | None) -> None:
    """Run a `--pre-run` or `--post-run` hook without a shell. Raises RejectedError if it fails."""
    if program is None:
        return
    try:
        done = subprocess.run([program.absolute()], stdin=subprocess.DEVNULL, timeout=_SCRIPT_LIMIT, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise RejectedError(f"{program} did not run: {error}") from error
    if done.returncode:
        raise RejectedError(f"{program} ended with code {done.returncode}")


def _holder(step: str, request: Request | None = None) -> Holder:
    who = Holder(step=step, pid=os.getpid(), boot=boot_id(), since=time.time())
    return replace(who, job=request.job, uid=request.uid, attempt=request.attempt) if request else who
