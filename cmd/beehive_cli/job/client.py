"""The API client with which operator commands read, create, change and watch jobs."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable, Collection, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

import msgspec
from msgspec.structs import replace

from beehive.api.nodes.node import Node
from beehive.api.objects.kinds import KINDS, OPTIONAL_KINDS, UPGRADES, JobKind, decode_job, find_kind
from beehive.api.objects.nodeupgradejob import API_VERSION, PLURAL, NodeUpgradeJob, NodeUpgradeJobSpec
from beehive.api.values.text_rules import printable
from beehive.errors import RejectedError
from beehive_cli.cluster.resource import Kind, Patch, Resource, Stored, list_items
from beehive_cli.job.errors import error_for
from modules.clients.kube.client import Client
from modules.clients.kube.responses import is_missing
from modules.clients.kube.server_version import get_server_version

if TYPE_CHECKING:
    from beehive.messages.etcd import QuorumEvaluated
    from modules.etcdmanager.config import Config as EtcdConfig
    from modules.rollout.config import Prometheus

JOBS = f"/apis/{API_VERSION}/{PLURAL}"
NODES = "/api/v1/nodes"
JOB_KIND = Kind("job", JOBS, UPGRADES.crd_command, error_for)
NODE_KIND = Kind("node", NODES, "", error_for)
_EVENT_KIND = Kind("event", "/api/v1/namespaces/default/events?fieldSelector=source%3Dbeehive", "", error_for)
_SET_BY_SERVER = frozenset({"resourceVersion", "uid", "creationTimestamp", "generation", "managedFields"})
"""The metadata that a saved job has and a new one must not have."""


class StoredJob(Stored[NodeUpgradeJob]):
    """A job as returned by the API server."""

    @property
    def job(self) -> NodeUpgradeJob:
        return self.object


class Jobs:
    """A client for the jobs of one cluster. Its methods raise UnavailableError or RejectedError on failure."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._kinds = {name: _resource(client, kind) for name, kind in KINDS.items()}

    @property
    def where(self) -> str:
        """A description of the API server for use in messages."""
        return self._client.where

    async def all(self, kind: JobKind | None = UPGRADES, selector: str = "") -> list[StoredJob]:
        """List the jobs that match a label selector, in order of name. None stands for the kinds of `objects`."""
        lists = await asyncio.gather(*(resource.all(selector) for resource in (await self.watchable(kind)).values()))
        return [StoredJob(*stored) for of_kind in lists for stored in of_kind]

    async def of_kind(self, kind: JobKind, selector: str = "") -> list[NodeUpgradeJob]:
        """List the jobs of one kind without their responses."""
        return await self._kinds[kind.name].objects(selector)

    async def objects(self, selector: str = "") -> list[NodeUpgradeJob]:
        """List the NodeUpgradeJobs, and the jobs of each other kind that is installed and that the user may list."""
        lists = await asyncio.gather(*(resource.objects(selector) for resource in await self._served()))
        return [job for of_kind in lists for job in of_kind]

    async def outlines(self, only: JobKind | None, selector: str) -> list[NodeUpgradeJob]:
        """List the jobs of one kind or of all without their nodes, which take nearly all of their memory."""

        def outline(job: NodeUpgradeJob) -> NodeUpgradeJob:
            return replace(job, spec=replace(job.spec, node_names=None), status=replace(job.status, node_status=None))

        resources = (await self.watchable(only)).values()
        lists = await asyncio.gather(*(resource.objects(selector, outline) for resource in resources))
        return [job for of_kind in lists for job in of_kind]

    async def _served(self) -> list[Resource[NodeUpgradeJob]]:
        optional = (self._kinds[kind.name] for kind in OPTIONAL_KINDS)
        return [self._kinds[UPGRADES.name], *[resource for resource in optional if await resource.is_served()]]

    async def watchable(self, only: JobKind | None) -> dict[Kind, Resource[NodeUpgradeJob]]:
        """Return the resource of one kind, or else those of the kinds that `objects` lists."""
        resources = [self._kinds[only.name]] if only else await self._served()
        return {resource.kind: resource for resource in resources}

    async def _find(self, reference: str) -> tuple[Resource[NodeUpgradeJob], str]:
        """Return the client for a job's kind, and the job's name. `reference` is `KIND/NAME` or only a name.

        For a name alone, a NodeUpgradeJob wins. Otherwise the other kinds are searched, and RejectedError is raised if
        several of them have such a job.
        """
        prefix, slash, name = reference.rpartition("/")
        if slash and (kind := find_kind(prefix)):
            return self._kinds[kind.name], name
        upgrades = self._kinds[UPGRADES.name]
        if not await upgrades.is_absent(reference):
            return upgrades, reference
        kinds = [kind for kind in OPTIONAL_KINDS if not await self._kinds[kind.name].is_absent(name)]
        if len(kinds) > 1:
            choices = " or ".join(f"{kind.short_name}/{printable(name)}" for kind in kinds)
            raise RejectedError(f"Jobs of several kinds have this name; write {choices}.")
        if not kinds:  # Reading it as an upgrade reports that there is no such job.
            return upgrades, name
        return self._kinds[kinds[0].name], name

    async def nodes(self) -> dict[str, Node]:
        """Return all Nodes, keyed by name."""
        return {node.metadata.name: node for node in await list_items(self._client, NODE_KIND, Node)}

    async def quorum(self, config: EtcdConfig, now: float) -> QuorumEvaluated:
        """Return the stored verdict on etcd's quorum."""
        from beehive_cli.etcd.status import stored_verdict  # noqa: PLC0415 - only a plan needs it

        return await stored_verdict(self._client, config, now)

    async def drain_warnings(
        self, spec: NodeUpgradeJobSpec, names: Sequence[str], nodes: Mapping[str, Node]
    ) -> list[str]:
        """Name the Pods and the PodDisruptionBudgets that would make the drain of these nodes fail."""
        from beehive_cli.job.plan.drain import drain_warnings  # noqa: PLC0415 - as above

        return await drain_warnings(self._client, spec, names, nodes)

    async def try_wait_for(
        self,
        config: Prometheus,
        spec: NodeUpgradeJobSpec,
        names: Sequence[str],
        nodes: Mapping[str, Node],
        readable: Collection[str] | None,
    ) -> list[str]:
        """Say for each entry of `waitFor` whether it passes now for the nodes with these names."""
        if not spec.wait_for or spec.is_rollback:
            return []
        from beehive_cli.job.plan.wait_for import try_wait_for  # noqa: PLC0415 - it loads httpx

        return await try_wait_for(self._client, config, spec, names, nodes, readable)

    async def server_version(self) -> str | None:
        """Return the API server's version, or None if it cannot be read."""
        version = await get_server_version(self._client)
        return version if isinstance(version, str) else None

    async def lacks_node(self, name: str) -> bool:
        """Return whether the Node is known not to exist. A user who may not read Nodes gets False."""
        return is_missing(await self._client.get(f"{NODES}/{quote(name, safe='')}"))

    async def events(self) -> list[msgspec.Raw]:
        """List Beehive's Events about jobs and Nodes. Both are cluster-scoped, so their Events are in `default`."""
        return await list_items(self._client, _EVENT_KIND, msgspec.Raw)

    async def get(self, name: str) -> StoredJob:
        """Read the named job."""
        resource, name = await self._find(name)
        return StoredJob(*await resource.get(name))

    async def create(self, manifest: dict[str, Any], *, dry: bool = False) -> StoredJob:
        """Create a job. With `dry`, the API server validates it but does not store it."""
        metadata = {key: value for key, value in manifest["metadata"].items() if key not in _SET_BY_SERVER}
        body = {key: value for key, value in manifest.items() if key != "status"} | {"metadata": metadata}
        return StoredJob(*await self._kinds[manifest["kind"]].create(body, dry=dry))

    async def delete(self, job: NodeUpgradeJob, *, dry: bool = False) -> None:
        """Delete this job, but not another that has since been created under its name."""
        await self._kinds[job.kind].delete(job.metadata, dry=dry)

    async def change(
        self, name: str, spec: Callable[[NodeUpgradeJob], dict[str, Any]], *, dry: bool = False
    ) -> StoredJob:
        """Patch the spec with the fields that `spec` returns for the current job. On a conflict, reread and retry."""

        def patch(job: NodeUpgradeJob) -> Patch:
            return {"spec": wanted} if (wanted := spec(job)) else {}

        resource, name = await self._find(name)
        return StoredJob(*await resource.change(name, patch, dry=dry))

    async def follow(self, name: str, on_error: Callable[[str], None]) -> AsyncGenerator[StoredJob]:
        """Yield the job's current state and then each update, as `Resource.follow` does."""
        resource, name = await self._find(name)
        async with contextlib.aclosing(resource.follow(name, on_error)) as updates:
            async for stored in updates:
                yield StoredJob(*stored)


def _resource(client: Client, kind: JobKind) -> Resource[NodeUpgradeJob]:
    return Resource(
        client, Kind("job", kind.path, kind.crd_command, partial(error_for, kind=kind)), partial(decode_job, kind)
    )
