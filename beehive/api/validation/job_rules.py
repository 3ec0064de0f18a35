"""Validate a job's spec. The admission webhook does this first, and the controller does it again.

The checks that KubeEdge's webhook also makes come first, in its order and with its messages. Beehive's own checks
follow, and each names its field.
"""

import re
from collections.abc import Iterator
from datetime import date

from beehive.api.objects.kind_specs import TaskJobSpec
from beehive.api.objects.kinds import kind_of
from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.nodeupgradejob import (
    DisruptionBudget,
    ImageDigests,
    LabelSelector,
    NodeUpgradeJobSpec,
    ObjectSelection,
    Rollback,
    Verification,
    WaitCondition,
    Window,
)
from beehive.api.validation.field_errors import FieldError
from beehive.api.validation.kind_rules import work_problems
from beehive.api.validation.size import base_size, fits
from beehive.api.validation.text_rules import is_text, printable, quoted, range_problem
from beehive.api.values import limits
from beehive.api.values.target_names import name_advice
from beehive.api.values.tolerance import tolerance
from beehive.api.values.version import is_version_for
from beehive.api.values.window_spelling import zone_names

__all__ = [
    "NO_SELECTOR",
    "TWO_SELECTORS",
    "is_text",
    "kubeedge_problems",
    "printable",
    "problems",
    "range_problem",
    "size_problems",
    "ttl_problems",
]

NO_SELECTOR = "both NodeNames and LabelSelector are NOT specified"
TWO_SELECTORS = "both NodeNames and LabelSelector are specified"


def problems(spec: NodeUpgradeJobSpec) -> list[str]:
    """Return the text of each of the `field_errors`."""
    return list(map(str, field_errors(spec)))


def field_errors(spec: NodeUpgradeJobSpec) -> list[FieldError]:
    """Return all validation errors, in the order of the checks. The list is empty for a valid spec."""
    if not isinstance(spec, TaskJobSpec):
        return [*_kubeedge_rules(spec), *_one_selector(spec), *_beehive_rules(spec)]
    errors = (*work_problems(spec), *_one_selector(spec), *_beehive_rules(spec))
    return [kind_of(spec).locate_error(problem) for problem in errors]


# ---- KubeEdge's rules --------------------------------------------------------------------------------------------


def kubeedge_problems(spec: NodeUpgradeJobSpec) -> dict[str, str]:
    """Return the errors that are worded as in KubeEdge, each with its field, because they do not name one."""
    return {error: error.path.removeprefix("spec.") for error in _kubeedge_rules(spec)}


def _kubeedge_rules(spec: NodeUpgradeJobSpec) -> Iterator[FieldError]:
    if not is_version_for(spec.version, spec.target):
        yield FieldError("spec.version", f"invalid version {printable(spec.version)}", names_path=False)
    if spec.image and not is_text(spec.image, limits.IMAGE, limits.MAX_IMAGE_LENGTH):
        yield FieldError("spec.image", f"invalid image repo {printable(spec.image)}", names_path=False)


def _one_selector(spec: NodeUpgradeJobSpec) -> Iterator[FieldError]:
    if not spec.node_names and spec.label_selector is None:
        yield FieldError("spec", NO_SELECTOR, names_path=False)
    elif spec.node_names and spec.label_selector is not None:
        yield FieldError("spec", TWO_SELECTORS, names_path=False)


# ---- Beehive's rules ------------------------------------------------------------------------------------------------


