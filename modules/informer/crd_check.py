"""Is the installed CustomResourceDefinition of jobs Beehive's? Each write of a job asks it (product.md 3.4.4). Pure.

Another one, such as KubeEdge's, lacks fields, and the API server drops them already when it reads the stored job: any
write, of whatever field, deletes them for good, spec.suspend and the nodes' attempts among them. So each write also
sets a field that only Beehive's definition has, in the part of the job that this write cannot change. With
fieldValidation=Strict another definition refuses the whole; with Beehive's nothing comes of it.
"""

from beehive.api.crd import NAME
from beehive.messages.kubernetes import Denied, PatchJob, PatchJobStatus, PatchNode, PatchOperation

PATH = f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{NAME}"
STRICT = {"fieldValidation": "Strict"}
REFUSED = "strict decoding error"
"""Stands in the answer to a write that names a field which the definition lacks."""
_OF_A_STATUS = PatchOperation("add", "/spec/onOffline", "Skip")
_OF_THE_REST = PatchOperation("add", "/status", {"observedGeneration": 0})

OTHER = Denied(
    "the installed CustomResourceDefinition is another one than Beehive's and would drop fields of the job; "
    "put Beehive's in its place: beehive crd | kubectl apply --server-side --force-conflicts -f -",
    may_pass=True,
)


def question(request: PatchJobStatus | PatchJob | PatchNode, deleting: bool) -> tuple[PatchOperation, ...]:
    """What asks it; nothing for a Node, and for a job that is on its way out and has nothing to lose."""
    match request:
        case PatchJobStatus():
            return (_OF_A_STATUS,)
        case PatchJob() if not deleting:
            return (_OF_THE_REST,)
        case _:
            return ()
