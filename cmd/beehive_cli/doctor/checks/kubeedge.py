"""The check of KubeEdge's three parts that also control NodeUpgradeJobs."""

import msgspec
import yaml

from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive_cli.doctor.checks.cluster import Cluster, Object, at
from beehive_cli.doctor.checks.fleet import JOBS
from beehive_cli.doctor.findings import Check, Finding
from modules.informer import cloudcore
from modules.informer.foreign_writers import RECENT, foreign, warning

_NAMESPACE = "kubeedge"
"""KubeEdge's programs work in no other."""


async def kubeedge(cluster: Cluster, check: Check) -> list[Finding]:
    """Check that no other controller is enabled, and that none has written a job lately.

    The three parts are CloudCore's task manager, KubeEdge's controller manager and EdgeCore's task manager. The last
    cannot be seen from the cluster, so it is always reported as unknown.
    """
    findings = await _writers(cluster, check)
    if await cluster.get(cloudcore.GROUP) is None:
        return check.or_ok(findings, "KubeEdge is not installed")
    findings += [await _task_manager(cluster, check), await _controller_manager(cluster, check)]
    if cluster.settings["taskmanager"].cloud.init_phase == "always":
        text = "jobs are stored in phase Init, which makes CloudCore's memory grow"
        findings.append(check.warning(text, cluster.helm("config.taskmanager.cloud.initPhase=auto")))
    text = "EdgeCore's task manager shows only on its host; it gets no task while CloudCore's is off"
    return [*findings, check.unknown(text, "on an edge host, run: beehive edge doctor")]


async def _task_manager(cluster: Cluster, check: Check) -> Finding:
    text = at(await cluster.get(f"/api/v1/namespaces/{_NAMESPACE}/configmaps/cloudcore"), "data", "cloudcore.yaml")
    try:
        settings = yaml.safe_load(text or "")
    except yaml.YAMLError:
        settings = None
    if not settings:
        text = f"CloudCore's settings are not in the ConfigMap {_NAMESPACE}/cloudcore"
        return check.unknown(text, "make sure that its cloudcore.yaml has modules.taskManager.enable: false")
    if at(settings, "modules", "taskManager", "enable"):
        kubectl = f"kubectl -n {_NAMESPACE}"
        fix = f"{kubectl} edit configmap cloudcore && {kubectl} rollout restart deploy/cloudcore"
        return check.error("CloudCore's task manager is on; set modules.taskManager.enable to false", fix)
    return check.ok("CloudCore's task manager is off")


async def _controller_manager(cluster: Cluster, check: Check) -> Finding:
    for deployment in await cluster.items(f"/apis/apps/v1/namespaces/{_NAMESPACE}/deployments", Object):
        name = deployment["metadata"]["name"]
        containers = deployment["spec"]["template"]["spec"]["containers"]
        is_controller_manager = name == "kubeedge-controller-manager" or any(
            "kubeedge/controller-manager" in container["image"] for container in containers
        )
        if is_controller_manager and deployment["spec"]["replicas"]:
            fix = f"kubectl -n {_NAMESPACE} scale deploy/{name} --replicas=0"
            return check.error("KubeEdge's controller manager runs, and would start nodes too", fix)
    return check.ok("KubeEdge's controller manager does not run")


async def _writers(cluster: Cluster, check: Check) -> list[Finding]:
    """Report it if another controller has recently written the status of a job."""
    recent = {}
    for raw in await cluster.items(JOBS, msgspec.Raw):
        writer = foreign(raw)
        if writer and cluster.now - writer.at < RECENT:
            recent[msgspec.json.decode(raw, type=NodeUpgradeJob).metadata.name] = writer.manager
    return [check.error(warning(recent), f"beehive job describe {min(recent)}")] if recent else []
