"""The checks of the agents, their installer's Pods, unfinished work, and etcd's observers."""

import re
from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from beehive.api.nodes.inventory import connection_of, inventory_of, is_connected
from beehive.api.nodes.node import CONTROL_PLANE_LABEL, Node, is_etcd
from beehive.api.objects import noderollout
from beehive.api.objects.etcd import TURN_KEY, Turn, decode_turn
from beehive.api.objects.nodeupgradejob import API_VERSION, PLURAL
from beehive.api.values.version import is_newer
from beehive.errors import RejectedError
from beehive.text import shortened, some
from beehive_cli.doctor.checks.cluster import Cluster, Object, at
from beehive_cli.doctor.checks.installation import EDGE_LABEL, NODES, why_not_ready
from beehive_cli.doctor.findings import Check, Finding
from beehive_cli.etcd import status as etcd_report
from beehive_cli.status.old_agents import read_repository, upgrade_command
from modules.etcdmanager.decide.voter_checks import COUNTING
from modules.etcdmanager.publish.report import Report
from modules.rules.attention import Topic
from modules.taskmanager.codes import clean_version

JOBS = f"/apis/{API_VERSION}/{PLURAL}"
ROLLOUTS = f"/apis/{noderollout.API_VERSION}/{noderollout.PLURAL}"
_MAX_REASONS = 5
_ETCD_STATUS = "beehive etcd status"


async def agents(cluster: Cluster, check: Check) -> list[Finding]:
    """Check that the edge Nodes have a connected, current agent. Hosts may be offline, so this only warns."""
    nodes = [
        node
        for node in await cluster.items(NODES, Node)
        if EDGE_LABEL in (node.metadata.labels or {}) or connection_of(node)
    ]
    if not nodes:
        return [
            check.warning(
                "no Node is labelled as an edge node or has an agent", f"kubectl label node NAME {EDGE_LABEL}="
            )
        ]
    if not await cluster.is_installed():
        return [check.ok(f"edge Nodes: {len(nodes)}")]
    findings = []
    connected = [node for node in nodes if is_connected(node)]
    has_installer = await cluster.workload("daemonsets", "beehive-agent")
    install = (
        cluster.kubectl("get pods -o wide -l app.kubernetes.io/component=agent")
        if has_installer
        else cluster.helm("agent.enabled=true")
    )
    if never := [node.metadata.name for node in nodes if not connection_of(node)]:
        has_chart = has_installer or await cluster.workload("deployments", "beehive")
        remedy = (
            install if has_chart else "install and start the agent on that host, and run there: beehive edge doctor"
        )
        findings.append(check.warning(f"no agent has ever connected for {some(never)}", remedy))
    if away := [node.metadata.name for node in nodes if connection_of(node) and not is_connected(node)]:
        findings.append(
            check.warning(f"the agent is not connected on {some(away)}", f"beehive node describe {away[0]}")
        )
    findings += await _outdated_agents(cluster, check, connected, install)
    return [check.ok(f"{len(connected)} of {len(nodes)} agents are connected"), *findings] if connected else findings


async def _outdated_agents(cluster: Cluster, check: Check, connected: list[Node], install: str) -> list[Finding]:
    """Warn of agents that are older than the cloud side. `install` is the fix for those that no job can upgrade."""
    without_inventory = []
    upgradable = []
    for node in connected:
        inventory = inventory_of(node)
        if inventory is None:
            without_inventory.append(node.metadata.name)
        elif inventory.agent_version and is_newer(cluster.version, clean_version(inventory.agent_version)):
            upgradable.append(node)
    findings = []
    if without_inventory:
        message = f"no job can upgrade the old agent on {some(without_inventory)}; the installer's Pod replaces it"
        findings.append(check.warning(message, install))
    if upgradable:
        fix = upgrade_command(upgradable, cluster.version, await read_repository(cluster.client, cluster.namespace))
        names = some([node.metadata.name for node in upgradable])
        findings.append(check.warning(f"the agent is older than {cluster.version} on {names}", fix))
    return findings


