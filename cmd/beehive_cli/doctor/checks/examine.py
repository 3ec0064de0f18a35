"""Runs the checks of a cluster, and collects the parts of its bundle."""

import contextlib
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec
import yaml

from beehive.api.nodes.node import Node
from beehive.config import Source, load, with_ambiguous
from beehive.errors import BeehiveError, ConfigError, UnavailableError
from beehive.runtime.process import sections
from beehive_cli.cluster.namespace import variables_of
from beehive_cli.doctor.checks import conflicts, dry_runs, fleet, hub, installation, kubeedge, permissions, unattended
from beehive_cli.doctor.checks.cluster import Cluster, Object, at
from beehive_cli.doctor.findings import Check, Finding
from modules.clients.kube.responses import error_message, succeeded
from modules.registry import MODULES

Examination = Callable[[Cluster, Check], Awaitable[list[Finding]]]

_CHECKS: tuple[tuple[str, Examination, bool], ...] = (
    ("kubernetes", installation.kubernetes, False),
    ("crds", installation.crds, False),
    ("cloud", installation.cloud, False),
    ("pods", dry_runs.pods, True),
    ("permissions", permissions.permissions, False),
    ("limits", permissions.limits, True),
    ("leader", installation.leader, True),
    ("webhooks", installation.webhooks, True),
    ("hub", hub.hub, True),
    ("certificates", hub.certificates, True),
    ("trust", hub.hosts_trust, True),
    ("kubeedge", kubeedge.kubeedge, False),
    ("other tools", conflicts.other_tools, False),
    ("installer", fleet.installer, False),
    ("agents", fleet.agents, False),
    ("work", unattended.work, True),
    ("releases", unattended.releases, True),
    ("coverage", unattended.coverage, True),
    ("notifier", unattended.notifier, True),
    ("etcd", fleet.etcd, True),
)
"""Each check's name, its function, and whether it needs an installation."""
_MAX_PODS = 10
_LOG_LINES = 2000


async def examine(cluster: Cluster, *, has_settings: bool) -> list[Finding]:
    """Run all checks. Unless `has_settings`, the cloud side's settings are taken from the chart's ConfigMap.

    Raises UnavailableError if the API server does not respond, and RejectedError if it refuses the user.
    """
    await cluster.get("/apis")
    cluster.has_settings = has_settings
    checks = _CHECKS if has_settings else (("settings", _adopt_settings, False), *_CHECKS)
    findings: list[Finding] = []
    for name, function, needs_installation in checks:
        check = Check(name)
        try:
            if not needs_installation or await cluster.is_installed():
                findings += await function(cluster, check)
        except UnavailableError as error:  # Scripts must not take a cluster that was not examined for a healthy one.
            return [*findings, check.error(f"the examination ended here: {error}", "kubectl get --raw /readyz")]
        except (BeehiveError, msgspec.MsgspecError, ValueError) as error:
            findings.append(check.unknown(f"this cannot be checked: {error}"))
    return findings


async def _own_settings(cluster: Cluster) -> str:
    return str(at(await cluster.get(cluster.path("configmaps", "beehive-config")), "data", "cloud.yaml") or "")


async def _adopt_settings(cluster: Cluster, check: Check) -> list[Finding]:
    """Load the cloud side's settings from the chart's ConfigMap into `cluster`. Report them if they are invalid."""
    if text := await _own_settings(cluster):
        deployment = await cluster.workload("deployments", "beehive")
        variables = variables_of(deployment)
        source = with_ambiguous(Source("the ConfigMap beehive-config", text, variables))
        fix = f"correct the chart value config, then: {cluster.helm()}"
        try:
            cluster.settings = load(sections(MODULES), source, others=_is_rolled_out(deployment))
            cluster.has_settings = True
        except ConfigError as error:
            return [check.error(str(error), fix)]
        findings = [check.error(file.describe(), fix) for file in source.invalid]
        if others := ", ".join(str(name) for name in yaml.safe_load(text) or () if name not in cluster.settings):
            findings.append(
                check.unknown(f"the Pods accept the settings of {others}, which this program does not know")
            )
        return findings
    return []


def _is_rolled_out(deployment: Object | None) -> bool:
    """Return whether all Pods have started with the present settings, so that their image knows every section."""
    counts = {at(deployment, "status", name) for name in ("replicas", "updatedReplicas", "readyReplicas")}
    return len(counts) == 1 and all(counts)


async def collect(cluster: Cluster) -> dict[str, object]:
    """Return the objects and logs for the bundle. It has no Secret, and none of the files that hosts are sent."""
    parts: dict[str, object] = {}
    sources: dict[str, Callable[[], Awaitable[object]]] = {
        "version": lambda: cluster.get("/version"),
        "settings": lambda: _settings_of(cluster),
        "deployment": lambda: cluster.workload("deployments", "beehive"),
        "daemonset-agent": lambda: cluster.workload("daemonsets", "beehive-agent"),
        "daemonset-etcd": lambda: cluster.workload("daemonsets", "beehive-etcd"),
        "service": lambda: cluster.get(cluster.path("services", "beehive-hub")),
        "etcd": lambda: cluster.get(cluster.path("configmaps", "beehive-etcd")),
        "lease": cluster.lease,
        "nodes": lambda: _listed(cluster, installation.NODES, Node),
        "jobs": lambda: _listed(cluster, fleet.JOBS, Object),
        "rollouts": lambda: _listed(cluster, fleet.ROLLOUTS, Object),
        "events": lambda: _listed(cluster, "/api/v1/namespaces/default/events?fieldSelector=source%3Dbeehive", Object),
        "pods": lambda: _pods(cluster, parts),
    }
    for name, source in sources.items():
        try:
            parts[f"{name}.json"] = _without_request(await source())
        except (BeehiveError, msgspec.MsgspecError, yaml.YAMLError) as error:
            parts[f"{name}.txt"] = f"cannot be read: {error}\n"
    return parts


async def _listed(cluster: Cluster, path: str, item: type[Any]) -> list[Any]:
    return list(await cluster.items(path, item))


async def _settings_of(cluster: Cluster) -> Object:
    return {
        "cloud": yaml.safe_load(await _own_settings(cluster)),
        "agent": await cluster.agent_settings(),
    }


async def _pods(cluster: Cluster, parts: dict[str, object]) -> list[Object]:
    """Return some Pods of each component, those that are not Ready first, and add their logs to `parts`."""
    chosen: list[Object] = []
    for component in ("cloud", "hub", "nats", "etcd", "agent"):
        chosen += sorted(await cluster.pods(component), key=lambda pod: not installation.why_not_ready(pod))[:_MAX_PODS]
    for pod in chosen:
        name = pod["metadata"]["name"]
        text = "the API server did not respond\n"
        with contextlib.suppress(BeehiveError):
            reply = await cluster.client.get(f"{cluster.path('pods', name)}/log?tailLines={_LOG_LINES}", timeout=5)
            text = reply.body.decode(errors="replace") if succeeded(reply) else f"{error_message(reply)}\n"
        parts[f"logs/{name}.log"] = text
    return chosen


def _without_request(value: Any) -> Any:
    """Return the data without the annotation `beehive/request`, in which a chart up to 0.9.0 has the hosts' files."""
    if isinstance(value, dict):
        return {key: _without_request(inner) for key, inner in value.items() if key != "beehive/request"}
    return [_without_request(inner) for inner in value] if isinstance(value, list) else value
