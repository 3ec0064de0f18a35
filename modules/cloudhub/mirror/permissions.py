"""Derives from the jobs which images each node may download."""

from collections.abc import Iterable

from msgspec import Struct

from beehive.api.nodeupgradejob import COMPLETED, FAILURE, IN_PROGRESS, PENDING, NodeUpgradeJob
from beehive.errors import RejectedError
from modules.net.reference import Repository, check_digest, parse_repository, tag_of


class Grant(Struct, frozen=True):
    """The image of one job. A retry is a new grant, so that it sees what was pushed in the meantime."""

    uid: str
    retry: int
    repository: Repository
    tag: str
    pins: tuple[str, ...] = ()


class _Entry(Struct, frozen=True):
    job: NodeUpgradeJob
    grant: Grant | None
    nodes: frozenset[str]


class Permissions:
    """A node may download the image of each unfinished job that lists it, until it has finished in that job."""

    def __init__(self) -> None:
        self._entries: dict[str, _Entry] = {}

    def update(self, jobs: Iterable[NodeUpgradeJob]) -> None:
        """Replace the known jobs. Only those that have changed are examined."""
        known, self._entries = self._entries, {}
        for job in jobs:
            if job.status.phase not in (COMPLETED, FAILURE) and job.spec.rollback is None:
                entry = known.get(job.metadata.uid)
                self._entries[job.metadata.uid] = entry if entry and entry.job is job else _entry(job)

    def grants(self) -> set[Grant]:
        """Return the images of all unfinished jobs."""
        return {entry.grant for entry in self._entries.values() if entry.grant}

    def of(self, node: str, path: str, host: str = "") -> list[Grant]:
        """Return the node's images in the repository with this path, on the given registry or on any."""
        grants = (entry.grant for entry in self._entries.values() if node in entry.nodes)
        return [one for one in grants if one and one.repository.path == path and host in ("", one.repository.host)]


def _entry(job: NodeUpgradeJob) -> _Entry:
    spec, status = job.spec, job.status
    pins = (spec.image_digest_gatter.by_architecture() if spec.image_digest_gatter else {}) or status.digests or {}
    try:
        digests = tuple(sorted(set(map(check_digest, pins.values()))))
        grant = Grant(job.metadata.uid, spec.retry, parse_repository(spec.image), tag_of(spec.version), digests)
    except RejectedError:
        return _Entry(job, None, frozenset())
    nodes = (entry.node_name for entry in status.node_status or () if entry.phase in (PENDING, IN_PROGRESS))
    return _Entry(job, grant, frozenset(nodes))
