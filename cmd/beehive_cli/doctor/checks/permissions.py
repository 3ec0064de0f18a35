"""The checks that the cloud side has the permissions that it needs and no more, or that the user may install it."""

import asyncio
from collections.abc import Iterator
from typing import NamedTuple

import msgspec
from msgspec.structs import astuple

from beehive.api.objects.kinds import OPTIONAL_KINDS
from beehive.api.objects.noderollout import NodeRollout
from beehive.api.objects.nodeupgradejob import COMPLETED, FAILURE, NodeUpgradeJob, NodeUpgradeJobSpec
from beehive.errors import RejectedError
from beehive.text import some
from beehive_cli.doctor.checks.cluster import Cluster, Object, at
from beehive_cli.doctor.checks.dry_runs import try_limits
from beehive_cli.doctor.checks.fleet import JOBS, ROLLOUTS
from beehive_cli.doctor.checks.hub import hub_secrets
from beehive_cli.doctor.findings import Check, Finding
from modules.clients.kube.responses import error_message, succeeded


class Need(NamedTuple):
    """Verbs that must be allowed on a resource."""

    verbs: str
    resource: str
    """`plural.group/subresource`; the last two are optional."""
    name: str = ""
    namespaced: bool = False


_ALWAYS = (
    Need("get list watch create patch delete", "nodeupgradejobs.operations.kubeedge.io"),
    Need("patch", "nodeupgradejobs.operations.kubeedge.io/status"),
    *(Need("get list watch patch delete", kind.crd_name) for kind in OPTIONAL_KINDS),
    *(Need("patch", f"{kind.crd_name}/status") for kind in OPTIONAL_KINDS),
    Need("list watch patch", "noderollouts.beehive.kubeedge.io"),
    Need("patch", "noderollouts.beehive.kubeedge.io/status"),
    Need("list watch patch", "configrollouts.beehive.kubeedge.io"),
    Need("patch", "configrollouts.beehive.kubeedge.io/status"),
    Need("create", "configupdatejobs.operations.kubeedge.io"),
    Need("list watch patch", "noderebootpolicies.beehive.kubeedge.io"),
    Need("patch", "noderebootpolicies.beehive.kubeedge.io/status"),
    Need("create", "noderebootjobs.beehive.kubeedge.io"),
    Need("get list watch patch", "nodes"),
    Need("patch", "nodes/status"),
    Need("get", "leases.coordination.k8s.io"),
    Need("create patch", "events"),
    Need("create", "secrets", namespaced=True),
    Need("list patch", "pods", namespaced=True),
    Need("create update", "leases.coordination.k8s.io", namespaced=True),
    Need("get patch", "configmaps", "beehive-etcd", namespaced=True),
)
_WEBHOOKS = (
    Need("patch", "validatingwebhookconfigurations.admissionregistration.k8s.io", "beehive"),
    Need("patch", "mutatingwebhookconfigurations.admissionregistration.k8s.io", "beehive"),
    Need("patch", "customresourcedefinitions.apiextensions.k8s.io", "nodeupgradejobs.operations.kubeedge.io"),
)
_POD_JOIN = (
    Need("create", "tokenreviews.authentication.k8s.io"),
    Need("get", "pods", namespaced=True),
    Need("patch", "configmaps", "beehive-agent", namespaced=True),
)
_INSTALL = (
    Need("create", "customresourcedefinitions.apiextensions.k8s.io"),
    Need("create", "clusterroles.rbac.authorization.k8s.io"),
    Need("create", "clusterrolebindings.rbac.authorization.k8s.io"),
    Need("create", "validatingwebhookconfigurations.admissionregistration.k8s.io"),
    Need("create", "deployments.apps", namespaced=True),
    Need("create", "daemonsets.apps", namespaced=True),
)
_ADMISSION = "/apis/admissionregistration.k8s.io/v1"
_UNGUARDED = {
    "beehive-pods": "change every Pod in its namespace, which with the installer's is root on the hosts",
    "beehive-secrets": "obtain the token of every ServiceAccount in its namespace",
    "beehive-webhooks": "turn its webhooks on every object in the cluster",
    "beehive-crds": "change the schemas of its CRDs",
    "beehive-nodes": "change the labels and taints of every Node",
}
"""What the cloud side can do without each admission policy."""


