"""The embedded API server's pure logic: schemas, CEL, table cells and history."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive_demo.apiserver import cells, shaping
from beehive_demo.apiserver.equality import same
from beehive_demo.apiserver.history import Change, History, Stored
from beehive_demo.apiserver.schema import causes
from beehive_demo.apiserver.status import StatusError
from beehive_demo.apiserver.validation_rules import Rules
from tests.support.contracts.rollout import CRD

SCHEMA = CRD["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
TEXT = st.sampled_from(["", "a", "v1.2", "Skip", "x-1"])
_KEYS = [
    "spec",
    "status",
    "version",
    "names",
    "concurrency",
    "offline",
    "nested",
    "deep",
    "free",
    "maybe",
    "tags",
    "zzz",
]
VALUES: st.SearchStrategy[Any] = st.recursive(
    st.none() | st.booleans() | st.integers(-1, 200) | TEXT,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(_KEYS), inner, max_size=4),
    max_leaves=12,
)


@given(VALUES, VALUES)
def test_shaping_is_idempotent_and_independent_of_old_value(value: Any, old: Any) -> None:
    stored = shaping.default(shaping.prune(old, SCHEMA), SCHEMA)
    shaped = shaping.default(shaping.prune(value, SCHEMA), SCHEMA)
    assert shaping.default(shaping.prune(shaped, SCHEMA), SCHEMA) is shaped
    grafted = shaping.graft(value, stored)
    assert same(shaping.default(shaping.prune(grafted, SCHEMA, stored), SCHEMA, stored), shaped)


@given(VALUES)
def test_unchanged_value_has_no_errors(value: Any) -> None:
    assert list(causes(value, SCHEMA, value)) == []


@given(VALUES, VALUES)
def test_ratcheting_adds_no_errors(value: Any, old: Any) -> None:
    grafted = shaping.graft(value, old)
    assert set(causes(grafted, SCHEMA, old)) <= set(causes(value, SCHEMA))


def violations(rule: dict[str, Any], value: Any) -> list[str]:
    schema = {"x-kubernetes-validations": [rule]}
    return [cause.message for cause in Rules(schema).causes(value, schema)]


@pytest.mark.parametrize(
    "expression",
    [
        "has(self.k) && !has(self.z)", "has(self.k) && self.k == [3, 4]", "has(self.deep.a) && !has(self.deep.z)",
        "'k' in self", "self['k'][1] == 4", "self.size() == 2", "size(self) == 2", "self.all(key, key != 'z')",
        "self.k.all(x, x > 2)", "self.missing == 1 || true", "!'v1\\n'.matches('^v1$')",
    ],
)  # fmt: skip
def test_rule_sees_every_field_that_it_uses(expression: str) -> None:
    value = {"k": [3, 4], "deep": {"a": "x"}}
    assert violations({"rule": expression}, value) == []
    assert violations({"rule": f"!({expression})", "message": "m"}, value) == ['Invalid value: "object": m']


def test_unused_fields_are_not_passed_to_the_library() -> None:
    value = {"status": object(), "other": object(), "name": "a"}  # The library cannot convert these objects.
    assert violations({"rule": "has(self.status) && self.name == 'a'"}, value) == []


@pytest.mark.parametrize("expression", ["self.missing", "self.k[7]", "1 / 0", "1 + 'a'", "int('x')", "self.s == ''"])
def test_evaluation_error_is_a_violation(expression: str) -> None:
    (message,) = violations({"rule": expression}, {"k": [1], "s": "\ud800"})
    assert "rule evaluation error" in message


@pytest.mark.parametrize(
    "rule",
    [{"rule": "1 +"}, {"rule": "self.isSorted()"}, {"rule": "self.?a.hasValue()"},
     {"rule": "true", "messageExpression": "'open"}, {"rule": "true", "optionalOldSelf": True}],
)  # fmt: skip
def test_unsupported_rule_is_rejected_at_startup(rule: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match="cannot evaluate a rule"):
        Rules({"x-kubernetes-validations": [rule]})


def test_rule_skips_unchanged_values() -> None:
    rule = {"rule": "self.n > 1", "message": "too small"}
    part = {"type": "object", "properties": {"n": {"type": "integer"}}, "x-kubernetes-validations": [rule]}
    schema = {"properties": {"a": part, "b": part}}
    old = {"a": {"n": 0}, "b": {"n": 5}}
    found = list(Rules(schema).causes({"a": old["a"], "b": {"n": 0}}, schema, old))
    assert [cause.field for cause in found] == ["b"]


def test_old_list_item_is_matched_by_key() -> None:
    item = {
        "type": "object",
        "properties": {"name": {"type": "string"}, "n": {"type": "integer"}},
        "x-kubernetes-validations": [{"rule": "self.n >= oldSelf.n", "message": "shrinks"}],
    }
    schema = {
        "properties": {"l": {"items": item, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}}
    }
    old = {"l": [{"name": "a", "n": 5}, {"name": "b", "n": 1}]}
    found = list(
        Rules(schema).causes({"l": [{"name": "b", "n": 2}, {"name": "a", "n": 4}, {"name": "c", "n": 0}]}, schema, old)
    )
    assert [cause.field for cause in found] == ["l[1]"]


@pytest.mark.parametrize(
    ("seconds", "expected"),
    [
        (0, "0s"), (119, "119s"), (120, "2m"), (125, "2m5s"), (599, "9m59s"), (600, "10m"), (659, "10m"),
        (10799, "179m"), (10800, "3h"),
        (10860, "3h1m"), (28799, "7h59m"), (28800, "8h"), (172799, "47h"), (172800, "2d"), (180000, "2d2h"),
        (691200, "8d"),
        (63072000, "2y"), (63158400, "2y1d"), (252288000, "8y"),
    ],
)  # fmt: skip
def test_ages(seconds: int, expected: str) -> None:
    now = datetime(2026, 1, 2, tzinfo=UTC)
    assert cells.age((now - timedelta(seconds=seconds)).isoformat(), now) == expected


def test_invalid_and_future_ages() -> None:
    now = datetime(2026, 1, 2, tzinfo=UTC)
    assert cells.age("soon", now) == "<invalid>"
    assert cells.age((now + timedelta(hours=1)).isoformat(), now) == "<invalid>"
    assert cells.age((now + timedelta(seconds=1)).isoformat(), now) == "0s"


@pytest.mark.parametrize(
    ("path", "found"),
    [
        (".a.b", [1]), (".l[0].n", ["x"]), (".l[-1].n", ["y"]), (".l[*].n", ["x", "y"]), ('.l[?(@.n=="y")].v', [2]),
        (".l[9].n", []),
        (".a['b']", [1]), (".z.b", []), (".a.b.c", []), (".l[?(@.n=='z')].v", []),
    ],
)  # fmt: skip
def test_jsonpath(path: str, found: list[Any]) -> None:
    value = {"a": {"b": 1}, "l": [{"n": "x", "v": 1}, {"n": "y", "v": 2}]}
    assert list(cells.select(cells.steps(path), value)) == found


@pytest.mark.parametrize("path", ["a", ".a..b", ".l[?(@.n>1)]", ".a.", "$.a"])
def test_unsupported_jsonpath_is_rejected(path: str) -> None:
    with pytest.raises(ValueError, match="JSONPath"):
        cells.steps(path)


@given(st.integers(1, 6), st.integers(0, 20), st.integers(0, 25))
def test_history_returns_all_changes_or_410(length: int, changes: int, since: int) -> None:
    history = History(length)
    for version in range(1, changes + 1):
        history.record(Change(version, None, Stored(version, {})))
    expected = list(range(since + 1, changes + 1))
    if len(expected) > length:
        with pytest.raises(StatusError) as refused:
            history.since(since)
        assert refused.value.code == 410
    else:
        assert [change.version for change in history.since(since)] == expected
