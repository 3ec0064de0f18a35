"""Validate a reboot policy. Its template and its selector are validated as parts of a job."""

import msgspec

from beehive.api.objects.noderebootpolicy import MANAGED_FIELDS, MAX_NAME_LENGTH, RebootPolicySpec, job_spec
from beehive.api.validation.field_errors import FieldError
from beehive.api.validation.fields import errors_of_field
from beehive.api.validation.job_rules import field_errors
from beehive.api.validation.warnings import spec_warnings
from beehive.api.values import limits
from beehive.api.values.text_rules import is_text, quoted


def policy_problems(spec: RebootPolicySpec) -> list[FieldError]:
    """Return all validation errors, each with its field. The list is empty for a valid policy."""
    try:
        problems = field_errors(job_spec(spec))
    except msgspec.ValidationError as error:
        return [FieldError("spec.template", str(error))]
    return list(map(_in_policy, problems))


def manifest_problems(name: str, spec: RebootPolicySpec) -> list[FieldError]:
    """Return the errors of `policy_problems`, and those that the CRD's schema keeps from being stored."""
    problems = policy_problems(spec)
    for field in MANAGED_FIELDS:
        if field in spec.template:
            advice = f"write spec.{field}" if field == "renewCertificates" else "remove it"
            problems.append(
                FieldError(f"spec.template.{field}", f"the policy manages this field of its jobs; {advice}")
            )
    if not is_text(name, limits.SUBDOMAIN, MAX_NAME_LENGTH):
        advice = f"write up to {MAX_NAME_LENGTH} of a-z, 0-9, - and ., such as monthly"
        problems.append(FieldError("metadata.name", f"{quoted(name)} is not a valid name; {advice}"))
    return problems + errors_of_field(spec, "history_limit")


def policy_warnings(spec: RebootPolicySpec) -> list[FieldError]:
    """Return the warnings about a valid policy that may not do what its author expects."""
    return list(map(_in_policy, spec_warnings(job_spec(spec))))


def _in_policy(error: FieldError) -> FieldError:
    if error.is_below("spec.labelSelector"):
        return error.moved("spec.labelSelector", "spec.selector")
    return error.moved("spec", "spec.template")