def _beehive_rules(spec: NodeUpgradeJobSpec) -> Iterator[FieldError]:
    yield from _nodes(spec.node_names or ())
    if spec.label_selector is not None:
        yield from selector_problems(spec.label_selector, "spec.labelSelector")
    if spec.image_digest_gatter is not None:
        yield from _digests(spec.image_digest_gatter)
    if not is_text(spec.upgrade_tool, limits.TOOL, limits.MAX_LABEL_LENGTH):
        yield FieldError(
            "spec.upgradeTool", f"{quoted(spec.upgrade_tool)} is not a valid provider name; write one like keadm"
        )
    if not 0 <= spec.timeout_seconds <= limits.MAX_SECONDS:
        yield range_problem("timeoutSeconds", spec.timeout_seconds, 0, limits.MAX_SECONDS)
    if not 1 <= spec.concurrency <= limits.MAX_CONCURRENCY:
        yield range_problem("concurrency", spec.concurrency, 1, limits.MAX_CONCURRENCY)
    yield from _enumerations(spec)
    if not 0 <= spec.retry <= limits.MAX_RETRIES:
        yield range_problem("retry", spec.retry, 0, limits.MAX_RETRIES)
    yield from ttl_problems(spec)
    yield from _verification(spec.verification())
    if spec.rollback is not None:
        yield from _rollback(spec, spec.rollback, "spec.rollback")
    if spec.rollback_keeping_data is not None:
        yield from _rollback_keeping_data(spec, spec.rollback_keeping_data.job)
    if spec.target is not None and not is_text(spec.target, limits.TARGET, limits.MAX_LABEL_LENGTH):
        yield FieldError(
            "spec.target", f"{quoted(spec.target)} is not the name of a target; {name_advice(spec.target)}"
        )
    yield from _disruption(spec)
    if spec.prefetch is not None and not 1 <= spec.prefetch.concurrency <= limits.MAX_CONCURRENCY:
        yield range_problem("prefetch.concurrency", spec.prefetch.concurrency, 1, limits.MAX_CONCURRENCY)
    yield from size_problems(spec, ObjectMeta())


def _disruption(spec: NodeUpgradeJobSpec) -> Iterator[FieldError]:
    if len(spec.windows or ()) > limits.MAX_WINDOWS:
        yield FieldError(
            "spec.windows", f"a job has at most {limits.MAX_WINDOWS} windows; list several days in one window"
        )
    for index, window in enumerate((spec.windows or ())[: limits.MAX_WINDOWS]):
        yield from _times(window, f"spec.windows[{index}]")
        yield from _calendar(window, f"spec.windows[{index}]")
    if spec.disruption_budget is not None:
        yield from _budget(spec.disruption_budget)
    if spec.drain is not None and spec.skip_drain:
        yield FieldError("spec.skipDrain", "it contradicts drain; remove one of them")
    if spec.drain is not None and not 1 <= spec.drain.timeout_seconds <= limits.MAX_SECONDS:
        yield range_problem("drain.timeoutSeconds", spec.drain.timeout_seconds, 1, limits.MAX_SECONDS)
    skip_wait = spec.drain.skip_wait_for_delete_seconds if spec.drain else None
    for field, seconds in (("drain.skipWaitForDeleteSeconds", skip_wait), ("pauseSeconds", spec.pause_seconds)):
        if seconds is not None and not 0 <= seconds <= limits.MAX_SECONDS:
            yield range_problem(field, seconds, 0, limits.MAX_SECONDS)
    yield from _wait_for(spec.wait_for or ())


def _wait_for(conditions: tuple[WaitCondition, ...]) -> Iterator[FieldError]:
    if len(conditions) > limits.MAX_WAIT_CONDITIONS:
        yield FieldError(
            "spec.waitFor", f"a job has at most {limits.MAX_WAIT_CONDITIONS} entries; combine some of them"
        )
        return
    names = [condition.name for condition in conditions]
    for index, condition in enumerate(conditions):
        path = f"spec.waitFor[{index}]"
        is_duplicate = condition.name in names[:index]
        if is_duplicate or not is_text(condition.name, limits.TARGET, limits.MAX_LABEL_LENGTH):
            yield FieldError(
                f"{path}.name", f"{quoted(condition.name)} is not a name of its own; write one like ceph-health"
            )
        has_objects = condition.objects is not None
        is_query = condition.query and not has_objects and not condition.expr
        is_expression = has_objects and condition.expr and not condition.query
        if not is_query and not is_expression:
            yield FieldError(path, "give either query, or objects and expr")
        if len(condition.query) > limits.MAX_WAIT_QUERY_LENGTH:
            yield FieldError(
                f"{path}.query", f"it has at most {limits.MAX_WAIT_QUERY_LENGTH} characters; use a recording rule"
            )
        if len(condition.expr) > limits.MAX_EXPRESSION_LENGTH:
            yield FieldError(
                f"{path}.expr", f"it has at most {limits.MAX_EXPRESSION_LENGTH} characters; use several entries"
            )
        if condition.objects:
            yield from _object_selection(condition.objects, f"{path}.objects")