async def installer(cluster: Cluster, check: Check) -> list[Finding]:
    """Check that the namespace admits the installer's Pods, and say why any is not Ready.

    The installer is the DaemonSet `beehive-agent`, which is optional. Without it, an existing installation has nothing
    to check. Before an installation, a Pod Security Standard that would reject its Pods is only a warning.
    """
    daemon_set = await cluster.workload("daemonsets", "beehive-agent")
    if daemon_set is None and await cluster.is_installed():
        return []
    key = "pod-security.kubernetes.io/enforce"
    level = at(await cluster.get(f"/api/v1/namespaces/{cluster.namespace}"), "metadata", "labels", key)
    if level in ("baseline", "restricted"):
        text = f"the namespace enforces the {level} Pod Security Standard, which rejects the Pods of agent.enabled"
        fix = f"kubectl label --overwrite namespace {cluster.namespace} {key}=privileged"
        return [check.error(text, fix) if daemon_set else check.warning(text, fix)]
    if daemon_set is None:
        return []
    findings = list(_unready(cluster, check, await cluster.pods("agent")))
    wanted = at(daemon_set, "status", "desiredNumberScheduled") or 0
    started = at(daemon_set, "status", "updatedNumberScheduled") or 0
    if started < wanted:
        text = (
            f"{started} of {wanted} hosts have a Pod with the current values; Pods that are not Ready hold up the rest"
        )
        findings.append(check.warning(text, cluster.kubectl("describe daemonset beehive-agent")))
    return check.or_ok(findings, f"the installer's Pods are Ready on all {wanted} selected Nodes")


class _Reason(NamedTuple):
    """Why a Pod is not Ready, in a form that is equal on all nodes."""

    is_from_installer: bool
    text: str


def _general_reason(why: str, node: str) -> _Reason:
    """Return a Pod's reason with `NODE` in place of its node's name. The installer's messages begin with a prefix."""
    _, prefix, message = why.rpartition("beehive: ")
    text = re.sub(rf"(?<![\w.-]){re.escape(node)}(?![\w-])", "NODE", message)
    return _Reason(bool(prefix), shortened(text, 500))


def _node_of(pod: Object) -> str:
    return pod["spec"].get("nodeName") or "NODE"


def _unready(cluster: Cluster, check: Check, pods: Iterator[Object]) -> Iterator[Finding]:
    """Group the installer's Pods that are not Ready by their reason, and yield a finding for each of a few groups.

    Failures of the installer itself come first, and larger groups before smaller ones.
    """
    by_reason: dict[_Reason, list[Object]] = {}
    for pod in pods:
        if why := why_not_ready(pod):
            by_reason.setdefault(_general_reason(why, _node_of(pod)), []).append(pod)
    reasons = sorted(by_reason, key=lambda reason: (not reason.is_from_installer, -len(by_reason[reason])))
    for reason in reasons[:_MAX_REASONS]:
        where = some([_node_of(pod) for pod in by_reason[reason]])
        pod_name = by_reason[reason][0]["metadata"]["name"]
        why = reason.text
        if reason.is_from_installer:
            yield check.error(f"the installer failed on {where}: {why}", cluster.kubectl(f"logs {pod_name}"))
        else:
            yield check.warning(f"the Pod is not Ready on {where}: {why}", cluster.kubectl(f"describe pod {pod_name}"))


