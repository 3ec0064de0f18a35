"""`beehive job validate` checks reboot policies."""

import pytest
from click.testing import CliRunner

from beehive_cli.job.build import from_text
from beehive_cli.job.manifests import validate_text
from beehive_cli.job.validate import validate
from tests.support.manual.guides import titled

POLICY = titled("reboots.md", "reboots.yaml").rstrip() + "\n  template:\n    pauseSeconds: 300\n"


def test_guides_policy_is_valid():
    result = CliRunner().invoke(validate, ["-"], input=POLICY)
    assert (result.exit_code, result.output) == (0, "-: 1 reboot policy is valid\n")


def test_plan_takes_a_policy_as_a_job_and_skips_a_rollout_beside_it():
    rollout = "apiVersion: beehive.kubeedge.io/v1alpha1\nkind: NodeRollout\n"

    jobs, notes = from_text(f"{rollout}---\n{POLICY}", "file", with_policies=True)

    assert [(job["kind"], job["spec"]["ifRequired"]) for job in jobs] == [("NodeRebootJob", True)]
    assert notes == ["file: line 1: skipped a NodeRollout; apply it with kubectl"]


@pytest.mark.parametrize(
    ("old", "new", "path", "advice"),
    [
        ("pauseSeconds: 300", "pauseSecond: 300", "spec.template.pauseSecond", "did you mean pauseSeconds?"),
        ("pauseSeconds: 300", "pauseSeconds: soon", "spec.template.pauseSeconds", "expected a whole number"),
        ("pauseSeconds: 300", "concurrency: -1", "spec.template.concurrency", "-1"),
        ("pauseSeconds: 300", "nodeNames: [a]", "spec.template.nodeNames", "the policy manages this field"),
        ("selector: {}", "selector: {matchLabels: {a b: c}}", "spec.selector.matchLabels", "a b"),
        ("name: monthly", "name: Monthly", "metadata.name", "is not a valid name"),
        ("  template:", "  historyLimit: -1\n  template:", "spec.historyLimit", "-1"),
        ("kind: NodeRebootPolicy", "kind: NodeRebootPolicies", "kind", "expected NodeRebootPolicy"),
    ],
)
def test_problem_has_its_line_and_its_field(old, new, path, advice):
    text = POLICY.replace(old, new)
    (problem,) = validate_text(text).problems
    assert problem.path == path
    assert advice in problem.message
    assert text.splitlines()[problem.line - 1].strip(" ").count(new.splitlines()[0].strip()) == 1


def test_tolerance_that_lets_all_hosts_fail_gets_a_warning():
    (warning,) = validate_text(POLICY.replace("pauseSeconds: 300", 'failureTolerate: "1"')).warnings
    assert warning.message.startswith("warning: spec.template.failureTolerate:")
