"""Validate the request of one AdmissionReview. No I/O is performed.

Messages match those of KubeEdge's webhook where it has an equivalent, so that existing clients recognize them. With
Beehive's registration, the API server converts every request to v1alpha2, so a v1alpha1 write cannot bypass validation.
A v1alpha1 review, which KubeEdge's registration sends, is converted here.
"""

from typing import Any

import msgspec
from msgspec import Raw, Struct

from beehive.api import limits, v1alpha1
from beehive.api.convert import ONLY_V1ALPHA2, V1ALPHA2, converted
from beehive.api.immutability import change_problems, creation_problems
from beehive.api.kinds import KINDS, UPGRADES, JobKind, decode_spec, kind_of
from beehive.api.meta import ObjectMeta
from beehive.api.noderollout import refuse_retry
from beehive.api.nodeupgradejob import KIND, NodeUpgradeJobSpec
from beehive.api.validate import printable, size_problems
from beehive.api.warnings import retry_warnings
from beehive.errors import RejectedError
from modules.admission import rollout_review
from modules.admission.cluster_view import EMPTY_VIEW, ClusterView, Permission
from modules.admission.review_types import AdmissionRequest, Response, Status
from modules.admission.warnings import warnings_for
from modules.clients.expressions.syntax import expression_problems

_LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


class _Object(Struct, frozen=True):
    metadata: ObjectMeta | None = None
    spec: Raw = Raw(b"null")


_OBJECT = msgspec.json.Decoder(_Object | None)
_SPEC = msgspec.json.Decoder(NodeUpgradeJobSpec)


def evaluate(request: AdmissionRequest, view: ClusterView = EMPTY_VIEW) -> Response:
    """Allow or deny the request. `view` is the cluster view from which warnings about a new job are derived."""
    if rollout_review.is_rollout(request):
        return rollout_review.evaluate(request)
    if _kind_of(request) is None:
        warning = f"this webhook validates only Beehive's kinds; remove {request.resource.resource} from its rules"
        return Response(request.uid, True, warnings=(warning,))
    if request.sub_resource or request.operation == "DELETE":
        return Response(request.uid, True)
    if request.operation not in ("CREATE", "UPDATE"):
        return _denied(request, [f"unsupported webhook operation {request.operation}"])
    try:
        return _created(request, view) if request.operation == "CREATE" else _updated(request)
    except RejectedError as error:
        problem = error.reason
    except msgspec.MsgspecError as error:
        problem = f"validation failed with error: {_readable(error)}"
    except RecursionError:
        problem = "validation failed with error: the object is nested too deeply"
    return _denied(request, [problem])


def _kind_of(request: AdmissionRequest) -> JobKind | None:
    resource = request.resource.group, request.resource.resource
    return next((kind for kind in KINDS.values() if (kind.group, kind.plural) == resource), None)


def find_permissions(request: AdmissionRequest) -> dict[str, Permission]:
    """Return, by field, the optional permissions that a new job or a rollout's new template needs."""
    if rollout_review.is_rollout(request):
        old, new = rollout_review.read_templates(request)
        known = _list_permissions(old, "spec.template")
        return {
            field: permission
            for field, permission in _list_permissions(new, "spec.template").items()
            if field not in known
        }
    if request.operation != "CREATE" or request.sub_resource or _kind_of(request) is None:
        return {}
    try:
        spec = _spec(request, _OBJECT.decode(_in_v1alpha2(request, request.object)) or _Object())
    except msgspec.MsgspecError:
        return {}
    return {field: permission for field, permission in _list_permissions(spec, "spec").items() if permission != "drain"}


def _list_permissions(spec: NodeUpgradeJobSpec | None, path: str) -> dict[str, Permission]:
    needed: dict[str, Permission] = {}
    if spec and spec.verification().pods:
        needed[f"{path}.verify.pods"] = "pods"
    if spec and spec.drain is not None:
        needed[f"{path}.drain"] = "drain"
    return needed


def deny_field(request: AdmissionRequest, field: str, error: str) -> Response:
    """Deny the request, because Beehive lacks the permission that this field needs."""
    return _denied(request, [f"{field}: {error}"])


def _created(request: AdmissionRequest, view: ClusterView) -> Response:
    new = _OBJECT.decode(_in_v1alpha2(request, request.object))
    if new is None:
        return _denied(request, ["validation failed with error: the request has no object"])
    spec = _spec(request, new)
    problems = [*creation_problems(spec), *_name_problems(request, new), *_dropped_labels(new, spec)]
    problems = problems or [*size_problems(spec, new.metadata or ObjectMeta()), *expression_problems(spec)]
    if problems:
        return _denied(request, problems)
    return Response(request.uid, True, warnings=warnings_for(spec, view, _client_version(request)))


