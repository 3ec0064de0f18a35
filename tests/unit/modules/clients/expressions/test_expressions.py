"""The expressions of `waitFor`, with the real library in its child process."""

import json
from datetime import UTC, datetime, timedelta

import pytest
from msgspec import Raw

from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec, WaitCondition
from beehive.errors import UnavailableError
from modules.clients.expressions import evaluation
from modules.clients.expressions.evaluation import NodeVariable, Objection, evaluate
from modules.clients.expressions.syntax import expression_problems, uses_node


def objects(*items):
    return [Raw(json.dumps(item).encode()) for item in items]


async def test_first_object_that_does_not_pass_is_found_for_each_node():
    pods = objects({"node": "a"}, {"node": "b"}, {})
    nodes = [NodeVariable(name, {}) for name in "bc"]
    on_b, on_c = await evaluate("object.node != node.name", pods, nodes)
    assert (on_b, on_c.index, "no field 'node'" in on_c.error) == (Objection(1), 2, True)


async def test_only_true_passes():
    results = await evaluate(
        "node.name == 'a' ? true : node.name", objects({}), [NodeVariable(name, {}) for name in "ab"]
    )
    assert results == [None, Objection(0, "the result is neither true nor false")]


async def test_endless_expression_is_killed():
    expression = "object.n.all(a, object.n.all(b, object.n.all(c, object.n.all(d, true))))"
    with pytest.raises(UnavailableError, match=r"took more than 0\.5 s"):
        await evaluate(expression, objects({"n": list(range(1000))}), [None], limit=0.5)


@pytest.mark.parametrize(
    ("expression", "problem"),
    [
        ("object.status.conditions.exists(c, c.type == 'Ready') && type(node.name) == string", None),
        ("object.a.startswith('b')", "there is no function .startswith; did you mean .startsWith?"),
        ("object.a.contains()", "the number of arguments of .contains is 0; give 1"),
        ("now > timestamp(object.a) && object.b != 'f(x)'", None),
        ("object.a ==", "not valid CEL at line 1"),
        ("status.phase == 'Ready'", "there is no variable status"),
    ],
)
def test_expression_is_compiled(expression, problem):
    spec = NodeUpgradeJobSpec(version="v1.0.0", wait_for=(WaitCondition(name="a", expr=expression),))
    problems = list(expression_problems(spec))
    assert problems == [] if problem is None else problems[0].startswith(f"spec.waitFor[0].expr: {problem}")


def test_field_named_node_is_not_the_variable():
    assert (uses_node("object.node == 'a'"), uses_node("object.a == node['name']")) == (False, True)


async def test_expression_can_ask_for_the_age_of_an_answer():
    checks = objects(*({"at": (datetime.now(UTC) - timedelta(days=days)).isoformat()} for days in (0, 30)))
    assert await evaluate('now - timestamp(object.at) < duration("1h")', checks, [None]) == [Objection(1)]


def test_slow_expression_still_answers_for_the_next_node(monkeypatch):
    monkeypatch.setattr(evaluation, "_CPU_SECONDS", -1)
    pods, nodes = objects({"on": "b"}, {"on": "b"}, {"on": "a"}), [NodeVariable(name, {}) for name in "ab"]
    assert evaluation.find_objections("object.on != node.name", pods, nodes, datetime.now(UTC)) == [Objection(2)]
