"""The options that describe a new job, seen through `job create --dry-run=client`, which needs no cluster."""

import json

import pytest
from click.testing import CliRunner

from beehive.errors import RejectedError
from beehive_cli.display.formatting import table
from beehive_cli.job.command import job
from beehive_cli.rollout.command import rollout


def create(*words, stdin=None):
    arguments = ["create", "north", "--version", "v1.23.0", "--dry-run=client", "-o", "json", *words]
    return CliRunner().invoke(job, arguments, input=stdin, catch_exceptions=False)


def spec(*words, stdin=None):
    return json.loads(create(*words, stdin=stdin).stdout)["spec"]


def test_repeated_options_are_combined():
    assert spec("-l", "tier=critical", "-l", "region=north")["labelSelector"] == {
        "matchLabels": {"tier": "critical", "region": "north"}
    }
    found = spec("--nodes", "a,b", "--nodes", "c", "--check", "cpu", "--check", "disk")
    assert (found["nodeNames"], found["checkItems"]) == (["a", "b", "c"], ["cpu", "disk"])


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_nodes_file_as_people_save_it(encoding):
    text = "# canaries\r\nnode/edge-1\r\n\r\n edge-2 , edge-3 # the shop\r\n".encode(encoding)
    assert spec("--nodes-file", "-", stdin=text)["nodeNames"] == ["edge-1", "edge-2", "edge-3"]


def test_empty_nodes_file_is_rejected():
    with pytest.raises(RejectedError, match="stdin names no node"):
        create("--nodes-file", "-", stdin="# nothing\n")


def test_ambiguous_nodes_file_is_rejected_without_a_cluster():
    with pytest.raises(RejectedError, match='stdin, line 1: "lab" may be a node or a value of another column'):
        create("--nodes-file", "-", stdin="edge-1,lab\nedge-2,berlin\n")


def test_incomplete_version_gets_an_example():
    with pytest.raises(RejectedError, match=r"invalid version 1\.24; write one like v1\.24\.0"):
        create("--nodes", "a", "--version", "1.24")


@pytest.mark.parametrize(
    ("text", "days"),
    [
        ("saturday 9:00-17:30 europe/berlin", ["Sat"]),
        ("sat, SUN 9:00 - 17:30 EUROPE/BERLIN", ["Sat", "Sun"]),
        ("Mon-Fri 09:00–17:30 Europe/Berlin", ["Mon", "Tue", "Wed", "Thu", "Fri"]),
        ("friday - mon sat 9:00-17:30 Europe/Berlin", ["Fri", "Sat", "Sun", "Mon"]),
    ],
)
def test_window_is_written_in_canonical_form(text, days):
    window = {"days": days, "start": "09:00", "end": "17:30", "timeZone": "Europe/Berlin"}
    assert spec("--nodes", "a", "--window", text)["windows"] == [window]


def test_window_in_a_file_is_written_in_canonical_form():
    text = """{apiVersion: operations.kubeedge.io/v1alpha2, kind: NodeUpgradeJob, metadata: {name: a}, spec: {
        version: v1.23.0, nodeNames: [a], windows: [{days: [sat-sunday], start: 9:00, end: 4:00, timeZone: utc}]}}"""
    done = CliRunner().invoke(job, ["create", "-f", "-", "--dry-run=client", "-o", "json"], input=text)
    window = {"days": ["Sat", "Sun"], "start": "09:00", "end": "04:00", "timeZone": "UTC"}
    assert json.loads(done.stdout)["spec"]["windows"] == [window]


def test_window_of_a_rollout_is_written_in_canonical_form():
    text = """{apiVersion: beehive.kubeedge.io/v1alpha1, kind: NodeRollout, metadata: {name: a}, spec: {selector: {},
        template: {version: v1.23.0, windows: [{days: [saturday], start: 9:00, end: 17:00}]}}}"""
    create = ["create", "-f", "-", "--dry-run=client", "-o", "json"]
    (window,) = json.loads(CliRunner().invoke(rollout, create, input=text).stdout)["spec"]["template"]["windows"]
    assert window == {"days": ["Sat"], "start": "09:00", "end": "17:00"}
    with pytest.raises(RejectedError, match=r"windows\[0\]\.start: Expected `str`"):
        CliRunner().invoke(rollout, create, input=text.replace("9:00", "9"), catch_exceptions=False)


@pytest.mark.parametrize(
    ("text", "part"),
    [
        ("Mon-Fry 9:00-17:00", 'days: "Mon-Fry" is not a day'),
        ("Samstag 9:00-17:00", 'days: "Samstag" is not a day'),
        ("Sat 9am-17:00", 'start: "9am" is not a time'),
        ("Sat 9:00-25:00", 'end: "25:00" is not a time'),
        ("9:00-09:00", "end: it must differ from start"),
        ("Sat 9:00-17:00 America/New York", 'timeZone: "America/New York" is not'),
    ],
)
def test_window_error_names_the_wrong_part(text, part):
    with pytest.raises(RejectedError, match=part):
        create("--nodes", "a", "--window", text)


def test_tolerance_of_one_gets_a_warning():
    assert '"1" is a ratio' in create("--nodes", "a", "--tolerate", "1").stderr
    assert not create("--nodes", "a", "--tolerate", "100%").stderr


def test_unsupported_dry_run_mode_changes_nothing():
    result = CliRunner().invoke(job, ["abort", "north", "--yes", "--dry-run=client"])
    assert (result.exit_code, "--dry-run takes server or none here" in result.stderr) == (2, True)


def test_long_name_gets_its_own_line_on_a_terminal_and_nothing_is_cut_in_a_pipe():
    name, why = "edge-" + "x" * 58, "the image has another digest " * 6
    rows = [("NODE", "PHASE", "WHY"), ("edge-1", "Successful", "upgraded"), (name, "Failure", why)]
    narrow = table(rows, screen=80)
    assert max(map(len, narrow)) <= 80
    assert narrow[1:3] == ["edge-1   Successful   upgraded", name]
    assert narrow[3].index("Failure") == narrow[0].index("PHASE")
    assert table(rows)[2].endswith(why.rstrip())
