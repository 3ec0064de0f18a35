"""Editing a configuration file: the forms of paths and values, what survives, and taking a change back."""

import json
import re

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.upgrader.kinds.configuration import tree
from modules.upgrader.kinds.configuration.comparison import Comparison
from modules.upgrader.kinds.configuration.edgecore import EdgeCore
from modules.upgrader.kinds.configuration.editing import Rules, take_back, undo, update
from modules.upgrader.kinds.configuration.effective import Program, Sources
from modules.upgrader.kinds.configuration.running import Running

SOURCES = Sources(own="/file", main="/file", files={"/file": {}}, version="v1.23.1")
EDGECORE = Rules(program=EdgeCore(SOURCES), allowed=("*",))
OTHER = Rules(program=Program(SOURCES), allowed=("*",))
K = "modules.edged.tailoredKubeletConfig"
GO = "Modules.Edged.TailoredKubeletConfig"
FILE = b"""# Written for site 7.
---
apiVersion: edgecore.config.kubeedge.io/v1alpha2
kind: EdgeCore
ours: {keep: 'this', mode: 0644, answer: yes}   # unknown to EdgeCore
modules:
  edgeHub:
    heartbeat: 15  # seconds
    token: ""

    # The hub.
    websocket:
      server: 192.0.2.1:10000
  edged:
    nodeLabels:
      site: north
    # The kubelet.
    tailoredKubeletConfig:
      clusterDNS:
      - 10.0.0.10
      - 10.0.0.11  # second
      # Limits.
      imageMinimumGCAge: 2m0s
      podCIDR: null
# The end.
"""


def value_after(path: str, text: str, at: str = "") -> object:
    after = yaml.safe_load(update(FILE, {path: text}, EDGECORE).after)
    return tree.get(after, tuple((at or path).split(".")))


def changes(edit, program=EDGECORE.program):
    sides = (Running(program, program.effective(tree.load(content))) for content in (edit.before, edit.after))
    return tuple(line for line in Comparison(*sides, edit.requested).lines() if " -> " in line)


def comments(content: bytes) -> list[bytes]:
    return re.findall(rb"(?m)^ *(#.*)", content)


@pytest.mark.parametrize(
    ("path", "text", "at", "expected"),
    [
        ("modules.edgeStream.enable", "true", "", True),
        ("modules.EdgeStream.enable", "t", "modules.edgeStream.enable", True),
        ("Modules.EdgeStream.TunnelServer", "hub:10004", "modules.edgeStream.server", "hub:10004"),
        ("Modules.Edged.HostnameOverride", "123", "modules.edged.hostnameOverride", "123"),
        ("modules.edged.TailoredKubeletFlag.hostnameOverride", '"a b"', "modules.edged.hostnameOverride", "a b"),
        ("modules.edged.hostnameOverride", "no", "", "no"),
        ("modules.edged.hostnameOverride", "12:30", "", "12:30"),
        ("modules.edged.hostnameOverride", "a: b # c\nd", "", "a: b # c\nd"),
        ("modules.edgeHub.token", "YWJj==", "", "YWJj=="),
        ("modules.edgeHub.rotateCertificates", "false", "", False),
        ("modules.edgeHub.heartbeat", "null", "", None),
        (f"{K}.readOnlyPort", "0", "", 0),
        (f"{K}.memoryThrottlingFactor", "0.8", "", 0.8),
        (f"{K}.containerLogMonitorInterval", "5m", "", "5m"),
        (f"{K}.clusterDNS", "{fd00::a, fd00::b}", "", ["fd00::a", "fd00::b"]),
        (f"{K}.clusterDNS", '["a,b"]', "", ["a,b"]),
        (f"{K}.clusterDNS", "{}", "", []),
        (f"{GO}.ClusterDNS[1]", "b", f"{K}.clusterDNS", ["10.0.0.10", "b"]),
        (f"{K}.clusterDNS[3]", "d", f"{K}.clusterDNS", ["10.0.0.10", "10.0.0.11", "", "d"]),
        (f"{GO}.RegisterWithTaints[0].Key", "edge", f"{K}.registerWithTaints", [{"key": "edge"}]),
        (f"{K}.registerWithTaints", "{{key:a,value:1}}", "", [{"key": "a", "value": "1"}]),
        ("modules.edged.nodeLabels", "{a:1,on:x:y}", "", {"a": "1", "on": "x:y"}),
        ("modules.edged.nodeLabels.a.io/b", "c", "modules.edged.nodeLabels", {"site": "north", "a.io/b": "c"}),
        ('modules.edged.nodeLabels["a.io/b"]', "c", "modules.edged.nodeLabels", {"site": "north", "a.io/b": "c"}),
        ("featureGates.requireAuthorization", "true", "", True),
    ],
)
def test_forms_of_paths_and_values(path, text, at, expected):
    found = value_after(path, text, at)
    assert (found, type(found)) == (expected, type(expected))
    assert comments(update(FILE, {path: text}, EDGECORE).after) == comments(FILE)


