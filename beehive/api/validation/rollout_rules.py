"""Validate a rollout. The admission webhook and the CLI do this first, and the controller does it again.

The template and the selectors are validated as parts of a job, so every rule for jobs also applies to them.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from decimal import Decimal

import msgspec

from beehive.api.objects import noderollout as api
from beehive.api.objects.noderollout import Follow, NodeRolloutSpec, Stage
from beehive.api.objects.nodeupgradejob import LabelSelector, NodeUpgradeJobSpec
from beehive.api.validation.field_errors import FieldError
from beehive.api.validation.job_rules import field_errors, is_text, printable, range_problem, selector_problems
from beehive.api.validation.warnings import spec_warnings
from beehive.api.values import limits
from beehive.api.values.tag_range import explain_difference, read_range
from beehive.api.values.version import is_version_for

MAX_NAME_LENGTH = limits.MAX_LABEL_LENGTH
"""The longest name of a rollout, which is a label of its jobs."""
MAX_STAGES = 20
MAX_STAGE_NAME_LENGTH = 40
MAX_CHECKS = 10
MAX_QUERY_LENGTH = 4096
MAX_HISTORY = 1000
MAX_VIA = 50
MAX_CHANNEL_LENGTH = 100
CHANNEL_NAME = r"[A-Za-z0-9][-A-Za-z0-9._]*(/[A-Za-z0-9][-A-Za-z0-9._]*)?"
STAGE_NAME = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"
RESERVED_STAGES = (api.CATCH_UP_STAGE, api.ROLLBACK_STAGE)
ON_FAILURE = (api.HALT, api.ROLL_BACK, api.ROLL_BACK_KEEPING_DATA)
APPROVALS = (api.AUTOMATIC, api.MANUAL)
EMPTY_SELECTOR = (
    "an empty selector would give a stage before the last every node; add a label with a value, or a size such as 3"
)
_EXAMPLE_VERSION = "v1.23.1"
_ADVICE = {
    "version": f"is not a version; write one like {_EXAMPLE_VERSION}",
    "image": "is not an image repository; write one like kubeedge/installation-package",
}
"""What replaces the job's messages that name no field, because they are KubeEdge's."""


def rollout_problems(name: str, spec: NodeRolloutSpec) -> list[FieldError]:
    """Return all validation errors, each with its field. The list is empty for a valid rollout."""
    return [*stored_problems(name, spec), *unlimited_stages(spec), *empty_range(spec)]


def empty_range(spec: NodeRolloutSpec) -> list[FieldError]:
    """Return an error if no version can be in the range of `follow.tags`. A stored rollout may have that."""
    tags = read_range(spec.follow.tags) if spec.follow else None
    if tags is None or any(map(tags.has, tags.list_edges())):
        return []
    return [FieldError("spec.follow.tags", 'no version meets all of its parts; write "||" between alternatives')]


def unlimited_stages(spec: NodeRolloutSpec) -> list[FieldError]:
    """Return an error for each early stage whose empty selector takes every node. Earlier releases accepted that."""
    errors = []
    for index, stage in enumerate(spec.all_stages()[:-1]):
        if stage.size is not None or stage.selector is None:
            continue
        if not stage.selector.match_labels and not stage.selector.match_expressions:
            errors.append(FieldError(f"spec.stages[{index}].selector", EMPTY_SELECTOR))
    return errors


def stored_problems(name: str, spec: NodeRolloutSpec) -> list[FieldError]:
    """Return the errors that make a stored rollout unusable, even for an undo.

    These are all errors except those of `unlimited_stages`, which earlier releases accepted.
    """
    errors = [
        *selector_problems(spec.selector, "spec.selector"),
        *_template(spec.template),
        *_stages(spec.stages or ()),
    ]
    errors += _releases(spec)
    if len(name) > MAX_NAME_LENGTH:
        errors.append(
            FieldError(
                "metadata.name",
                f"{len(name)} characters; a rollout's name may have at most {MAX_NAME_LENGTH}, "
                "because it is a label of its jobs",
            )
        )
    elif name and not is_text(name, limits.SUBDOMAIN, MAX_NAME_LENGTH):
        errors.append(FieldError("metadata.name", f'"{printable(name)}" is not a valid name; write one like north'))
    if spec.on_failure not in ON_FAILURE:
        advice = "write Halt or RollBack, or RollBackKeepingData to keep the hosts' data"
        errors.append(FieldError("spec.onFailure", f'"{printable(spec.on_failure)}" is not a valid value; {advice}'))
    if not 0 <= spec.history_limit <= MAX_HISTORY:
        errors.append(range_problem("historyLimit", spec.history_limit, 0, MAX_HISTORY))
    return errors


def rollout_warnings(spec: NodeRolloutSpec) -> list[FieldError]:
    """Return the warnings about a valid rollout that may not do what its author expects."""
    warnings = [warning.moved("spec", "spec.template") for warning in spec_warnings(spec.template)]
    if not spec.selector.match_labels and not spec.selector.match_expressions:
        warnings.append(
            FieldError("spec.selector", "it is empty, so it selects every node that the template can upgrade")
        )
    if spec.follow and (difference := explain_difference(spec.follow.tags)):
        warnings.append(FieldError("spec.follow.tags", f"{difference}; write all three numbers of each version"))
    return warnings


def percentage(size: int | str | None) -> Decimal | None:
    """Return the number in a size such as `5%`, or None if the size is not a percentage."""
    valid = isinstance(size, str) and is_text(size, limits.PERCENT, limits.MAX_TOLERANCE_LENGTH)
    return Decimal(str(size)[:-1]) if valid else None


def _template(template: NodeUpgradeJobSpec) -> Iterator[FieldError]:
    """Yield the errors of a template: the fields that only the rollout may set, and what is invalid in any job."""
    managed = [
        field for field in msgspec.structs.fields(NodeUpgradeJobSpec) if field.encode_name in api.NOT_IN_TEMPLATE
    ]
    for field in managed:
        if getattr(template, field.name) != field.default:
            yield FieldError(
                f"spec.template.{field.encode_name}", "the rollout manages this field of its jobs; remove it"
            )
    # Validate the rest as a job that selects every node and leaves the managed fields at their defaults.
    cleared = {field.name: field.default for field in managed} | {"label_selector": LabelSelector()}
    for problem in field_errors(msgspec.structs.replace(template, **cleared)):
        yield _in_template(problem, template)


def _releases(spec: NodeRolloutSpec) -> Iterator[FieldError]:
    """Yield the errors in `spec.follow` and `spec.via`."""
    template = spec.template
    if spec.follow:
        yield from _follow(spec.follow)
    if len(spec.via or ()) > MAX_VIA:
        yield FieldError("spec.via", f"{len(spec.via or ())} versions; a rollout has at most {MAX_VIA}")
        return
    for index, version in enumerate(spec.via or ()):
        if not is_version_for(version, template.target):
            yield FieldError(f"spec.via[{index}]", f'"{printable(version)}" {_ADVICE["version"]}')
    if not spec.follow and not spec.via:
        return
    field = "spec.follow" if spec.follow else "spec.via"
    if template.image_digest_gatter and template.image_digest_gatter.by_architecture():
        yield FieldError(
            field, "the template pins the digests of one release; remove them, or look them up with registryAPI"
        )
    if template.allow_downgrade:
        yield FieldError(field, "it only moves forward; remove it, or remove spec.template.allowDowngrade")


def _follow(follow: Follow) -> Iterator[FieldError]:
    if bool(follow.channel) == bool(follow.tags):
        yield FieldError("spec.follow", 'give either a channel such as k3s/v1.33, or tags such as ">=2.1.0 <3.0.0"')
    elif follow.channel and not is_text(follow.channel, CHANNEL_NAME, MAX_CHANNEL_LENGTH):
        yield FieldError(
            "spec.follow.channel", "this is not a name; write one like k3s/v1.33. Only rollout.channels has URLs"
        )
    elif follow.tags and read_range(follow.tags) is None:
        yield FieldError(
            "spec.follow.tags", f'"{printable(follow.tags)}" is not a range; write one like ">=2.1.0 <3.0.0"'
        )
    if not 0 <= follow.min_age_seconds <= limits.MAX_SECONDS:
        yield range_problem("follow.minAgeSeconds", follow.min_age_seconds, 0, limits.MAX_SECONDS)


def _in_template(error: FieldError, template: NodeUpgradeJobSpec) -> FieldError:
    """Return an error of a job's spec for the rollout's template. KubeEdge's messages are reworded."""
    if not error.names_path:
        field = error.path.removeprefix("spec.")
        error = FieldError(error.path, f'"{printable(getattr(template, field))}" {_ADVICE[field]}')
    return error.moved("spec", "spec.template")


