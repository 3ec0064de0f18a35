"""Validate the spec fields that only one of the other kinds of job has."""

import re
from collections.abc import Iterator

from beehive.api.nodes.inventory import AGENT_TARGET
from beehive.api.objects.kind_specs import ALWAYS, IF_NOT_PRESENT, ConfigUpdate, Pull, TaskJobSpec
from beehive.api.validation.field_errors import FieldError
from beehive.api.validation.text_rules import is_text, quoted, range_problem
from beehive.api.values import limits

_SECRET = rf"{limits.TARGET}/{limits.SUBDOMAIN}"


def work_problems(spec: TaskJobSpec) -> Iterator[FieldError]:
    match spec.work:
        case Pull() as pull:
            yield from _pull(pull)
        case ConfigUpdate() as update:
            yield from _update(update, spec)


def _pull(pull: Pull) -> Iterator[FieldError]:
    if not pull.images:
        yield FieldError("spec.images", "it is empty; list the images to pull, such as nginx:1.27")
    if len(pull.images) > limits.MAX_IMAGES:
        yield FieldError(
            "spec.images", f"{len(pull.images)} images; a job has at most {limits.MAX_IMAGES}; split the job"
        )
    for image in pull.images[: limits.MAX_IMAGES]:
        if not is_text(image, limits.POD_IMAGE, limits.MAX_IMAGE_LENGTH):
            yield FieldError("spec.images", f"{quoted(image)} is not the name of an image; write one like nginx:1.27")
    if len(pull.secrets()) > limits.MAX_PULL_SECRETS:
        yield FieldError("spec.imageSecrets", f"a job has at most {limits.MAX_PULL_SECRETS} Secrets")
    for secret in pull.secrets()[: limits.MAX_PULL_SECRETS]:
        if not is_text(secret, _SECRET, limits.MAX_LABEL_KEY_LENGTH):
            yield FieldError("spec.imageSecrets", f"{quoted(secret)} does not name a Secret; write NAMESPACE/NAME")
    if not 0 <= pull.retry_times <= limits.MAX_PULL_RETRIES:
        yield range_problem("retryTimes", pull.retry_times, 0, limits.MAX_PULL_RETRIES)
    if pull.pull_policy not in (IF_NOT_PRESENT, ALWAYS):
        yield FieldError(
            "spec.pullPolicy", f"{quoted(pull.pull_policy)} is not a valid value; write {IF_NOT_PRESENT} or {ALWAYS}"
        )


def _update(update: ConfigUpdate, spec: TaskJobSpec) -> Iterator[FieldError]:
    """Yield the errors of a configuration update that do not depend on its target.

    Only the host knows which fields a target has. No error quotes a value, because it may be secret.
    """
    if not 1 <= len(update.update_fields) <= limits.MAX_UPDATE_FIELDS:
        yield FieldError(
            "spec.updateFields", f"give 1 to {limits.MAX_UPDATE_FIELDS} fields, such as modules.edgeHub.heartbeat"
        )
    for path, value in update.update_fields.items():
        if not (path.isprintable() and re.fullmatch(rf"\S.{{0,{limits.MAX_FIELD_PATH_LENGTH - 1}}}", path)):
            yield FieldError(
                "spec.updateFields", f"{quoted(path)} is not a path; write one like modules.edgeHub.heartbeat"
            )
        elif len(value) > limits.MAX_FIELD_VALUE_LENGTH:
            yield FieldError(
                "spec.updateFields", f"the value of {quoted(path)} exceeds {limits.MAX_FIELD_VALUE_LENGTH} characters"
            )
    if spec.target == AGENT_TARGET:
        yield FieldError(
            "spec.target", "Beehive's own settings cannot be changed by a job; use the chart value agent.config"
        )
    if spec.rollback is not None and not spec.rollback.job:
        yield FieldError("spec.rollback.job", "it is missing; name the job to undo")