@pytest.mark.parametrize(
    ("path", "text", "message"),
    [
        ("modules.edgeHub.hartbeat", "1", "the nearest is modules.edgeHub.heartbeat"),
        ("modules.edgehub.heartbeat", "1", "the nearest is modules.edgeHub"),
        ("modules.edged.maxPods", "1", f"the nearest is {K}.maxPods"),
        (f"{K}.registerWithTaints", "{{kye:a}}", "the nearest is .*registerWithTaints.0..key"),
        ("modules.edgeHub.heartbeat", "20.9", "whole number"),
        ("modules.eventBus.mqttQOS", "257", "from 0 to 255"),
        ("modules.edgeHub.enable", "maybe", "true or false"),
        (f"{K}.syncFrequency", "5", "duration"),
        (f"{K}.clusterDNS", "a", "is a list"),
        (f"{K}.clusterDNS[100]", "a", "at most 99"),
        ("modules.edgeHub", "a", "is a map"),
        ("modules.edgeHub.heartbeat.x", "1", "has no fields"),
        ("modules.edgeHub[0]", "1", "is not a list"),
        ("modules..edgeHub", "1", "not a path"),
        ("", "1", "not a path"),
        (f"{K}.logging.flushFrequency", "{" * 99 + "}" * 99, "nested too deeply"),
    ],
)
def test_bad_field_is_refused_with_its_cause(path, text, message):
    with pytest.raises(RejectedError, match=f"cannot be set: .*{message}"):
        update(FILE, {path: text}, EDGECORE)


def test_two_spellings_of_one_field_are_refused():
    with pytest.raises(RejectedError, match="the same field"):
        update(FILE, {"modules.edgeHub.heartbeat": "1", "Modules.EdgeHub.Heartbeat": "2"}, EDGECORE)


def test_newer_edgecore_has_the_fields_of_its_file():
    content, fields = b"modules:\n  later:\n    port: 1\n", {"modules.later.port": "2"}
    newer = replace(EDGECORE, program=EdgeCore(replace(SOURCES, version="v1.24.0")))
    assert changes(update(content, fields, newer)) == ("modules.later.port: 1 -> 2 [file]",)
    with pytest.raises(RejectedError, match="no such field"):
        update(content, fields, EDGECORE)


def test_null_in_the_file_clears_only_some_of_edgecores_defaults():
    content = b"modules: {edged: {tailoredKubeletConfig: {cpuCFSQuota: null, maxPods: null}}}"
    assert changes(update(content, {f"{K}.cpuCFSQuota": "true", f"{K}.maxPods": "9"}, EDGECORE)) == (
        f"{K}.cpuCFSQuota: (not set) -> true [file]",
        f"{K}.maxPods: 110 -> 9 [default -> file]",
    )


STYLES = {
    "plain": lambda text: text,
    "Windows": lambda text: b"\xef\xbb\xbf" + text.replace(b"\n", b"\r\n"),
    "carriage returns": lambda text: text.replace(b"\n", b"\r"),
    "indented lists": lambda text: text.replace(b"      - ", b"        - "),
    "four spaces": lambda text: re.sub(rb"(?m)^ +", lambda found: found[0] * 2, text),
    "closed": lambda text: text + b"...\n",
}


