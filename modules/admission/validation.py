"""The validation of a new object, which the webhook and the commands share.

Sizes and expressions are checked only in a spec that is otherwise valid, which limits the work.
"""

from beehive.api.objects import noderebootpolicy
from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.noderollout import NodeRolloutSpec
from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.api.validation import policy_rules, rollout_rules
from beehive.api.validation.field_errors import FieldError
from beehive.api.validation.immutability import creation_problems
from beehive.api.validation.job_rules import size_problems
from modules.clients.expressions.syntax import expression_problems


def job_problems(spec: NodeUpgradeJobSpec, meta: ObjectMeta) -> list[FieldError]:
    """Return what is wrong with a job of any kind."""
    return creation_problems(spec) or [*size_problems(spec, meta), *expression_problems(spec)]


def rollout_problems(
    name: str, spec: NodeRolloutSpec, *, check_stages: bool = True, check_expressions: bool = True
) -> list[FieldError]:
    """Return what is wrong with a rollout. `check_stages` adds the rule for stages that earlier releases lacked."""
    rules = rollout_rules.rollout_problems if check_stages else rollout_rules.stored_problems
    problems = rules(name, spec)
    if problems or not check_expressions:
        return problems
    return list(expression_problems(spec.template, "spec.template"))


def policy_problems(spec: noderebootpolicy.RebootPolicySpec, *, check_expressions: bool = True) -> list[FieldError]:
    """Return what is wrong with a reboot policy that fits its CRD's schema."""
    problems = policy_rules.policy_problems(spec)
    if problems or not check_expressions:
        return problems
    return list(expression_problems(noderebootpolicy.job_spec(spec), "spec.template"))
