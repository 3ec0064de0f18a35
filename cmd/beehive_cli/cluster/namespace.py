"""Finds the namespace in which Beehive is installed, and the names that its settings give to its objects."""

import re
from typing import Any
from urllib.parse import quote

import msgspec
from msgspec import Struct
from msgspec.structs import asdict, replace

from beehive import documents
from beehive.errors import RejectedError, UnavailableError
from modules.clients.kube.client import Client
from modules.clients.kube.responses import Reply, error_message, succeeded
from modules.cloudhub.config import Secrets
from modules.etcdmanager.config import Config as EtcdConfig

_SETTINGS = "beehive-config"
_REFERENCE = re.compile(r"\$\((?P<name>\w++)\)")
READABLE = "waitForResources"
"""The key under which `locate` adds what the cloud side may read for `waitFor`. It is None if that is unknown."""
_FORBIDDEN = 403
_NOT_FOUND = 404


class NotInstalledError(RejectedError):
    """No installation was found."""


class _Metadata(Struct):
    namespace: str = ""


class _Object(Struct):
    metadata: _Metadata
    data: dict[str, str] | None = None


class _List(Struct):
    items: list[_Object] | None = None


class _Section(Struct, rename="camel"):
    secrets: Secrets = Secrets()
    report: str = ""
    wait_for_resources: tuple[str, ...] | str = ()


class _Names(Struct):
    """The part of the cloud side's settings that names objects. The rest may be that of another release."""

    informer: _Section = msgspec.field(default_factory=_Section)
    cloudhub: _Section = msgspec.field(default_factory=_Section)
    etcdmanager: _Section = msgspec.field(default_factory=_Section)


async def locate(client: Client, settings: dict[str, Any], *, search: bool) -> dict[str, Any]:
    """Return the settings with the installation's namespace and the names of its objects filled in.

    With `search`, all namespaces are searched. Without it, only the namespace in `settings` is.

    An installation is recognized by the chart's ConfigMap, or else by its Lease or its hub's certificate. A CA alone
    proves nothing, because commands of earlier releases created one wherever they looked.

    Raise NotInstalledError if there is no installation, and RejectedError if there are several.
    """
    namespace = settings["informer"].namespace
    hub = settings["cloudhub"]
    etcd = settings["etcdmanager"]
    markers = await _find(client, "/api/v1", "configmaps", _SETTINGS, namespace, search)
    if not markers:
        lease = settings["informer"].lease.name
        markers = await _find(client, "/apis/coordination.k8s.io/v1", "leases", lease, namespace, search)
    if len(markers) > 1:
        namespaces = " and ".join(sorted(marker.metadata.namespace for marker in markers))
        raise RejectedError(f"Beehive's objects are in the namespaces {namespaces}. Choose one with --namespace NAME.")
    if not markers:
        secret = await _get(client, f"/api/v1/namespaces/{namespace}/secrets/{quote(hub.secrets.server, safe='')}")
        if secret.status != _NOT_FOUND:  # A user who may not read it may have rights to single objects there.
            return settings
        where = "any namespace that you may read" if search else f"the namespace {namespace}"
        raise NotInstalledError(
            f"Beehive was not found in {where}, so nothing was changed. "
            "Give its namespace with --namespace NAME, or the cloud side's settings with --config FILE."
        )

    namespace = markers[0].metadata.namespace
    names = _names_in(markers[0])
    reply = await _get(client, f"/apis/apps/v1/namespaces/{namespace}/deployments/beehive")
    # The Deployment's environment outranks the ConfigMap, so it may rename the objects again.
    variables = variables_of(msgspec.json.decode(reply.body) if succeeded(reply) else None)
    # The installation's names replace only those that the user has left at their defaults.
    if hub.secrets == Secrets():
        secrets = asdict(names.cloudhub.secrets)
        renamed = {key: variables.get(f"BEEHIVE_CLOUDHUB_SECRETS_{key.upper()}", secrets[key]) for key in secrets}
        hub = replace(hub, secrets=Secrets(**renamed))
    if etcd.report == EtcdConfig().report:
        report = variables.get("BEEHIVE_ETCDMANAGER_REPORT", names.etcdmanager.report)
        etcd = replace(etcd, report=report or etcd.report)
    informer = replace(settings["informer"], namespace=namespace)
    listed = variables.get("BEEHIVE_INFORMER_WAITFORRESOURCES", names.informer.wait_for_resources)
    readable = re.findall(r"[\w.-]+", listed) if isinstance(listed, str) else listed
    found = {"informer": informer, "cloudhub": hub, "etcdmanager": etcd}
    return {**settings, **found, READABLE: readable if markers[0].data else None}


async def _find(client: Client, group: str, plural: str, name: str, namespace: str, search: bool) -> list[_Object]:
    """Return the objects of this name: in all namespaces if `search` is set and allowed, or else in `namespace`."""
    name = quote(name, safe="")
    try:
        if search:
            reply = await _get(client, f"{group}/{plural}?fieldSelector=metadata.name%3D{name}")
            if succeeded(reply):
                return msgspec.json.decode(reply.body, type=_List).items or []
        reply = await _get(client, f"{group}/namespaces/{namespace}/{plural}/{name}")
        return [msgspec.json.decode(reply.body, type=_Object)] if succeeded(reply) else []
    except msgspec.MsgspecError as error:
        raise UnavailableError(f"the API server's {plural} cannot be read: {error}") from None


def variables_of(deployment: dict[str, Any] | None) -> dict[str, str]:
    """Return the environment of the cloud side, which outranks its ConfigMap, as far as its Deployment shows it."""
    variables: dict[str, str] = {}
    if deployment is None:
        return variables
    for container in deployment["spec"]["template"]["spec"]["containers"]:
        if container["name"] != "beehive":
            continue
        for entry in container.get("env", ()):
            if "value" in entry:
                variables[entry["name"]] = _expanded(entry["value"], variables)
            elif entry.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath") == "metadata.namespace":
                variables[entry["name"]] = deployment["metadata"]["namespace"]
    return variables


def _expanded(value: str, variables: dict[str, str]) -> str:
    """Replace each `$(NAME)` with that earlier variable, as the kubelet does. An unknown one stays as it is."""
    return _REFERENCE.sub(lambda reference: variables.get(reference["name"], reference.group()), value)


async def _get(client: Client, path: str) -> Reply:
    """Read a path. A 403 or a 404 is returned like a success, and any other error is raised."""
    reply = await client.get(path)
    if succeeded(reply) or reply.status in (_FORBIDDEN, _NOT_FOUND):
        return reply
    if reply.status == 401:
        raise RejectedError(error_message(reply))
    raise UnavailableError(error_message(reply))


def _names_in(config_map: _Object) -> _Names:
    try:
        parsed = documents.parse((config_map.data or {}).get("cloud.yaml", ""))
        return msgspec.convert(documents.value_of(parsed[0]) if parsed else {}, _Names)
    except (documents.DocumentError, msgspec.MsgspecError, ValueError) as error:
        raise NotInstalledError(
            f"The ConfigMap {config_map.metadata.namespace}/{_SETTINGS} cannot be read: {error}. "
            "Correct it, or give the cloud side's settings with --config FILE."
        ) from None