@pytest.mark.parametrize("style", STYLES)
def test_only_the_value_changes(style):
    content = STYLES[style](FILE)
    edit = update(content, {"modules.edgeHub.heartbeat": "30"}, EDGECORE)
    assert edit.after == content.replace(b"heartbeat: 15", b"heartbeat: 30")
    assert changes(edit) == ("modules.edgeHub.heartbeat: 15 -> 30 [file]",)


def test_json_stays_json():
    content = json.dumps({"modules": {"edgeHub": {"heartbeat": 15}}}, indent="\t").encode()
    after = update(content, {"modules.edgeHub.projectID": "x"}, EDGECORE).after
    assert json.loads(after) == {"modules": {"edgeHub": {"heartbeat": 15, "projectID": "x"}}}


def test_values_that_are_set_already_change_nothing():
    edit = update(FILE, {"modules.edgeHub.heartbeat": "15", f"{K}.imageMinimumGCAge": "120s"}, EDGECORE)
    assert (edit.after, changes(edit)) == (FILE, ())


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"modules:\n  token: hunter2: [\n", r"^it is not valid YAML \(line 2\)$"),
        (b"a: hunter2\na: 2\n", "^it has a repeated key or unsupported YAML in line 2$"),
        (b"- a\n", "one YAML map"),
        (b"a: 1\n---\nb: 1\n", "one YAML map"),
        (b"a: \xff\n", "not UTF-8"),
        (b"modules: 3\n", "modules is not a map in the file"),
        (b"modules:\n  edgeHub: &a {heartbeat: 1}\n  edgeStream: *a\n", "anchors"),
    ],
)
def test_file_that_cannot_be_edited_safely_is_refused(content, message):
    with pytest.raises(RejectedError, match=message):
        update(content, {"modules.edgeHub.heartbeat": "30"}, EDGECORE)


def test_secrets_are_masked():
    fields = {
        "modules.edgeHub.token": "hunter2",
        "modules.eventBus": "{mqttPassword:hunter2,mqttServerExternal:tcp://me:hunter2@broker}",
        "modules.edgeHub.tlsPrivateKeyFile": "/etc/key",
    }
    assert changes(update(FILE, fields, EDGECORE)) == (
        "modules.edgeHub.tlsPrivateKeyFile: /etc/kubeedge/certs/server.key -> /etc/key [default -> file]",
        'modules.edgeHub.token: "" -> [hidden] [file]',
        "modules.eventBus.mqttServerExternal: tcp://127.0.0.1:1883 -> tcp://me:[removed]@broker [default -> file]",
        "modules.eventBus.mqttPassword: (not set) -> [hidden] [default -> file]",
    )


@pytest.mark.parametrize(
    ("path", "text", "is_allowed"),
    [
        ("Modules.EdgeHub.Heartbeat", "1", True),
        ("modules.edgeHub.websocket.server", "x", True),
        (f"{K}.imageGCLowThresholdPercent", "1", True),
        ("modules", "{edgeHub:{heartbeat:1}}", False),
        (f"{K}.staticPodPath", "/tmp", False),
    ],
)
def test_host_decides_which_fields_may_be_set(path, text, is_allowed):
    rules = replace(EDGECORE, allowed=("modules.edgeHub", f"{K}.imageGC*"))
    if is_allowed:
        assert changes(update(FILE, {path: text}, rules))
    else:
        with pytest.raises(RejectedError, match=r"add it to upgrader\.target\.configFields"):
            update(FILE, {path: text}, rules)


# ---- Taking a change back -------------------------------------------------------------------------------------------

JOB = {
    "modules.edgeHub.heartbeat": "30",
    "modules.edgeStream.enable": "false",
    f"{K}.imageMinimumGCAge": "5m",
    f"{K}.clusterDNS": "{10.0.0.12}",
}


def test_undo_gives_the_same_bytes_and_then_changes_nothing():
    edit = update(FILE, JOB, EDGECORE)
    assert undo(edit.after, edit, EDGECORE).after == FILE
    assert changes(undo(FILE, edit, EDGECORE)) == ()