def _stages(stages: Sequence[Stage]) -> Iterator[FieldError]:
    """Yield the errors of each stage.

    A percentage includes the earlier stages, so each must be higher than the highest one before it.
    """
    if len(stages) > MAX_STAGES:
        yield FieldError("spec.stages", f"{len(stages)} stages; a rollout has at most {MAX_STAGES}")
        return
    highest_percentage = Decimal(0)
    for index, stage in enumerate(stages):
        field = f"stages[{index}]"
        yield from _name(f"spec.{field}.name", stage.name, "canary")
        if stage.name in RESERVED_STAGES:
            yield FieldError(
                f"spec.{field}.name", f'"{stage.name}" is reserved for jobs outside the stages; write one like rest'
            )
        if any(earlier.name == stage.name for earlier in stages[:index]):
            yield FieldError(
                f"spec.{field}.name", f'an earlier stage is also named "{printable(stage.name)}"; write one like wave-2'
            )
        if index == len(stages) - 1:
            yield from _last(f"spec.{field}", stage)
        else:
            yield from _scope(f"spec.{field}", stage, highest_percentage)
        yield from _gates(field, stage)
        highest_percentage = max(highest_percentage, percentage(stage.size) or highest_percentage)


def _name(field: str, name: str, example: str) -> Iterator[FieldError]:
    if not is_text(name, STAGE_NAME, MAX_STAGE_NAME_LENGTH):
        yield (
            FieldError(
                field,
                f'"{printable(name)}" is not a valid name; write at most {MAX_STAGE_NAME_LENGTH} '
                f"lower-case letters, digits and hyphens, such as {example}",
            )
        )


