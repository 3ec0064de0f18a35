"""Binds a rollout to the revision that its first host takes from a repository, as it is bound to one image.

Otherwise a revision that appears later would reach the remaining hosts without having passed the earlier stages.
"""

import contextlib
import hashlib
import platform

from beehive.api.objects.nodeupgradejob import Build
from beehive.api.values.limits import MAX_ARCHITECTURES
from beehive.errors import UnavailableError
from modules.clients.images import host_architecture
from modules.upgrader.attempt.kind import Step
from modules.upgrader.host.system.ownership import owner_of
from modules.upgrader.kinds.packages import target
from modules.upgrader.kinds.packages.model import revision_digest
from modules.upgrader.kinds.packages.store import Store


def bound_revision(step: Step) -> str:
    """Return the `revision_digest` that the job has recorded for hosts like this one, or an empty string."""
    build = step.task.spec.build_for(_platform())
    return build.program if build else ""


def fetched_build(step: Step, current: str) -> Build | None:
    """Return the fetched revision of the program's package. Raises UnavailableError if the job is bound to another."""
    host = step.host
    spec = step.task.spec
    if spec.origin is None or spec.from_backup or not host.layout.takes_revisions:
        return None
    transaction = Store(host.files, host.layout.package_store).load(
        target.transaction_name(host, current, spec.version)
    )
    fetched = {stored.package.name: stored.package for stored in transaction.install} if transaction else {}
    package = fetched.get(owner_of(host) or host.layout.packages[0])
    bound = bound_revision(step)
    # A host would wait forever for a build for which the job's status has no room.
    if package is None or (not bound and len(spec.builds) >= MAX_ARCHITECTURES):
        return None
    digest = revision_digest(package.version)
    if bound and bound != digest:
        raise UnavailableError(
            f"The repositories have {package}, but not the revision that the rollout's stages have tried; "
            "offer that again, or upgrade this host with a job"
        )
    return Build(architecture=_platform(), program=digest)


def _platform() -> str:
    """Return the architecture, with the distribution's release as its variant. Each release has its own revisions."""
    release: dict[str, str] = {}
    with contextlib.suppress(OSError):
        release = platform.freedesktop_os_release()
    architecture = host_architecture()
    text = f"{architecture} {release.get('ID')} {release.get('VERSION_ID')}"
    return f"{architecture.partition('/')[0]}/{hashlib.sha256(text.encode()).hexdigest()[:8]}"