def test_undo_keeps_a_later_edit():
    edit = update(FILE, JOB, EDGECORE)
    after = undo(edit.after.replace(b"north", b"south"), edit, EDGECORE).after
    assert yaml.safe_load(after) == yaml.safe_load(FILE.replace(b"north", b"south"))
    assert comments(after) == comments(FILE)


def test_undo_works_on_a_file_that_edgecore_has_rewritten():
    edit = update(FILE, JOB, EDGECORE)
    settings = tree.put(yaml.safe_load(edit.after), ("modules", "edgeStream"), {"readDeadline": 15})
    rewritten = yaml.safe_dump(settings | {"edgecoreVersion": "v1.23.1"}).replace(": 5m", ": 5m0s").encode()
    after = yaml.safe_load(undo(rewritten, edit, EDGECORE).after)
    assert (after["edgecoreVersion"], after["modules"]["edgeHub"]["heartbeat"]) == ("v1.23.1", 15)
    assert tree.get(after, (*K.split("."), "imageMinimumGCAge")) == "2m0s"


@pytest.mark.parametrize("text", ["0.5", "1e-05", "[0.5]"])
def test_undo_gives_a_fraction_back_to_a_file_that_has_become_yaml(text):
    edit = update(f'{{"ours": {text}, "other": 1}}'.encode(), {"ours": "null"}, OTHER)
    assert tree.load(undo(b"other: 2\n", edit, OTHER).after) == {"other": 2, "ours": json.loads(text)}


def test_undo_refuses_a_date_for_a_file_that_has_become_json():
    edit = update(b"ours: 2026-01-01\nother: 1\n", {"ours": "null"}, OTHER)
    with pytest.raises(RejectedError, match="set that value with a new job"):
        undo(b'{"other": 2}', edit, OTHER)


def test_undo_refuses_a_field_that_was_set_again():
    edit = update(FILE, JOB, EDGECORE)
    with pytest.raises(RejectedError, match="heartbeat cannot be set: it was changed to 45 after that job"):
        undo(edit.after.replace(b": 30", b": 45"), edit, EDGECORE)


@given(
    st.dictionaries(st.from_regex(r"[\w./ :#'-]{1,8}", fullmatch=True), st.text(max_size=12), min_size=1, max_size=3)
)
def test_any_text_arrives_as_text_and_can_be_taken_back(labels):
    edit = update(FILE, {"modules.edged.nodeLabels": json.dumps(labels)}, EDGECORE)
    assert yaml.safe_load(edit.after)["modules"]["edged"]["nodeLabels"] == labels
    back = take_back(edit.after + b"added: 1\n", edit)
    assert yaml.safe_load(back) == yaml.safe_load(FILE) | {"added": 1}
    assert comments(back) == comments(FILE)


ZONE = 'modules.edged.nodeLabels["example.com/zone"]'


@pytest.mark.parametrize(
    ("entry", "path", "other"),
    [
        (ZONE, ZONE, ZONE.replace("zone", "rack")),
        ("modules.edged.nodeLabels.example.com/zone", ZONE, ZONE.replace("zone", "rack")),
        ('modules.edged.nodeLabels."example.com/zone"', ZONE, ZONE.replace("zone", "zone.b")),
        ('*.nodeLabels["example.com/*"]', ZONE, ZONE.replace("com", "org")),
        ("Modules.EdgeHub.Heartbeat", "modules.edgeHub.heartbeat", "modules.edgeHub.messageQPS"),
        (f"{K}.clusterDNS[1]", f"{K}.clusterDNS[1]", f"{K}.clusterDNS[0]"),
    ],
)
def test_allowed_field_is_written_like_a_path_in_a_job(entry, path, other):
    rules = replace(EDGECORE, allowed=(entry,))
    edit = update(FILE, {path: "7"}, rules)
    assert changes(edit)
    assert undo(edit.after, edit, rules).after == FILE
    with pytest.raises(RejectedError, match="does not allow"):
        update(FILE, {other: "7"}, rules)
