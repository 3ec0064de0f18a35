"""A renamed setting still works under its released name."""

import json
from functools import reduce

import pytest
from click.testing import CliRunner

from beehive.config import Source, former_paths, load, where
from beehive.errors import ConfigError
from beehive.runtime.process import sections
from beehive_cli.root import beehive
from modules.registry import MODULES

SECTIONS = sections(MODULES)
RENAMED = {old: new for name, kind in SECTIONS.items() for old, new in former_paths(kind, name).items()}


def source(kind, values):
    """Return a source of the given kind that sets each dotted path to its value."""
    if kind == "flags":
        return Source(flags={path: str(value) for path, value in values.items()})
    if kind == "environment":
        return Source(environment={f"BEEHIVE_{path.replace('.', '_').upper()}": str(v) for path, v in values.items()})
    tree = {}
    for path, value in values.items():
        *groups, key = path.split(".")
        reduce(lambda group, name: group.setdefault(name, {}), groups, tree)[key] = value
    return Source(text=json.dumps(tree, indent=1))


@pytest.mark.parametrize("kind", ["file", "environment", "flags"])
def test_former_name_sets_the_same_value(kind):
    assert len(RENAMED) >= 21
    defaults = load(SECTIONS, Source())
    for former, current in RENAMED.items():
        value = 77 if "Concurrent" in current or "Handshakes" in current else "77s"
        given = source(kind, {former: value})
        assert load(SECTIONS, given) == load(SECTIONS, source(kind, {current: value})) != defaults
        assert where(SECTIONS, given, former) == where(SECTIONS, given, current) != "default"


@pytest.mark.parametrize("kind", ["file", "environment", "flags"])
def test_both_names_in_one_source_are_rejected(kind):
    with pytest.raises(
        ConfigError, match=r"edgehub\.repeat: is the former name of edgehub\.resendInterval.*remove one"
    ):
        load(SECTIONS, source(kind, {"edgehub.repeat": "1s", "edgehub.resendInterval": "2s"}))


def test_later_source_overrides_either_name():
    given = Source(text="edgehub: {resendInterval: 1s}", environment={"BEEHIVE_EDGEHUB_REPEAT": "2s"})
    assert load(SECTIONS, given)["edgehub"].resend_interval == 2


def test_invalid_value_is_reported_under_the_name_that_was_written():
    with pytest.raises(ConfigError, match=r"edgehub\.repeat: .*has no unit"):
        load(SECTIONS, Source(text="edgehub: {repeat: 1}"))


def test_json_output_has_the_current_keys_and_can_be_loaded():
    text = CliRunner().invoke(beehive, ["config", "show", "-o", "json"]).stdout
    assert json.loads(text)["edgehub"].keys() & {"repeat", "resendInterval"} == {"resendInterval"}
    assert load(SECTIONS, Source(text=text)) == load(SECTIONS, Source())
