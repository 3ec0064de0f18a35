"""Derives from the jobs which images each node may download."""

import contextlib
from collections.abc import Iterable, Iterator, Sequence

from msgspec import Struct

from beehive.api.nodes.rollout_records import release_of
from beehive.api.objects.kind_specs import Pull, work_of
from beehive.api.objects.nodeupgradejob import COMPLETED, FAILURE, IN_PROGRESS, PENDING, NodeUpgradeJob
from beehive.errors import RejectedError
from modules.clients.oci.reference import (
    Repository,
    check_digest,
    parse_pod_image,
    parse_repository,
    parse_tagged,
    spellings,
    tag_of,
)


class Grant(Struct, frozen=True):
    """An image of one job. A retry is a new grant, so that it sees what was pushed in the meantime."""

    uid: str
    retry: int
    repository: Repository
    tag: str
    """The tag, or the digest of an image that is named by one."""
    pins: tuple[str, ...] = ()
    """The digests to which the job pins the image, if any."""
    builds: tuple[str, ...] = ()
    """The digests to which earlier jobs have bound the job's rollout. The tag may have moved since."""
    is_pull: bool = False
    """Whether the image is for an ImagePrePullJob, after which any Pod on the node can read it."""
    is_release: bool = False
    """Whether the tag is that of the job's version, which may also be published without its leading v."""

    @property
    def tags(self) -> tuple[str, ...]:
        """The tags under which the image may be published."""
        return spellings(self.tag) if self.is_release else (self.tag,)


class _Entry(Struct, frozen=True):
    job: NodeUpgradeJob
    grants: tuple[Grant, ...]
    nodes: frozenset[str]


class Permissions:
    """A node may download the images of each unfinished job that lists it, until it has finished in that job.

    An upgrade also gets the `further` images, in which `{registry}` and `{tag}` stand for those of its image.
    """

    def __init__(self, further: Sequence[str] = ()) -> None:
        self._further = further
        self._entries: dict[str, _Entry] = {}

    def update(self, jobs: Iterable[NodeUpgradeJob]) -> None:
        """Replace the known jobs. Only those that have changed are examined."""
        known = self._entries
        self._entries = {}
        for job in jobs:
            if job.status.phase in (COMPLETED, FAILURE) or job.spec.is_rollback:
                continue
            entry = known.get(job.metadata.uid)
            if entry is None or entry.job is not job:
                entry = _entry(job, self._further)
            self._entries[job.metadata.uid] = entry

    def grants(self) -> set[Grant]:
        """Return the images of all unfinished jobs."""
        return {grant for entry in self._entries.values() for grant in entry.grants}

    def of(self, node: str, path: str, host: str = "") -> list[Grant]:
        """Return the node's images in the repository with this path, on the given registry or on any."""
        grants = (grant for entry in self._entries.values() if node in entry.nodes for grant in entry.grants)
        return [grant for grant in grants if grant.repository.path == path and host in ("", grant.repository.host)]


def _entry(job: NodeUpgradeJob, further: Sequence[str]) -> _Entry:
    """Return the images that a job needs, and the nodes that have not finished in it."""
    work = work_of(job.spec)
    grants: Iterable[Grant] = ()
    if work is None:  # It is an upgrade.
        grants = _of_upgrade(job, further)
    elif isinstance(work, Pull):
        grants = _of_pull(job, work)
    nodes = (entry.node_name for entry in job.status.node_status or () if entry.phase in (PENDING, IN_PROGRESS))
    return _Entry(job, tuple(dict.fromkeys(grants)), frozenset(nodes))


def _of_pull(job: NodeUpgradeJob, work: Pull) -> Iterator[Grant]:
    for written in work.images:
        with contextlib.suppress(RejectedError):
            image = parse_pod_image(written)
            pins = (image.digest,) if image.digest else ()
            yield Grant(job.metadata.uid, job.spec.retry, image.repository, image.reference, pins, is_pull=True)


def _of_upgrade(job: NodeUpgradeJob, further: Sequence[str]) -> Iterable[Grant]:
    """Return the grants for an upgrade's image and its `further` images, or none if the job's image is invalid."""
    spec = job.spec
    # The digests are either listed in the spec, or were looked up and stored in the status.
    pinned_in_spec = spec.image_digest_gatter.by_architecture() if spec.image_digest_gatter else {}
    pinned = pinned_in_spec or job.status.digests or {}
    try:
        pins = tuple(sorted(set(map(check_digest, pinned.values()))))
        builds: list[str] = []
        for build in release_of(job).builds:
            builds += [check_digest(digest) for digest in (build.index, build.manifest) if digest]
        repository = parse_repository(spec.image)
        grant = Grant(
            job.metadata.uid, spec.retry, repository, tag_of(spec.version), pins, tuple(builds), is_release=True
        )
    except RejectedError:
        return ()
    return grant, *_further(grant, further)


def _further(grant: Grant, images: Sequence[str]) -> Iterator[Grant]:
    for image in images:
        with contextlib.suppress(RejectedError):  # The tag may become too long.
            tagged = parse_tagged(image.replace("{registry}", grant.repository.host).replace("{tag}", grant.tag))
            yield Grant(grant.uid, grant.retry, tagged.repository, tagged.tag, (tagged.pin,) if tagged.pin else ())