def _object_selection(selection: ObjectSelection, path: str) -> Iterator[FieldError]:
    if not is_text(selection.api_version, limits.API_VERSION, limits.MAX_NAME_LENGTH):
        yield FieldError(
            f"{path}.apiVersion", f"{quoted(selection.api_version)} is not an API version; write one like apps/v1"
        )
    if not is_text(selection.kind, limits.KIND, limits.MAX_LABEL_LENGTH):
        yield FieldError(f"{path}.kind", f"{quoted(selection.kind)} is not a kind; write one like Pod")
    if (selection.api_version, selection.kind) == ("v1", "Secret"):
        yield FieldError(f"{path}.kind", "Beehive never reads Secrets for a job")
    for field, name in (("namespace", selection.namespace), ("name", selection.name)):
        if name and not is_text(name, limits.SUBDOMAIN, limits.MAX_NAME_LENGTH):
            yield FieldError(f"{path}.{field}", f"{quoted(name)} is not a valid name")
    if selection.label_selector is not None:
        yield from selector_problems(selection.label_selector, f"{path}.labelSelector")


def _times(window: Window, path: str) -> Iterator[FieldError]:
    if not re.fullmatch(limits.CLOCK, window.start):
        yield FieldError(f"{path}.start", f'{quoted(window.start)} is not a time of day; write one like "22:00"')
    if not re.fullmatch(limits.END_CLOCK, window.end):
        yield FieldError(f"{path}.end", f'{quoted(window.end)} is not a time of day; write one like "04:00"')
    elif window.start == window.end:
        yield FieldError(f"{path}.end", 'it must differ from start; for a whole day write "00:00" and "24:00"')
    if window.time_zone and window.time_zone not in zone_names():
        yield FieldError(
            f"{path}.timeZone", f"{quoted(window.time_zone)} is not an IANA time zone; write one like Europe/Berlin"
        )
    if window.time_zone_label and not _is_label_key(window.time_zone_label):
        yield FieldError(
            f"{path}.timeZoneLabel",
            f"{quoted(window.time_zone_label)} is not a label key; write one like example.com/zone",
        )


def _calendar(window: Window, path: str) -> Iterator[FieldError]:
    if invalid := [day for day in window.days or () if day not in limits.DAYS]:
        yield FieldError(
            f"{path}.days", f"{quoted(invalid[0])} is not a day or a range of days; write one like Sat or Mon-Fri"
        )
    elif len(window.days or ()) > len(limits.DAYS):
        yield FieldError(f"{path}.days", "list each day once")
    if len(window.except_ or ()) > limits.MAX_WINDOW_EXCEPTIONS:
        yield FieldError(
            f"{path}.except",
            f"a window has at most {limits.MAX_WINDOW_EXCEPTIONS} dates; remove those that have passed",
        )
    if invalid := [text for text in window.except_ or () if not _is_date(text)]:
        yield FieldError(f"{path}.except", f'{quoted(invalid[0])} is not a date; write one like "2027-12-24"')


def _is_date(text: str) -> bool:
    try:
        return date.fromisoformat(text).isoformat() == text
    except ValueError:
        return False


def _budget(budget: DisruptionBudget) -> Iterator[FieldError]:
    if len(budget.group_by or ()) > limits.MAX_GROUP_KEYS:
        yield FieldError("spec.disruptionBudget.groupBy", f"at most {limits.MAX_GROUP_KEYS} label keys")
    if invalid := [key for key in budget.group_by or () if not _is_label_key(key)]:
        yield FieldError(
            "spec.disruptionBudget.groupBy", f"{quoted(invalid[0])} is not a label key; write one like site"
        )
    if not 1 <= budget.max_unavailable <= limits.MAX_CONCURRENCY:
        yield range_problem("disruptionBudget.maxUnavailable", budget.max_unavailable, 1, limits.MAX_CONCURRENCY)


