"""The mutating webhook, which adds the schema's defaults to a new job, and the user's name to a rollout's approval.

With Beehive's CRD installed, there is never a default to add. They exist for jobs created under KubeEdge's CRD,
which has no defaults. No node is upgraded under that CRD, and the job keeps its meaning once Beehive's CRD replaces it.
The webhook never rewrites or normalizes a value, because GitOps tools would revert the change. Rejecting a job is left
to the validating webhook.
"""

import base64
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from beehive.api.crd.openapi import defaults
from beehive.api.objects.nodeupgradejob import GROUP, PLURAL, VERSION, NodeUpgradeJobSpec
from beehive.api.v1alpha1 import objects as v1alpha1
from modules.admission import rollout_review
from modules.admission.review_types import AdmissionRequest, Response

_DEFAULTS: Mapping[str, Mapping[str, object]] = {
    VERSION: defaults(NodeUpgradeJobSpec),
    v1alpha1.VERSION: defaults(v1alpha1.JobSpec),
}


def mutated(request: AdmissionRequest) -> Response:
    """Allow the request, with a patch if defaults are missing or a stage is being approved."""
    operations = list(_operations(request)) if _is_new_job(request) else []
    if rollout_review.is_rollout(request) and request.operation == "UPDATE" and not request.sub_resource:
        operations = list(rollout_review.record_approvers(request))
    if not operations:
        return Response(request.uid, True)
    patch = base64.b64encode(msgspec.json.encode(operations)).decode()
    return Response(request.uid, True, patch_type="JSONPatch", patch=patch)


def _is_new_job(request: AdmissionRequest) -> bool:
    is_upgrade_job = (request.resource.group, request.resource.resource) == (GROUP, PLURAL)
    return is_upgrade_job and request.operation == "CREATE" and not request.sub_resource


def _operations(request: AdmissionRequest) -> Iterator[dict[str, Any]]:
    """Yield a JSON Patch operation for each field of the spec that is unset and has a default."""
    try:
        item = msgspec.json.decode(request.object)
    except RecursionError:
        return
    spec = item.get("spec") if isinstance(item, dict) else None
    if not isinstance(spec, dict):
        return
    for field, default in _DEFAULTS.get(request.resource.version, {}).items():
        if spec.get(field) is None:
            yield {"op": "add", "path": f"/spec/{field}", "value": default}