def _last(field: str, stage: Stage) -> Iterator[FieldError]:
    """Yield an error if the last stage is limited, because it must take all remaining nodes."""
    has_partial_size = stage.size is not None and percentage(stage.size) != 100
    if stage.selector is not None or has_partial_size:
        limit = "size" if stage.selector is None else "selector"
        yield FieldError(
            f"{field}.{limit}", "the last stage takes the rest; remove this field, or add one like {name: rest}"
        )


def _scope(field: str, stage: Stage, reached: Decimal) -> Iterator[FieldError]:
    """Yield the errors in the selector and the size of a stage before the last.

    `reached` is the highest percentage among the earlier stages.
    """
    size = stage.size
    share = percentage(stage.size)
    if stage.selector is not None:
        yield from selector_problems(stage.selector, f"{field}.selector")
    if size is None:
        if stage.selector is None:
            yield FieldError(
                field, 'only the last stage takes the rest; give it a selector, or a size such as 3 or "5%"'
            )
        return
    is_valid_count = isinstance(size, int) and 1 <= size <= limits.MAX_CONCURRENCY
    if not share and not is_valid_count:
        shown = size if isinstance(size, int) else f'"{printable(size)}"'
        yield FieldError(
            f"{field}.size", f'{shown} is not a size; write a count such as 3 or a percentage such as "5%"'
        )
    elif share and share <= reached:
        yield (
            FieldError(
                f"{field}.size",
                f'"{size}" includes the earlier stages, which already reach {reached}%; '
                'write increasing percentages such as "5%" and then "25%"',
            )
        )


def _gates(field: str, stage: Stage) -> Iterator[FieldError]:
    """Yield the errors in what a stage must pass: its soak, its approval and its checks."""
    if not 0 <= stage.soak_seconds <= limits.MAX_SECONDS:
        yield range_problem(f"{field}.soakSeconds", stage.soak_seconds, 0, limits.MAX_SECONDS)
    if stage.approval not in APPROVALS:
        yield FieldError(
            f"spec.{field}.approval", f'"{printable(stage.approval)}" is not a valid value; write Automatic or Manual'
        )
    checks = stage.checks or ()
    if len(checks) > MAX_CHECKS:
        yield FieldError(f"spec.{field}.checks", f"{len(checks)} checks; a stage has at most {MAX_CHECKS}")
        return
    for index, check in enumerate(checks):
        yield from _name(f"spec.{field}.checks[{index}].name", check.name, "errors")
        if not check.query.strip() or len(check.query) > MAX_QUERY_LENGTH:
            yield (
                FieldError(
                    f"spec.{field}.checks[{index}].query",
                    f"write PromQL of at most {MAX_QUERY_LENGTH} characters, "
                    'such as ALERTS{alertstate="firing", job="edgecore"}',
                )
            )
    for name, count in Counter(check.name for check in checks).items():
        if count > 1:
            yield FieldError(
                f"spec.{field}.checks", f'{count} checks are named "{printable(name)}"; give each its own name'
            )
