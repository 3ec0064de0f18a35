"""The kind that installs the target's packages: their download, and the text of a dry run."""

import asyncio
import contextlib
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import anyio.from_thread
import anyio.to_thread

from beehive.errors import RejectedError
from modules.clients.images import ImageRequest
from modules.upgrader.attempt.change import MANUAL_LIMIT
from modules.upgrader.attempt.kind import Step
from modules.upgrader.host.health.checks import KEADM
from modules.upgrader.host.host import Host
from modules.upgrader.kinds.packages import revisions, target
from modules.upgrader.kinds.packages.change import PackageChange
from modules.upgrader.kinds.packages.programs import check_packaged_kubelet
from modules.upgrader.kinds.packages.transactions import Packages
from modules.upgrader.staging import stager
from modules.upgrader.versions.steps import Installer, version_kind
from modules.upgrader.versions.workflow import version_workflow


async def _fetch(step: Step, current: str) -> str:
    """Download what the job needs, and return a warning, if any. Its image must have been staged."""
    host = step.host
    spec = step.task.spec
    step.report("downloading packages")
    from_image = stager.uses_image(host, spec.image)
    if spec.upgrade_tool != KEADM and not spec.from_backup:
        raise RejectedError(f"upgradeTool {spec.upgrade_tool} cannot be used for a target with install: package")
    if spec.digests and not from_image and not spec.has_offered_digests:
        raise RejectedError("The job pins an image's digest but names no image with packages; set spec.image")

    def download() -> str:
        packages = target.check_target(host, spec.timeout_seconds, anyio.from_thread.check_cancelled)
        if spec.from_backup:
            return target.rollback_warning(target.fetch_rollback(host, packages, current or spec.version, spec.version))
        bound = "" if from_image else revisions.bound_revision(step)
        transaction = target.fetch_upgrade(host, packages, current, spec.version, from_image=from_image, bound=bound)
        check_packaged_kubelet(host, current, spec.version)
        return target.rollback_warning(transaction)

    return await anyio.to_thread.run_sync(download)


def _fetch_by_hand(host: Host, installed: str, version: str, digest: str) -> str:
    packages = target.check_target(host, MANUAL_LIMIT)
    transaction = target.fetch_upgrade(host, packages, installed, version, from_image=bool(digest))
    check_packaged_kubelet(host, installed, version)
    print(f"Downloaded {', '.join(str(stored.package) for stored in transaction.install) or 'no package'}.")
    if note := target.rollback_warning(transaction):
        print(f"Warning: {note}.", file=sys.stderr)
    return ""  # The program's digest is known only after the installation.


def _describe_upgrade(host: Host, version: str, image: ImageRequest | None) -> str:
    with _previewing(host) as (packages, scratch):
        files = asyncio.run(stager.unstaged_packages(host, image, scratch)) if image else None
        return _describe(host, version, packages.preview(version, files))


def _has_newer_revision(host: Host, version: str, image: ImageRequest | None) -> bool:
    if image:
        stager.check_policy(host.config.images, image, host.layout.target)
    with _previewing(host) as (packages, scratch):
        files = asyncio.run(stager.unstaged_packages(host, image, scratch)) if image else None
        return packages.has_newer_revision(version, files)


def _describe_rollback(host: Host, version: str) -> str:
    with _previewing(host) as (packages, _):
        return _describe(host, version, packages.preview_earlier(version))


@contextlib.contextmanager
def _previewing(host: Host) -> Iterator[tuple[Packages, Path]]:
    """Yield the target's packages and a scratch directory for a dry run, which leaves nothing behind.

    The directory is not in /tmp, which is often in memory.
    """
    with tempfile.TemporaryDirectory(prefix="beehive-", dir="/var/tmp") as scratch:
        yield target.check_target(host, MANUAL_LIMIT, scratch=Path(scratch)), Path(scratch)


def _describe(host: Host, version: str, changes: list[str]) -> str:
    return f"install {version} of the packages {', '.join(host.layout.packages)}: {', '.join(changes)}"


KIND = version_kind(
    Installer(
        fetch=_fetch,
        fetch_by_hand=_fetch_by_hand,
        fetched_build=revisions.fetched_build,
        has_newer_revision=_has_newer_revision,
        describe_upgrade=_describe_upgrade,
        describe_rollback=_describe_rollback,
    ),
    lambda attempt, restorer: version_workflow(attempt, PackageChange(attempt), restorer),
)
