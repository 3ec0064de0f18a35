"""Everything public in the released commit still works. Additions pass; removals fail."""

import json
import re

import pytest
import yaml

from beehive.config import Source, load
from beehive.runtime import sections
from modules.registry import MODULES
from tests.compat import python_api, surface
from tests.compat.released import GOLDEN, TOP

API = json.loads((GOLDEN / "python-api.json").read_bytes())


@pytest.fixture(scope="module")
def facts():
    return surface.facts(TOP)


@pytest.mark.parametrize("topic", sorted(path.stem for path in GOLDEN.glob("surface/*.txt")))
def test_nothing_that_operators_use_was_removed(topic, facts):
    recorded = (GOLDEN / "surface" / f"{topic}.txt").read_text().splitlines()
    assert recorded
    assert sorted(set(recorded) - set(facts[topic])) == []


@pytest.mark.long
def test_every_public_python_name_can_be_used_as_before():
    assert {"modules.registry:MODULES", "beehive.endpoint:Endpoint.ask", "modules.edgehub.config:Config"} <= set(API)
    assert [problem for name, recorded in API.items() for problem in python_api.broken(name, recorded)] == []


@pytest.mark.parametrize("name", ["defaults.yaml", "cloud.yaml", "edge.yaml"])
def test_released_settings_files_load(name):
    text = (GOLDEN / "settings" / name).read_text()
    assert set(yaml.safe_load(text)) <= set(load(sections(MODULES), Source(name, text)))


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    ("name", "recorded", "problem"),
    [
        ("beehive.no_such_module", {}, "is gone"),
        ("beehive.journal:NoSuchClass", {}, "is gone"),
        ("beehive.journal:Journal.no_such_member", {}, "is gone"),
        ("beehive.journal:Journal.save", {"parameters": "self name record"}, "fails"),
        ("beehive.journal:Journal.save", {"parameters": "self key record?"}, "fails"),
        ("beehive.journal:Journal.save", {"parameters": "self key"}, "fails"),
        ("beehive.journal:Journal.save", {"parameters": "self record key"}, "order"),
        ("beehive.api.nodeupgradejob:KIND", {"value": "Other"}, "had the value"),
        ("beehive.messages.tasks:Hello", {"tag": "tasks.other"}, "had the tag"),
        ("beehive.journal:Journal", {"parameters": "directory"}, "^$"),
    ],
)
def test_the_check_finds_removals_and_accepts_additions(name, recorded, problem):
    assert re.search(problem, "".join(python_api.broken(name, recorded)))
