"""Everything public in each release still works. Additions pass; removals fail."""

import re

import pytest
import yaml

from beehive.api.values import limits
from beehive.api.values.version import is_newer
from beehive.config import Source, load
from beehive.runtime.process import sections
from modules.registry import MODULES
from tests import VERSION
from tests.compat import python_api, surface
from tests.compat.released import RELEASES, TOP

TOPICS = [(release, path.stem) for release in RELEASES for path in sorted(release.golden.glob("surface/*.txt"))]


CORRECTED = {"NotAnEdgeNode Failure": "NotAnEdgeNode Skipped"}
"""Wrong results of earlier releases, with what has replaced them. KubeEdge's design filters such a Node out."""


def is_allowed_by_a_pattern(fact):
    """Return whether the fact is about an enum whose values a pattern has replaced, and the pattern matches."""
    found = re.search(r"\.windows\[\]\.days\[\] allows='(\w+)'$", fact)
    return bool(found and re.fullmatch(limits.DAY_RANGE, found[1]))


def test_the_version_is_newer_than_every_release():
    assert [one.version for one in RELEASES if not is_newer(VERSION, one.version)] == [], "raise it in pyproject.toml"


def test_the_changelog_has_a_section_for_this_version_and_each_release():
    headings = re.findall(r"^## (\S+)", (TOP / "CHANGELOG.md").read_text(), re.MULTILINE)
    assert headings == [VERSION, *(one.version for one in reversed(RELEASES))]


@pytest.fixture(scope="module")
def facts():
    return surface.facts(TOP)


@pytest.mark.parametrize(("old", "topic"), TOPICS, ids=str)
def test_nothing_that_operators_use_was_removed(old, topic, facts):
    recorded = (old.golden / "surface" / f"{topic}.txt").read_text().splitlines()
    assert recorded
    recorded = [CORRECTED.get(fact, fact) for fact in recorded]
    assert sorted(fact for fact in set(recorded) - set(facts[topic]) if not is_allowed_by_a_pattern(fact)) == []


def test_every_public_python_name_can_be_used_as_before(release):
    api = release.recorded("python-api.json")
    assert {"modules.registry:MODULES", "modules.edgehub:Config"} <= set(api)
    assert any(name.endswith(":Endpoint.ask") for name in api)
    assert [problem for name, recorded in api.items() for problem in python_api.broken(name, recorded)] == []


def test_the_next_release_promises_only_exported_and_documented_names():
    names = set(python_api.record(TOP))
    assert {"beehive:Endpoint.ask", "beehive_cli:run_with_modules", "modules.registry:MODULES"} <= names
    assert {"beehive.messages.etcd:QuorumEvaluated.lacks_spare", "beehive.messages.leadership:Leadership"} <= names
    assert not {"beehive.documents", "beehive.documents:parse", "beehive.config:text_of"} & names


@pytest.mark.parametrize("name", ["defaults.yaml", "cloud.yaml", "edge.yaml"])
def test_released_settings_files_load(release, name):
    text = (release.golden / "settings" / name).read_text()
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
        ("beehive.api.objects.nodeupgradejob:KIND", {"value": "Other"}, "had the value"),
        ("beehive.messages.tasks:Hello", {"tag": "tasks.other"}, "had the tag"),
        ("beehive.journal:Journal", {"parameters": "directory"}, "^$"),
    ],
)
def test_the_check_finds_removals_and_accepts_additions(name, recorded, problem):
    assert re.search(problem, "".join(python_api.broken(name, recorded)))
