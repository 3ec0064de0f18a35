"""The checks that ask the API server's admission by dry runs, because no object shows all that it does."""

from collections.abc import AsyncIterator

import msgspec

from beehive.api.crd import upgrade_job_crd
from beehive.api.nodes.node import Node
from beehive.errors import RejectedError
from beehive_cli.doctor.checks.cluster import Cluster, Object, at
from beehive_cli.doctor.checks.installation import DEFINITIONS, NODES, WEBHOOKS
from beehive_cli.doctor.findings import Check, Finding
from modules.clients.kube.client import MERGE_PATCH
from modules.clients.kube.responses import Reply, error_message, succeeded

_WORKLOADS = (
    ("deployments", "beehive"),
    ("deployments", "beehive-hub"),
    ("statefulsets", "beehive-nats"),
    ("daemonsets", "beehive-agent"),
    ("daemonsets", "beehive-etcd"),
)
_LABEL = b'{"metadata": {"labels": {"beehive/doctor": "dry-run"}}}'


async def pods(cluster: Cluster, check: Check) -> list[Finding]:
    """Check that a Pod of each of the chart's workloads would be admitted."""
    findings = []
    admitted = []
    for plural, name in _WORKLOADS:
        workload = await cluster.workload(plural, name)
        if not workload:
            continue
        template = workload["spec"]["template"]
        pod = {"metadata": {**template["metadata"], "generateName": f"{name}-"}, "spec": template["spec"]}
        reply = await cluster.client.create(f"{cluster.path('pods')}?dryRun=All", msgspec.json.encode(pod))
        why = "" if succeeded(reply) else error_message(reply)
        if not why:
            admitted.append(name)
        # The user may not create Pods, so the dry run says nothing about the workload.
        elif "cannot create resource" in why:
            raise RejectedError(why)
        elif "exceeded quota" in why:
            findings.append(check.warning(f"no further Pod of {name} fits: {why}", cluster.kubectl("describe quota")))
        else:
            findings.append(check.error(f"the Pods of {name} are rejected: {why}", _remedy(cluster, plural, name, why)))
    return [check.ok(f"the API server admits the Pods of {', '.join(admitted)}"), *findings] if admitted else findings


def _remedy(cluster: Cluster, plural: str, name: str, why: str) -> str:
    if "PodSecurity" in why and plural == "daemonsets":
        return f"kubectl label --overwrite namespace {cluster.namespace} pod-security.kubernetes.io/enforce=privileged"
    return cluster.kubectl(f"describe {plural} {name}")


async def try_limits(cluster: Cluster, user: str) -> dict[str, bool]:
    """Try the change that each admission policy forbids as `user`, and return by policy whether it was refused.

    A policy is left out if there is no object to try it on. Raise RejectedError if the changes cannot be tried, for
    example because the caller may not impersonate the user.
    """
    refused = {}
    async for policy, reply in _forbidden_changes(cluster, user):
        if not succeeded(reply):
            why = error_message(reply)
            # A policy refuses with one of these statuses. Any other failure shows nothing about the policy.
            is_from_policy = reply.status in (400, 403, 422) and "cannot impersonate" not in why
            if not is_from_policy:
                raise RejectedError(why)
        refused[policy] = not succeeded(reply)
    return refused


async def _forbidden_changes(cluster: Cluster, user: str) -> AsyncIterator[tuple[str, Reply]]:
    """Yield the name of each admission policy, with the response to a dry run of a change that it forbids."""
    client = cluster.client.impersonating(user)
    secret = msgspec.json.encode({"metadata": {"generateName": "doctor-"}})
    yield "beehive-secrets", await client.create(f"{cluster.path('secrets')}?dryRun=All", secret)
    pod: Object | None = next(await cluster.pods("cloud"), None)
    node = next(await cluster.items(NODES, Node), None)
    paths = {
        "beehive-pods": cluster.path("pods", at(pod, "metadata", "name")) if pod else "",
        "beehive-nodes": f"{NODES}/{node.metadata.name}" if node else "",
        "beehive-webhooks": f"{WEBHOOKS[0]}/beehive",
        "beehive-crds": f"{DEFINITIONS}/{upgrade_job_crd.NAME}",
    }
    for policy, path in paths.items():
        if not path:
            continue
        reply = await client.patch(path, _LABEL, MERGE_PATCH, query={"dryRun": "All"})
        # A 404 means that there is no object on which to try this policy.
        if reply.status != 404:
            yield policy, reply
