"""Watch and write the jobs of every kind.

The CRDs of all kinds but NodeUpgradeJob are optional. They do not affect the informer's readiness, and one that is
installed later is noticed.
"""

from collections.abc import Callable

import anyio
from anyio.abc import TaskGroup
from msgspec.structs import replace

from beehive.api.objects.kinds import KINDS, OPTIONAL_KINDS, UPGRADES, JobKind
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.environment import Environment
from beehive.errors import UnavailableError
from modules.clients.kube.cache import Change
from modules.clients.kube.client import Client
from modules.clients.kube.deadline import LeaderUntil
from modules.clients.kube.kinds import jobs_of
from modules.clients.kube.optional import OptionalKind
from modules.clients.kube.reflector import Reflector
from modules.informer.config import Config
from modules.informer.foreign_writers import ForeignWriters
from modules.informer.patcher import Patcher

OnChanges = Callable[[list[Change[NodeUpgradeJob]]], None]


class JobStore:
    """The reflectors and patchers of the jobs, by the name of their kind."""

    def __init__(
        self,
        client: Client,
        config: Config,
        environment: Environment,
        leader_until: LeaderUntil,
        writers: ForeignWriters,
        on_changes: OnChanges,
        on_restored: Callable[[], None],
    ) -> None:
        def reflector(kind: JobKind) -> Reflector[NodeUpgradeJob]:
            plain = jobs_of(kind)
            recording = replace(plain, read=writers.reading(plain.read))
            return Reflector(recording, client, config, environment, on_changes, on_restored)

        self._reflectors = {name: reflector(kind) for name, kind in KINDS.items()}
        self.upgrades = self._reflectors[UPGRADES.name]
        self.patchers = {
            name: Patcher(of_kind, client, leader_until, on_changes) for name, of_kind in self._reflectors.items()
        }
        self._optional = [OptionalKind(self._reflectors[kind.name], client) for kind in OPTIONAL_KINDS]

    def watch_optional(self, group: TaskGroup) -> None:
        for optional in self._optional:
            group.start_soon(optional.run, lambda: None)

    def relist_optional(self) -> None:
        """List the optional kinds again, because etcd was restored."""
        for optional in self._optional:
            optional.reflector.relist()

    def add(self, job: NodeUpgradeJob) -> list[Change[NodeUpgradeJob]]:
        """Put a job that this process has created into its cache, and return the change."""
        return self._reflectors[job.kind].cache.add(job)

    def objects(self) -> tuple[NodeUpgradeJob, ...]:
        """Return the cached jobs of all kinds."""
        return tuple(job for reflector in self._reflectors.values() for job in reflector.cache.objects())

    async def refresh_optional(self, *, fresh: bool) -> None:
        """List the optional kinds that have never been listed, or all if `fresh`. Raise UnavailableError on failure.

        A controller that missed the jobs of one kind would uncordon their nodes and cancel their tasks.
        """
        errors: list[UnavailableError] = []

        async def refresh(optional: OptionalKind[NodeUpgradeJob]) -> None:
            try:
                await optional.refresh()
            except UnavailableError as error:
                errors.append(error)

        async with anyio.create_task_group() as group:
            for optional in self._optional:
                if fresh or not optional.is_known:
                    group.start_soon(refresh, optional)
        if errors:
            raise errors[0]
