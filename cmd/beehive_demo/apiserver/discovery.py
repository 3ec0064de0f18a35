"""The discovery documents for the version, groups and resources, in both the legacy and the aggregated format."""

from collections.abc import Iterable, Sequence
from typing import Any, Final

from beehive_demo.apiserver.kinds import Kind

Object = dict[str, Any]

VERSION: Final[Object] = {
    "major": "1",
    "minor": "34",
    "gitVersion": "v1.34.4+beehive-embedded",
    "gitCommit": "",
    "gitTreeState": "",
    "buildDate": "1970-01-01T00:00:00Z",
    "goVersion": "",
    "compiler": "",
    "platform": "python/any",
}
_VERBS: Final = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")
_STATUS_VERBS: Final = ("get", "patch", "update")


def core_versions(address: str) -> Object:
    """Return the response to ``GET /api``."""
    addresses = [{"clientCIDR": "0.0.0.0/0", "serverAddress": address}]
    return {"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": addresses}


def groups(kinds: Sequence[Kind]) -> Object:
    """Return the response to ``GET /apis``."""
    names = sorted({kind.group for kind in kinds if kind.group})
    return {"kind": "APIGroupList", "apiVersion": "v1", "groups": [_group(name, kinds) for name in names]}


def group(name: str, kinds: Sequence[Kind]) -> Object | None:
    """Return the response to ``GET /apis/{group}``, or None if the group is not served."""
    if not name or not _versions(name, kinds):
        return None
    return {"kind": "APIGroup", "apiVersion": "v1", **_group(name, kinds)}


def _versions(name: str, kinds: Iterable[Kind]) -> list[str]:
    """Return the served versions of a group. The preferred one is first, because stored versions are listed first."""
    return list(dict.fromkeys(kind.version for kind in kinds if kind.group == name))


def _group(name: str, kinds: Iterable[Kind]) -> Object:
    served = [{"groupVersion": f"{name}/{version}", "version": version} for version in _versions(name, kinds)]
    return {"name": name, "versions": served, "preferredVersion": served[0]}


def resources(prefix: str, kinds: Iterable[Kind]) -> Object | None:
    """Return the response to ``GET /api/v1`` or ``GET /apis/{group}/{version}``, or None if it is not served."""
    served = [kind for kind in kinds if kind.prefix == prefix]
    if not served:
        return None
    listed = [entry for kind in served for entry in _entries(kind)]
    return {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": served[0].api_version, "resources": listed}


def _entries(kind: Kind) -> Sequence[Object]:
    both = {"singularName": kind.singular, "namespaced": kind.namespaced, "kind": kind.kind}
    main: Object = {"name": kind.plural, **both, "verbs": list(_VERBS)}
    if kind.short_names:
        main["shortNames"] = list(kind.short_names)
    if kind.categories:
        main["categories"] = list(kind.categories)
    sub = {"name": f"{kind.plural}/status", **both, "singularName": "", "verbs": list(_STATUS_VERBS)}
    return [main, sub] if kind.has_status else [main]


def aggregated(kinds: Sequence[Kind], core: bool) -> Object:
    """Return the ``APIGroupDiscoveryList`` for ``GET /api`` or ``GET /apis``, which includes all resources."""
    # The core group has no name.
    names = sorted({kind.group for kind in kinds if (kind.group == "") == core})
    items = [_aggregated_group(name, kinds) for name in names]
    return {"kind": "APIGroupDiscoveryList", "apiVersion": "apidiscovery.k8s.io/v2", "metadata": {}, "items": items}


def _aggregated_group(name: str, kinds: Sequence[Kind]) -> Object:
    served = []
    for version in _versions(name, kinds):
        listed = [_aggregated(kind) for kind in kinds if (kind.group, kind.version) == (name, version)]
        served.append({"version": version, "freshness": "Current", "resources": listed})
    return {"metadata": {"name": name} if name else {}, "versions": served}


def _aggregated(kind: Kind) -> Object:
    rendered = {"group": kind.group, "version": kind.version, "kind": kind.kind}
    entry: Object = {
        "resource": kind.plural,
        "responseKind": rendered,
        "scope": "Namespaced" if kind.namespaced else "Cluster",
        "singularResource": kind.singular,
        "verbs": list(_VERBS),
        "shortNames": list(kind.short_names),
        "categories": list(kind.categories),
    }
    if kind.has_status:
        entry["subresources"] = [{"subresource": "status", "responseKind": rendered, "verbs": list(_STATUS_VERBS)}]
    return {key: value for key, value in entry.items() if value != []}
