"""An error keeps its field as data when it moves into a rollout or a policy, and a user's text stays as it is."""

import copy

from beehive.api.objects.noderebootpolicy import RebootPolicySpec
from beehive.api.objects.nodeupgradejob import LabelSelector, NodeUpgradeJobSpec, ObjectSelection, WaitCondition
from beehive.api.validation.field_errors import FieldError
from beehive.api.validation.job_rules import field_errors
from beehive.api.validation.policy_rules import policy_problems


def test_only_whole_names_move():
    error = FieldError("spec.rollbackKeepingData.job", "it is missing")

    assert error.moved("spec.rollback", "spec.other") == error
    assert copy.deepcopy(error.moved("spec", "spec.template")).path == "spec.template.rollbackKeepingData.job"


def test_value_that_looks_like_a_path_is_quoted_unchanged():
    selector = LabelSelector(match_labels={"site": "spec.labelSelector: x"})
    objects = ObjectSelection(api_version="v1", kind="Pod", label_selector=selector)
    waits = (WaitCondition(name="pods", objects=objects, expr="true"),)

    (in_job,) = field_errors(NodeUpgradeJobSpec(version="v1.23.1", node_names=("a",), wait_for=waits))
    (in_policy,) = policy_problems(RebootPolicySpec(selector=selector, template={}))

    assert in_job.path == "spec.waitFor[0].objects.labelSelector.matchLabels.site"
    assert in_policy.path == "spec.selector.matchLabels.site"
    assert in_job.detail == in_policy.detail == '"spec.labelSelector: x" is not a valid label value'
