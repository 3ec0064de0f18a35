"""Access to NodeRebootPolicies, and the patches that suspend and resume one, for the commands and the page."""

import uuid

import msgspec

from beehive.api.objects import noderebootpolicy as api
from beehive.api.objects.noderebootpolicy import NodeRebootPolicy
from beehive.errors import BeehiveError, RejectedError
from beehive_cli.cluster.resource import Kind, Patch, Resource
from beehive_cli.job import errors as job_errors
from modules.clients.kube.client import Client
from modules.clients.kube.responses import Reply, status_of

_CRD_COMMAND = f"beehive crd {api.PLURAL}"


def suspend_patch(policy: NodeRebootPolicy) -> Patch:
    """Return the patch that suspends the policy."""
    return {} if policy.spec.suspend else {"spec": {"suspend": True}}


def resume_patch(policy: NodeRebootPolicy) -> Patch:
    """Return the patch that ends a suspension, or else makes the controller forget the hosts' failures.

    It never does both, because a host may have failed since the operator suspended the policy.
    """
    if policy.spec.suspend:
        return {"spec": {"suspend": False}}
    return {"metadata": {"annotations": {api.RESUME: str(uuid.uuid4())}}}


def policies(client: Client) -> Resource[NodeRebootPolicy]:
    """Return the cluster's policies."""
    kind = Kind("reboot policy", api.PATH, _CRD_COMMAND, _error_for)
    return Resource(client, kind, msgspec.json.Decoder(NodeRebootPolicy).decode)


def _error_for(reply: Reply, verb: str, what: str, where: str) -> BeehiveError:
    if reply.status != 404:
        return job_errors.error_for(reply, verb, what, where)
    details = status_of(reply.body).details
    if details and details.name:
        return RejectedError(f"There is no reboot policy {what}. To list them, run: beehive reboot-policy list")
    return RejectedError(f"{where} has no {api.PLURAL}. To install the CRD, run: {_CRD_COMMAND} | kubectl apply -f -")