def ttl_problems(spec: NodeUpgradeJobSpec) -> Iterator[FieldError]:
    """Yield the error for a `ttlSecondsAfterFinished` that is out of range."""
    ttl = spec.ttl_seconds_after_finished
    if ttl is not None and not 0 <= ttl <= limits.MAX_TTL_SECONDS:
        yield range_problem("ttlSecondsAfterFinished", ttl, 0, limits.MAX_TTL_SECONDS)


def _verification(verify: Verification) -> Iterator[FieldError]:
    if verify.node not in limits.VERIFY_MODES:
        yield FieldError(
            "spec.verify.node", f"{quoted(verify.node)} is not a valid value; write Auto, Required or None"
        )
    if not 1 <= verify.timeout_seconds <= limits.MAX_SECONDS:
        yield range_problem("verify.timeoutSeconds", verify.timeout_seconds, 1, limits.MAX_SECONDS)
    if not 0 <= verify.min_ready_seconds <= limits.MAX_SECONDS:
        yield range_problem("verify.minReadySeconds", verify.min_ready_seconds, 0, limits.MAX_SECONDS)
    if verify.pods and verify.node == "None":
        yield FieldError("spec.verify.pods", "pods cannot be verified if node is None; use Auto or Required")


def _rollback(spec: NodeUpgradeJobSpec, rollback: Rollback, path: str) -> Iterator[FieldError]:
    if rollback.job and not is_text(rollback.job, limits.SUBDOMAIN, limits.MAX_NAME_LENGTH):
        yield FieldError(f"{path}.job", f"{quoted(rollback.job)} is not a valid job name")
    if spec.image_digest_gatter is not None and spec.image_digest_gatter != ImageDigests():
        yield FieldError(
            "spec.imageDigestGatter", "a rollback uses no image, so its digest cannot be checked; remove this field"
        )
    names = set(spec.node_names or ())
    versions = rollback.node_versions or {}
    if unlisted := [name for name in versions if name not in names]:
        yield FieldError("spec.rollback.nodeVersions", f"{quoted(unlisted[0])} is not listed in spec.nodeNames")
    if invalid := [version for version in versions.values() if not is_version_for(version, spec.target)]:
        yield FieldError("spec.rollback.nodeVersions", f"{quoted(invalid[0])} is not a version; write one like v1.23.0")


def _rollback_keeping_data(spec: NodeUpgradeJobSpec, job: str) -> Iterator[FieldError]:
    if spec.rollback is not None:
        yield FieldError("spec.rollbackKeepingData", "spec.rollback would restore the data; remove one of the two")
        return
    yield from _rollback(spec, Rollback(job=job), "spec.rollbackKeepingData")


def _enumerations(spec: NodeUpgradeJobSpec) -> Iterator[FieldError]:
    try:
        tolerance(spec.failure_tolerate)
    except ValueError as error:
        yield FieldError("spec.failureTolerate", f"{quoted(spec.failure_tolerate)}: {error}")
    if len(spec.check_items or ()) > limits.MAX_CHECK_ITEMS:
        yield FieldError("spec.checkItems", f"at most {limits.MAX_CHECK_ITEMS} items, each cpu, mem or disk")
    for item in spec.check_items or ():
        if item not in limits.CHECK_ITEMS:
            yield FieldError("spec.checkItems", f"{quoted(item)} is not a valid item; use cpu, mem or disk")
    if spec.on_offline not in limits.ON_OFFLINE:
        yield FieldError("spec.onOffline", f"{quoted(spec.on_offline)} is not a valid value; write Skip, Wait or Fail")


def _nodes(names: tuple[str, ...]) -> Iterator[FieldError]:
    if len(names) > limits.MAX_NODES:
        yield FieldError(
            "spec.nodeNames", f"{len(names)} nodes; a job has at most {limits.MAX_NODES}; split it into several jobs"
        )
    invalid = [name for name in names if not is_text(name, limits.SUBDOMAIN, limits.MAX_NAME_LENGTH)]
    for name in invalid[:3]:
        yield FieldError("spec.nodeNames", f"{quoted(name)} is not a valid node name")
    if len(invalid) > 3:
        yield FieldError("spec.nodeNames", f"{len(invalid) - 3} more are not valid node names")


