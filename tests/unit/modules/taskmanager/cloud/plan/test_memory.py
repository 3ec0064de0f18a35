"""The planner's caches must not let one node fill the controller's memory."""

import sys
from collections.abc import Callable

import pytest

from beehive.api.nodes.node import CORDON
from beehive.api.objects.nodeupgradejob import ActionResult
from modules.taskmanager.cloud.plan.reports import flow_of
from modules.taskmanager.cloud.rules.ownership import cordon_of
from tests.support.fakes.jobs import a_job, a_node
from tests.support.taskmanager.planning import planned

READERS: dict[str, Callable[[str], object]] = {
    "the time in its report": lambda text: flow_of((ActionResult(action="Check", status="True", time=text),)),
    "the annotation of its Node": lambda text: cordon_of(a_node("a", annotations={CORDON: text})),
    "the version of its Node": lambda text: planned(a_job("a"), nodes={"a": a_node("a", text)}),
}


@pytest.mark.parametrize("where", READERS)
def test_long_text_from_a_node_is_not_cached(where: str) -> None:
    text = where * 10_000
    holders = sys.getrefcount(text)
    READERS[where](text)
    assert sys.getrefcount(text) == holders
