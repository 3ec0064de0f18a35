"""The options that describe a new job, seen through `job create --dry-run=client`, which needs no cluster."""

import json

import pytest
from click.testing import CliRunner

from beehive.errors import RejectedError
from beehive_cli.job import job
from modules.console.output import table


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