async def permissions(cluster: Cluster, check: Check) -> list[Finding]:
    """Ask the API server about each permission. It stores nothing for such a review."""
    deployment = await cluster.workload("deployments", "beehive")
    if deployment is None and await cluster.is_installed():
        return [check.unknown("the cloud side runs outside the chart, so its user is not known")]
    if deployment is None:
        if denied := await _denied(cluster, "", _INSTALL):
            return [check.error(f"you may not {some(denied)}", "ask a cluster administrator to install the chart")]
        return [check.ok("you may install the chart")]
    account = at(deployment, "spec", "template", "spec", "serviceAccountName")
    user = f"system:serviceaccount:{cluster.namespace}:{account}"
    findings = []
    features = list(_features(cluster, await _open_specs(cluster), await _secrets_in_use(cluster)))
    for feature, needs, values in features:
        if denied := await _denied(cluster, user, needs):
            text = f"for {feature}, {account} must be allowed to {some(denied)}"
            findings.append(check.error(text, cluster.helm(*values)))
    return check.or_ok(findings, f"{account} has what it needs for {', '.join(name for name, _, _ in features)}")


async def limits(cluster: Cluster, check: Check) -> list[Finding]:
    """Check that admission policies and roles give the cloud side and the operators no more rights than they need.

    There are two steps. The first reads the policies and roles. Only if it finds nothing, the second tries each
    forbidden change as a dry run, because a policy can exist and still not apply to the cloud side's account.
    """
    served = at(await cluster.get(_ADMISSION), "resources") or ()
    fix = f"{cluster.helm()}  # without Helm: kubectl apply --server-side -f configs/policies.yaml"
    if not any(resource["name"] == "validatingadmissionpolicies" for resource in served):
        fix = f"upgrade the control plane to 1.30 or later, which has admission policies, then: {fix}"
    findings = [
        check.warning(f"without the admission policy {name}, the cloud side can {text}", fix)
        for name, text in _UNGUARDED.items()
        if not await _is_enforced(cluster, name)
    ]
    # A role that may hold Nodes needs the right to patch them, and only this policy limits that right.
    rules = at(await cluster.get("/apis/rbac.authorization.k8s.io/v1/clusterroles/beehive-operator"), "rules") or ()
    if any("hold" in rule["verbs"] for rule in rules) and not await _is_enforced(cluster, "beehive-holds"):
        findings.append(check.error("without the admission policy beehive-holds, beehive-operator can edit Nodes", fix))

    account = at(await cluster.workload("deployments", "beehive"), "spec", "template", "spec", "serviceAccountName")
    user = f"system:serviceaccount:{cluster.namespace}:{account or 'beehive'}"
    read_secrets = Need("get list", "secrets", namespaced=True)
    denied = await _denied(cluster, user, (read_secrets,))
    may_read_secrets = len(denied) < len(read_secrets.verbs.split())  # Either verb is enough.
    if may_read_secrets:
        fix = f"take {cluster.namespace} out of pullSecrets.namespaces, and remove other roles that grant this"
        findings.append(check.warning(f"the cloud side can read every Secret in {cluster.namespace}", fix))
    if findings:
        return findings

    refused = await try_limits(cluster, user)
    fix = "install from the chart or the Kustomize base, whose policies follow the namespace"
    findings = [
        check.warning(f"the admission policy {name} does not stop {user}, which can {_UNGUARDED[name]}", fix)
        for name in refused
        if not refused[name]
    ]
    tried = ", ".join(name.removeprefix("beehive-") for name in refused)
    return check.or_ok(findings, f"admission policies limit the cloud side's account, as dry runs show for {tried}")