def selector_problems(selector: LabelSelector, path: str) -> Iterator[FieldError]:
    labels = selector.match_labels or {}
    expressions = selector.match_expressions or ()
    if len(labels) > limits.MAX_SELECTOR_TERMS or len(expressions) > limits.MAX_SELECTOR_TERMS:
        yield FieldError(path, f"at most {limits.MAX_SELECTOR_TERMS} labels and as many expressions")
    for key, value in labels.items():
        yield from _key(f"{path}.matchLabels", key)
        yield from _value(f"{path}.matchLabels", value)
    for expression in expressions:
        yield from _key(f"{path}.matchExpressions", expression.key)
        needs_values = expression.operator in {"In", "NotIn"}
        if expression.operator not in limits.OPERATORS:
            yield (
                FieldError(
                    f"{path}.matchExpressions",
                    f"{quoted(expression.operator)} is not an operator; the operators are {_OPERATORS}",
                )
            )
        elif needs_values != bool(expression.values):
            complaint = "needs values" if needs_values else "takes no values"
            yield FieldError(f"{path}.matchExpressions", f"{expression.operator} {complaint}")
        for value in expression.values or ():
            yield from _value(f"{path}.matchExpressions", value)


_OPERATORS = "In, NotIn, Exists and DoesNotExist"


def _is_label_key(key: str) -> bool:
    name = key.rpartition("/")[2]
    return is_text(key, limits.LABEL_KEY, limits.MAX_LABEL_KEY_LENGTH) and len(name) <= limits.MAX_LABEL_LENGTH


def _key(path: str, key: str) -> Iterator[FieldError]:
    if not _is_label_key(key):
        yield FieldError(path, f"{quoted(key)} is not a valid label key")


def _value(path: str, value: str) -> Iterator[FieldError]:
    if value and not is_text(value, limits.LABEL_NAME, limits.MAX_LABEL_LENGTH):
        yield FieldError(path, f"{quoted(value)} is not a valid label value")


def _digests(pins: ImageDigests) -> Iterator[FieldError]:
    for architecture, digest in pins.by_architecture().items():
        if not is_text(architecture, limits.ARCHITECTURE, limits.MAX_LABEL_LENGTH):
            yield FieldError(
                "spec.imageDigestGatter.digests", f"{quoted(architecture)} is not a valid architecture name"
            )
        elif not is_text(digest, limits.DIGEST, limits.MAX_DIGEST_LENGTH):
            yield (
                FieldError(
                    "spec.imageDigestGatter",
                    f"{quoted(digest)} for {architecture} is not a digest; write sha256: and 64 digits of 0-9 and a-f",
                )
            )
    api = pins.registry_api
    if api is not None and not is_text(api.host, limits.REGISTRY_HOST, limits.MAX_NAME_LENGTH):
        yield FieldError(
            "spec.imageDigestGatter.registryAPI.host", f"{quoted(api.host)} is not a host; write registry.io:5000"
        )
    if api is not None and (len(api.token) > limits.MAX_TOKEN_LENGTH or not api.token.isprintable()):
        yield FieldError("spec.imageDigestGatter.registryAPI.token", "it is too long or contains control characters")


def size_problems(spec: NodeUpgradeJobSpec, meta: ObjectMeta) -> list[FieldError]:
    """Return an error if the status of the named nodes would not fit into a job with this spec and metadata.

    Too many names are not reported here, because `problems` has a separate error for that.
    """
    names = spec.node_names or ()
    if len(names) > limits.MAX_NODES or fits(base_size(spec, meta), names, spec.require_confirmation):
        return []
    return [
        FieldError(
            "spec.nodeNames",
            f"the status of {len(names)} nodes with names of up to {max(map(len, names))} characters "
            "would not fit into one object; split it into several jobs",
        )
    ]
