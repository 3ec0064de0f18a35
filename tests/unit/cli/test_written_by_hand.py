"""Values that YAML misreads without quotes, expressions that the webhook refuses, and releases with too many files."""

import functools
import shutil

import pytest

from beehive.errors import RejectedError
from beehive_cli.image import archives
from beehive_cli.job.manifests import validate_text
from beehive_cli.rollout import build

GATE = "    waitFor:\n    - name: a\n      objects: {apiVersion: v1, kind: Pod}\n      expr: "
OWNER = "apiVersion: beehive.kubeedge.io/v1alpha1\nmetadata: {name: a}\nspec:\n  selector: {}\n  template:\n"
ROLLOUT = f"kind: NodeRollout\n{OWNER}    version: v1.0.0\n{GATE}"
POLICY = f"kind: NodeRebootPolicy\n{OWNER}{GATE}"
JOB = (
    "kind: NodeUpgradeJob\napiVersion: operations.kubeedge.io/v1alpha2\nmetadata: {name: a}\n"
    f"spec:\n    nodeNames: [a]\n    version: v1.0.0\n{GATE}"
)
each_kind = pytest.mark.parametrize("head", [JOB, ROLLOUT, POLICY], ids=["job", "rollout", "policy"])


@each_kind
@pytest.mark.parametrize(
    "value",
    ["! has(object.x)", "!has(object.x)", "!has(a) || b", "!a && b", '"a" in b', "a ? b : c", ">=2.1.0", ">2", "[>=2]"],
)
def test_value_that_needs_quotes_is_refused_with_that_advice(head, value):
    (problem,) = validate_text(f"{head}{value}\n").problems
    assert (problem.line, "in quotes" in problem.message) == (head.count("\n") + 1, True)


@each_kind
@pytest.mark.parametrize("value", ["'! has(object.x)'", ">-\n        !has(object.x)", "object.x != 1", "!!str true"])
def test_value_that_yaml_keeps_is_valid(head, value):
    assert validate_text(head + value).problems == ()


@each_kind
def test_expression_is_validated_as_by_the_webhook(head):
    (problem,) = validate_text(f"{head}a = b").problems
    assert (problem.line, "not valid CEL" in problem.message) == (head.count("\n") + 1, True)


@pytest.mark.parametrize(("value", "error"), [("! has(object.x)", "in quotes"), ("a = b", "not valid CEL")])
def test_rollout_commands_refuse_the_same(value, error):
    with pytest.raises(RejectedError, match=error):
        build.rollout_of(build.from_text(ROLLOUT + value, "a.yaml"))


@pytest.mark.parametrize("kind", ["gztar", "zip"])
def test_files_are_counted_before_any_is_unpacked(tmp_path, monkeypatch, kind):
    monkeypatch.setattr(archives, "Limits", functools.partial(archives.Limits, files=2))
    release = tmp_path / "release"
    release.mkdir()

    def packed(*names):
        for name in names:
            (release / name).touch()
        return tmp_path / shutil.make_archive(str(release), kind, release)

    assert len(archives.files_in(archives.unpack(packed("a", "b"), tmp_path / "two"))) == 2
    with pytest.raises(RejectedError, match="more than the 2 files"):
        archives.unpack(packed("c"), tmp_path / "three")
    assert list((tmp_path / "three").iterdir()) == []
    with pytest.raises(RejectedError, match="more than the 2 files"):
        archives.files_in(release)