async def etcd(cluster: Cluster, check: Check) -> list[Finding]:
    """Check that the etcd Nodes have observers, and that their report is current and healthy.

    Observers may run as processes on the servers, of which the cluster shows nothing but their report.

    An *observer* is a process that probes etcd and stores a report in a ConfigMap. It is a Pod of the chart's
    DaemonSet, the cloud side itself if its settings have endpoints, or a process on a server. The advice depends on
    which it is. A missing report is an error only if one of the first two is configured.
    """
    config = cluster.settings["etcdmanager"]
    has_pods = await cluster.workload("daemonsets", "beehive-etcd") is not None
    if has_pods:
        fix = cluster.kubectl("describe pods -l app.kubernetes.io/component=etcd")
    elif config.endpoints:
        fix = cluster.kubectl("logs deploy/beehive")
    else:
        with_chart = cluster.helm(f"etcd.distribution={config.distribution or 'k3s'}")
        fix = f"start Beehive's observer on each server, or: {with_chart}"
    findings = [
        check.warning(f"the observer on {pod['spec'].get('nodeName')} is not Ready: {why}", fix)
        for pod in await cluster.pods("etcd")
        if (why := why_not_ready(pod))
    ]

    _, _, name = config.report.partition("/")
    stored = await cluster.get(etcd_report.path_of(config.report)) if name else None
    turn = decode_turn(((stored or {}).get("data") or {}).get(TURN_KEY, ""))
    findings += _of_problems(check, None, turn, cluster.now)
    if name and stored is None and await cluster.is_installed():
        text = f"the ConfigMap {config.report} is missing, so etcd's report and turn cannot be stored; it may be pruned"
        return [*findings, (check.error if has_pods or config.endpoints else check.warning)(text, cluster.helm())]
    try:
        report = etcd_report.read(msgspec.json.encode(stored or {}), config.report)
    except RejectedError as error:
        expects_observers = has_pods or config.endpoints
        if isinstance(error, etcd_report.NoObserverError) and not expects_observers:
            return [*findings, await _without_observers(cluster, check)]
        return [*findings, check.error(error.reason, fix)]
    if stale := etcd_report.stale(report, cluster.now):
        return [*findings, check.error(stale, fix)]
    return [*findings, *_of_problems(check, report, None, cluster.now), *_of_report(check, report)]


async def _without_observers(cluster: Cluster, check: Check) -> Finding:
    nodes = list(await cluster.items(NODES, Node))
    names = [node.metadata.name for node in nodes if is_etcd(node)]
    servers = [node.metadata.name for node in nodes if CONTROL_PLANE_LABEL in (node.metadata.labels or {})]
    if len(servers) > 1 and not names:
        return check.warning(etcd_report.describe_unobserved(servers), cluster.helm("etcd.distribution=kubeadm"))
    if not names:
        return check.ok("no Node is labelled as an etcd member, and nothing observes etcd")
    text = f"nothing observes etcd, so no job can upgrade {some(names)}; name k3s, rke2 or kubeadm"
    return check.warning(text, cluster.helm("etcd.distribution=k3s"))


def _of_problems(check: Check, report: Report | None, turn: Turn | None, now: float) -> Iterator[Finding]:
    """Yield what needs a person, except for the members' states, which `_of_report` shows without any patience."""
    for problem in etcd_report.problems_of(report, turn, now):
        if problem.topic not in (Topic.ETCD_UNHEALTHY, Topic.ETCD_UNKNOWN, Topic.ETCD_LEARNER):
            fix = problem.remedy if problem.command == _ETCD_STATUS else f"{problem.remedy}: {problem.command}"
            yield check.warning(f"{problem.title}: {problem.cause}", fix)


def _of_report(check: Check, report: Report) -> Iterator[Finding]:
    """Yield the findings of a current report."""
    yield from (check.warning(warning, _ETCD_STATUS) for warning in report.unobserved)
    for line in report.members:
        if line.role == "learner":
            yield check.warning(f"{line.member} is a learner, so no other member can join: {line.why}", _ETCD_STATUS)
    if report.unknown == COUNTING:
        yield check.unknown(report.unknown, _ETCD_STATUS)
    elif report.unknown:
        yield check.error(f"the state of etcd is unknown: {report.unknown}", _ETCD_STATUS)
    else:
        text = f"{report.responding} of {report.voters} voters respond, according to {report.observer}"
        text += "".join(f"; {line.member}: {line.why}" for line in report.members if line.is_doubtful)
        text += "".join(f"; {line.node} is not a member" for line in report.members if line.is_unjoined_node())
        yield check.ok(text) if report.healthy else check.error(f"etcd is not healthy: {text}", _ETCD_STATUS)