async def _is_enforced(cluster: Cluster, name: str) -> bool:
    policy = await cluster.get(f"{_ADMISSION}/validatingadmissionpolicies/{name}")
    binding = await cluster.get(f"{_ADMISSION}/validatingadmissionpolicybindings/{name}")
    return policy is not None and "Deny" in (at(binding, "spec", "validationActions") or ())


async def _open_specs(cluster: Cluster) -> list[NodeUpgradeJobSpec]:
    """Return the job specs that may still run. A job that was rejected for a missing permission counts too."""
    specs = [rollout.spec.template for rollout in await cluster.items(ROLLOUTS, NodeRollout)]
    return specs + [
        job.spec
        for job in await cluster.items(JOBS, NodeUpgradeJob)
        if job.status.phase not in (COMPLETED, FAILURE) or job.status.reason == "Invalid"
    ]


async def _secrets_in_use(cluster: Cluster) -> tuple[str, ...]:
    """Return the hub's Secrets. Of the further ones for revocations, only those that it has begun to use count."""
    names = cluster.settings["cloudhub"].secrets
    try:
        stored = await hub_secrets(cluster)
    except RejectedError:  # The user may not read Secrets, which the check of the hosts' trust reports.
        stored = {}
    return (*astuple(names), *(name for name in names.further_revoked if name in stored))


def _features(
    cluster: Cluster, specs: list[NodeUpgradeJobSpec], hub_names: tuple[str, ...]
) -> Iterator[tuple[str, tuple[Need, ...], tuple[str, ...]]]:
    """Yield each feature in use, its needs, and the chart values that grant them."""
    secrets = [Need("get list watch patch", "secrets", name, True) for name in hub_names]
    if not cluster.settings["admission"].files.certificate:
        secrets.append(Need("get patch", "secrets", cluster.settings["admission"].secret, True))
    yield "jobs", (*_ALWAYS, *secrets), ()
    if cluster.settings["admission"].register.service:
        yield "webhooks", _WEBHOOKS, ("webhook.enabled=true",)
    if cluster.settings["cloudhub"].agent_account:
        yield "joining from Pods", _POD_JOIN, ("agent.enabled=true",)
    if any(spec.drain is not None for spec in specs):
        needs = (Need("list", "pods"), Need("create", "pods/eviction"), Need("get", "jobs.batch"))
        yield "drain", needs, ("allowDrain=true",)
    if any(spec.verify and spec.verify.pods for spec in specs):
        yield "verify.pods", (Need("list", "pods"),), ("allowPodVerification=true",)


async def _denied(cluster: Cluster, user: str, needs: tuple[Need, ...]) -> list[str]:
    """Return a description of each needed permission that the user lacks. An empty `user` means the caller."""
    asked = [(verb, need) for need in needs for verb in need.verbs.split()]
    answers = await asyncio.gather(*(_is_allowed(cluster, user, *access) for access in asked), return_exceptions=True)
    for answer in answers:
        if isinstance(answer, BaseException):
            raise answer
    return [
        f"{verb} {need.resource} {need.name}".rstrip()
        for (verb, need), allowed in zip(asked, answers, strict=True)
        if not allowed
    ]


async def _is_allowed(cluster: Cluster, user: str, verb: str, need: Need) -> bool:
    """Ask the API server whether the user may use this verb on the resource. An empty `user` means the caller."""
    kind, _, subresource = need.resource.partition("/")
    plural, _, group = kind.partition(".")
    attributes = {"verb": verb, "group": group, "resource": plural, "subresource": subresource, "name": need.name}
    spec: Object = {"resourceAttributes": {**attributes, "namespace": cluster.namespace if need.namespaced else ""}}
    if user:
        groups = ["system:authenticated", "system:serviceaccounts", f"system:serviceaccounts:{cluster.namespace}"]
        spec |= {"user": user, "groups": groups}
    path = f"/apis/authorization.k8s.io/v1/{'' if user else 'self'}subjectaccessreviews"
    reply = await cluster.client.create(path, msgspec.json.encode({"spec": spec}))
    if not succeeded(reply):
        raise RejectedError(error_message(reply))
    return bool(at(msgspec.json.decode(reply.body), "status", "allowed"))
