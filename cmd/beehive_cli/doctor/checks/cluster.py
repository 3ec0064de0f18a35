"""Reads a cluster for the checks, and remembers what it has read for the bundle."""

import base64
import contextlib
import shlex
from collections.abc import Iterable, Iterator
from typing import Any

import msgspec

from beehive.errors import BeehiveError, RejectedError
from beehive_cli.cluster.resource import Kind, list_items
from modules.clients.kube.client import Client
from modules.clients.kube.responses import Reply, error_message, succeeded

Object = dict[str, Any]
CHART = "configs/helm/beehive"
_APPS = "/apis/apps/v1"


class _NotServedError(BeehiveError):
    """The API server does not know a kind of object."""


def at(value: Any, *keys: str) -> Any:
    """Return what is below these keys, or None if one is missing."""
    for key in keys:
        value = value.get(key) if isinstance(value, dict) else None
    return value


def has_condition(value: Object, kind: str) -> bool:
    """Return whether the object's condition of this type is True."""
    return any(
        (condition["type"], condition["status"]) == (kind, "True")
        for condition in at(value, "status", "conditions") or ()
    )


def _error_for(reply: Reply, *_: str) -> BeehiveError:
    return _NotServedError() if reply.status == 404 else RejectedError(error_message(reply))


def helm_list(key: str, items: Iterable[str]) -> str:
    """Return the argument of Helm's `--set` that makes a chart value this list, quoted for a shell."""
    return shlex.quote(key + "={" + ",".join(dict.fromkeys(items)) + "}")


class Cluster:
    """The cluster under examination. A read raises RejectedError if it is refused, and otherwise UnavailableError."""

    def __init__(self, client: Client, namespace: str, settings: dict[str, Any], version: str, now: float) -> None:
        self.client = client
        self.namespace = namespace
        self.version = version
        self.now = now
        self.settings = settings
        """The settings of the cloud side, by section, as far as they are known."""
        self.has_settings = False
        """Whether those are the cloud side's own. Otherwise they are only the defaults."""
        self._objects: dict[str, Object | None] = {}
        """Each object that has been read, by path. None means that it does not exist."""
        self._lists: dict[tuple[str, str], list[msgspec.Raw]] = {}
        """Each collection that has been listed, by path and label selector."""
        self._decoded: dict[tuple[str, str, object], list[Any]] = {}
        """The same by the type of the items, because several checks examine all Nodes or all jobs."""

    def path(self, plural: str, name: str = "", group: str = "/api/v1") -> str:
        """Return the path of an object or a collection in Beehive's namespace."""
        return f"{group}/namespaces/{self.namespace}/{plural}/{name}".rstrip("/")

    def kubectl(self, arguments: str) -> str:
        """Return a kubectl command for Beehive's namespace."""
        return f"kubectl -n {self.namespace} {arguments}"

    def helm(self, *values: str) -> str:
        """Return the remedy that applies the chart again with these values.

        It is a `helm upgrade` command if a user runs Helm directly. For a subchart, a release that Flux manages or
        plain manifests, it is a sentence that says what to change and apply.
        """
        # The Deployment shows how Beehive was installed. If it is missing or has not been read, assume a Helm release
        # with the usual name. If it lacks Helm's annotation, it comes from plain manifests.
        metadata = at(self._objects.get(self.path("deployments", "beehive", _APPS)), "metadata")
        release = at(metadata, "annotations", "meta.helm.sh/release-name") if metadata else "beehive"
        subchart = at(metadata, "annotations", "beehive/subchart")
        is_managed_by_flux = at(metadata, "labels", "helm.toolkit.fluxcd.io/name")
        if subchart or is_managed_by_flux or not release:
            below = f" below {subchart}" if subchart else ""
            change = f"set the chart values {' and '.join(values)}{below}, and " if values else ""
            installed_from = f"the release {release}" if release else "the manifests"
            return f"{change}apply or sync {installed_from} again"
        changed = "".join(f" --set {value}" for value in values)
        return f"helm upgrade {shlex.quote(release)} {CHART} -n {self.namespace} --reset-then-reuse-values{changed}"

    async def get(self, path: str) -> Object | None:
        """Return an object, or None if it does not exist."""
        if path not in self._objects:
            reply = await self.client.get(path)
            if not succeeded(reply) and reply.status != 404:
                raise RejectedError(error_message(reply))
            self._objects[path] = msgspec.json.decode(reply.body) if succeeded(reply) else None
        return self._objects[path]

    async def items[T](self, path: str, item: type[T], selector: str = "") -> Iterator[T]:
        """Return the objects of a collection, or none if its CRD is missing."""
        if (path, selector) not in self._lists:
            try:
                listed = await list_items(
                    self.client, Kind("object", path, "", _error_for), msgspec.Raw, selector=selector
                )
            except _NotServedError:
                listed = []
            self._lists[path, selector] = listed
        if (key := (path, selector, item)) not in self._decoded:
            self._decoded[key] = list(map(msgspec.json.Decoder(item).decode, self._lists[path, selector]))
        return iter(self._decoded[key])

    async def workload(self, plural: str, name: str) -> Object | None:
        """Return one of the chart's workloads, or None if it does not exist."""
        return await self.get(self.path(plural, name, _APPS))

    async def pods(self, component: str) -> Iterator[Object]:
        """Return the chart's Pods of `cloud`, `hub`, `nats`, `agent` or `etcd`."""
        selector = f"app.kubernetes.io/name=beehive,app.kubernetes.io/component={component}"
        return await self.items(self.path("pods"), Object, selector)

    async def lease(self) -> Object | None:
        """Return the Lease that elects the leader."""
        return await self.get(self.path("leases", self.settings["informer"].lease.name, "/apis/coordination.k8s.io/v1"))

    async def is_installed(self) -> bool:
        """Return whether the cloud side has a Deployment, or runs elsewhere and holds the Lease."""
        return bool(await self.workload("deployments", "beehive") or at(await self.lease(), "spec", "holderIdentity"))

    def known_settings(self, section: str) -> Any:
        """Return a section whose defaults would give false findings. Raise RejectedError if it is not known."""
        if not self.has_settings:
            raise RejectedError("the cloud side's settings are not known; give their file with --config")
        return self.settings[section]

    async def agent_request(self) -> Object:
        """Return the public part of what the DaemonSet asks of the hosts, or nothing if there is none."""
        template = at(await self.workload("daemonsets", "beehive-agent"), "spec", "template")
        return msgspec.json.decode(at(template, "metadata", "annotations", "beehive/request") or "{}", type=Object)

    async def agent_settings(self) -> Any:
        """Return the hosts' settings from the DaemonSet's Secret, or their public part if that cannot be read."""
        volumes = at(await self.workload("daemonsets", "beehive-agent"), "spec", "template", "spec", "volumes") or ()
        sources = (source for volume in volumes for source in at(volume, "projected", "sources") or ())
        for name in filter(None, (at(source, "secret", "name") for source in sources)):
            with contextlib.suppress(BeehiveError, ValueError, msgspec.MsgspecError):
                request = at(await self.get(self.path("secrets", name)), "data", "request") or ""
                return msgspec.json.decode(base64.b64decode(request), type=Object).get("config")
        return (await self.agent_request()).get("config")
