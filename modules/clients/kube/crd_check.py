"""Verify with each write to a job that the installed CustomResourceDefinition (CRD) is Beehive's.

Another CRD, such as KubeEdge's, lacks some fields, and the API server prunes those when it reads the stored job. Any
write would then delete them permanently, including spec.suspend and the nodes' attempts. Each write therefore also sets
a field that only Beehive's CRD has, in the part of the job that the write cannot change. With fieldValidation=Strict,
another CRD rejects the whole write. With Beehive's CRD, the extra operation has no effect. The CRD of an earlier
release rejects a write in the same way if it lacks one of the written fields.
"""

from beehive.api.objects.kinds import UPGRADES, JobKind
from beehive.messages.kubernetes import PatchJob, PatchJobStatus, PatchNode, PatchOperation, Rejected

STRICT = {"fieldValidation": "Strict"}
STRICT_ERROR = "strict decoding error"
"""Appears in the response to a write that sets a field which the CRD lacks."""
_FOR_STATUS_WRITE = PatchOperation("add", "/spec/onOffline", "Skip")
_FOR_OTHER_WRITE = PatchOperation("add", "/status", {"observedGeneration": 0})


def crd_path(kind: JobKind) -> str:
    return f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{kind.crd_name}"


def foreign_crd(kind: JobKind) -> Rejected:
    """Return the result of a write that another CRD has rejected."""
    return Rejected(
        "the installed CustomResourceDefinition is not that of this Beehive release, and would drop fields of the job; "
        f"replace it: {kind.crd_command} | kubectl apply --server-side --force-conflicts -f -",
        may_pass=True,
    )


FOREIGN_CRD = foreign_crd(UPGRADES)


def check_operations(request: PatchJobStatus | PatchJob | PatchNode, deleting: bool) -> tuple[PatchOperation, ...]:
    """Return the patch operations for the CRD check. Nodes need none, nor do non-status writes during deletion."""
    match request:
        case PatchJobStatus():
            return (_FOR_STATUS_WRITE,)
        case PatchJob() if not deleting:
            return (_FOR_OTHER_WRITE,)
        case _:
            return ()