def _name_problems(request: AdmissionRequest, new: _Object) -> list[str]:
    """Check the name's length. Events are named after the job, and their names must also be valid DNS subdomains."""
    name = request.name or (new.metadata.name if new.metadata else "")
    if len(name) <= limits.MAX_JOB_NAME_LENGTH:
        return []
    return [
        f"metadata.name: {len(name)} characters; a job's name may have at most {limits.MAX_JOB_NAME_LENGTH}, "
        "because its Events are named after it"
    ]


def _dropped_labels(new: _Object, spec: NodeUpgradeJobSpec) -> list[str]:
    """Reject a selector from which `kubectl apply` has removed a label without a value, and so selects more nodes.

    The manifest as it was written is in the annotation that kubectl adds.
    """
    annotations = (new.metadata.annotations if new.metadata else None) or {}
    try:
        written = msgspec.json.decode(annotations.get(_LAST_APPLIED, "{}"), type=dict[str, Any])
    except (msgspec.MsgspecError, RecursionError):
        return []
    kind = kind_of(spec)
    fields = _part(written, "spec")
    labels = _part(_part(_part(fields, kind.template) if kind.template else fields, "labelSelector"), "matchLabels")
    selector = spec.label_selector
    kept = (selector.match_labels if selector else None) or {}
    return [
        kind.located(f'spec.labelSelector.matchLabels: {printable(key)} has no value; write "" for an empty one')
        for key, value in labels.items()
        if value is None and key not in kept
    ]


def _updated(request: AdmissionRequest) -> Response:
    """Validate only changes to the spec, so that the finalizer can be removed from a job that predates the rules."""
    now = msgspec.json.decode(request.object)
    was = msgspec.json.decode(request.old_object)
    if not isinstance(now, dict) or not isinstance(was, dict):
        return _denied(request, ["validation failed with error: the request lacks the object or the old object"])
    if _part(now, "metadata").get("deletionTimestamp") or _whole_spec(now) == _whole_spec(was):
        return Response(request.uid, True)
    new = _OBJECT.decode(_in_v1alpha2(request, request.object))
    old = _OBJECT.decode(_in_v1alpha2(request, request.old_object))
    after = _spec(request, new or _Object())
    try:
        before = _spec(request, old or _Object())
    except msgspec.MsgspecError:
        problems = creation_problems(after)
        retried = 0
    else:
        problems = change_problems(before, after)
        retried = before.retry
        if after.retry != retried and old and old.metadata and (refusal := refuse_retry(old.metadata)):
            problems.append(f"spec.retry: this job cannot be retried: {refusal}")
    if problems:
        return _denied(request, problems)
    warnings = tuple(retry_warnings(retried, after.retry))
    return Response(request.uid, True, warnings=warnings) if warnings else Response(request.uid, True)


def _whole_spec(item: dict[str, Any]) -> tuple[object, object]:
    """Return the spec and the annotation in which a v1alpha1 object stores its v1alpha2-only fields."""
    annotations = _part(_part(item, "metadata"), "annotations")
    in_v1alpha1 = item.get("apiVersion") == v1alpha1.API_VERSION
    return item.get("spec"), annotations.get(ONLY_V1ALPHA2) if in_v1alpha1 else None


def _part(item: dict[str, Any], name: str) -> dict[str, Any]:
    part = item.get(name)
    return part if isinstance(part, dict) else {}


def _in_v1alpha2(request: AdmissionRequest, raw: Raw) -> Raw | bytes:
    if request.resource.version != v1alpha1.VERSION or _kind_of(request) is not UPGRADES:
        return raw
    item = msgspec.json.decode(raw)
    if not isinstance(item, dict):
        return raw
    plain = {**item, "kind": KIND, "apiVersion": v1alpha1.API_VERSION, "status": None}
    return msgspec.json.encode(converted(plain, V1ALPHA2))


def _client_version(request: AdmissionRequest) -> str:
    """Return the API version that the client used."""
    return request.request_kind.version if request.request_kind else request.resource.version


def _spec(request: AdmissionRequest, of: _Object) -> NodeUpgradeJobSpec:
    """Decode the spec, treating a missing one as empty. Raise msgspec.MsgspecError if it is invalid."""
    kind = _kind_of(request)
    raw = b"{}" if bytes(of.spec) == b"null" else of.spec
    return decode_spec(kind, msgspec.json.decode(raw, type=dict[str, Any])) if kind and kind.work else _SPEC.decode(raw)


def _denied(request: AdmissionRequest, problems: list[str]) -> Response:
    return Response(request.uid, False, Status("; ".join(problems)))


def _readable(error: Exception) -> str:
    """Return msgspec's error message, prefixed with the field's path."""
    text, at, path = str(error).partition(" - at `$")
    where = path.rstrip("`").lstrip(".")
    return f"spec.{where}: {text}" if at and where else f"spec: {text}"
