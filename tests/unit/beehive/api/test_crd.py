"""The CRD is generated from the Structs, and the committed copy is up to date."""

import json
import re
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

from beehive.api.crd.openapi import docstrings, merged, struct_schema
from beehive.api.crd.schema_rules import OF_OBJECTS
from beehive.api.crd.upgrade_job_crd import crd, crd_yaml, schema
from beehive.api.objects.nodeupgradejob import JobStatus, NodeUpgradeJob, NodeUpgradeJobSpec
from beehive.api.validation.job_rules import problems
from beehive.api.values import limits
from beehive_cli.inspect import command as inspect
from tests import TOP
from tests.support.tools.schemas import every

ROOT = TOP
COMMITTED = ROOT / "configs/crd/nodeupgradejobs.yaml"
EXAMPLES = sorted((ROOT / "configs/examples").glob("*.yaml"))


def test_committed_crd_is_up_to_date() -> None:
    assert COMMITTED.read_text() == crd_yaml(), "the Structs changed; write `beehive crd` to configs/crd/ again"


def test_the_crd_command_prints_the_committed_file():
    assert CliRunner().invoke(inspect.crd).output == COMMITTED.read_text()


def test_committed_yaml_equals_the_crd() -> None:
    assert msgspec.yaml.decode(COMMITTED.read_bytes()) == json.loads(json.dumps(crd()))


def test_the_schema_is_structural() -> None:
    for path, part in every(schema()):
        assert part.get("type") in {"object", "array", "string", "integer", "boolean"}, path
        assert not {"$ref", "anyOf", "oneOf", "title"} & set(part), path
        assert not ("properties" in part and "additionalProperties" in part), path
        if part["type"] == "array":
            assert "items" in part, path
            assert "maxItems" in part, f"{path}: the cost of CEL rules is estimated from it"
        if part["type"] == "integer":
            assert "maximum" in part or part["format"] == "int64", f"{path}: int32 is not enforced by its format"


def test_every_field_has_a_description() -> None:
    for path, part in every(schema()):
        if path and not path.endswith("[]") and path != ".metadata":
            assert len(part["description"]) > 10, path
            assert part["description"].endswith("."), path


def test_spec_defaults_match_the_struct_and_are_documented() -> None:
    fields = {one.encode_name: one for one in msgspec.structs.fields(NodeUpgradeJobSpec)}
    for name, part in schema()["properties"]["spec"]["properties"].items():
        default = fields[name].default
        if default is msgspec.NODEFAULT or default is None:
            assert "default" not in part, name
            continue
        assert part["default"] == default, name
        assert f"Default {json.dumps(default).strip(chr(34))}." in part["description"], name


def test_every_immutable_field_has_a_rule() -> None:
    ruled_fields = {
        rule["message"].partition(" cannot change")[0]
        for rule in OF_OBJECTS[NodeUpgradeJobSpec]["x-kubernetes-validations"]
    }
    fields = {one.encode_name for one in msgspec.structs.fields(NodeUpgradeJobSpec)}
    assert fields - {"suspend", "abort", "ttlSecondsAfterFinished"} == ruled_fields & fields


def test_rules_use_only_keys_that_kubernetes_1_27_knows():
    def keys(node):
        if isinstance(node, dict):
            yield from (key for rule in node.get("x-kubernetes-validations", ()) for key in rule)
        for child in node.values() if isinstance(node, dict) else node if isinstance(node, list) else ():
            yield from keys(child)

    assert set(keys(crd())) == {"rule", "message", "messageExpression"}


def test_rules_name_only_existing_fields() -> None:
    for kind, rules in OF_OBJECTS.items():
        assert set(rules.get("properties", ())) <= {one.encode_name for one in msgspec.structs.fields(kind)}, kind


def test_strings_are_bounded_and_patterns_suit_re2() -> None:
    for name in ("VERSION", "IMAGE", "DIGEST", "SUBDOMAIN", "LABEL_KEY", "TOOL", "REGISTRY_HOST", "TOLERANCE"):
        pattern = getattr(limits, name)
        assert not re.search(r"\\[dwsbAZ]|\(\?", pattern), f"{name} must mean the same in RE2"
    for path, part in every(schema()["properties"]["spec"], "spec"):
        if part["type"] == "string" and "enum" not in part:
            assert "maxLength" in part, path


def test_required_fields_match_kubeedge() -> None:
    assert schema()["required"] == ["spec"]
    assert schema()["properties"]["status"]["required"] == ["phase"]
    assert schema()["properties"]["spec"]["required"] == ["version"]
    assert schema()["properties"]["spec"]["properties"]["imageDigestGatter"]["nullable"] is True


def test_missing_field_docstring_is_reported() -> None:
    with pytest.raises(KeyError, match="Silent does not explain what"):
        docstrings(Silent)


class Silent(msgspec.Struct):
    """A Struct with an undocumented field."""

    what: int = 0


def test_merge_is_recursive_and_prefers_the_second() -> None:
    one = {"type": "array", "items": {"type": "string", "maxLength": 1}}
    assert merged(one, {"items": {"maxLength": 2}, "maxItems": 3}) == {
        "type": "array",
        "items": {"type": "string", "maxLength": 2},
        "maxItems": 3,
    }


def test_status_schema_has_every_struct_field() -> None:
    made = struct_schema(JobStatus, OF_OBJECTS)
    assert set(made["properties"]) == {one.encode_name for one in msgspec.structs.fields(JobStatus)}


@pytest.mark.parametrize("path", EXAMPLES, ids=lambda path: path.name)
def test_examples_are_valid(path: Path) -> None:
    job = msgspec.yaml.decode(path.read_bytes(), type=NodeUpgradeJob)
    assert problems(job.spec) == []
    assert job.metadata.name == path.stem


def test_examples_exist() -> None:
    assert len(EXAMPLES) >= 4
