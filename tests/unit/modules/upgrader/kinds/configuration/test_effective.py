"""A job succeeds only if the program would use its values. `tests/e2e` compares these rules with the real programs."""

import pytest
from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.upgrader.host.services.service import Status
from modules.upgrader.kinds.configuration import kubelet_fields
from tests.support.upgrader import kubelet_table
from tests.support.upgrader.updates import StoppedHost, preview_of

K3S = "/etc/rancher/k3s/config.yaml"
MEMORY = "evictionHard.memory.available"


def kubelet(root, main="", *arguments, files=None, **entry):
    return StoppedHost(root, "kubelet", {"/main": main, **(files or {})}, "--config=/main", *arguments, **entry)


def k3s(root, main="", *arguments, files=None):
    return StoppedHost(root, "k3s", {K3S: main, **(files or {})}, "server", *arguments)


@pytest.mark.parametrize(
    ("flags", "field", "message"),
    [
        ("--anonymous-auth=true", "authentication.anonymous.enabled=false", "flag --anonymous-auth outranks"),
        ("--anonymous_auth", "authentication={anonymous:{enabled:false}}", "flag --anonymous-auth outranks"),
        ("--image-gc-high-threshold 95", "imageGCHighThresholdPercent=90", "flag --image-gc-high-threshold"),
        ("--pod-max-pids -1", "podPidsLimit=9", "flag --pod-max-pids"),
        ("--kube-api-qps=5", "kubeAPIQPS=null", "flag --kube-api-qps"),
        ("--authorization-mode=AlwaysAllow", "authorization.mode=Webhook", "flag --authorization-mode"),
        ("-v2", "logging.verbosity=4", "flag --v "),
        ("--seccomp-default", "seccompDefault=false", "flag --seccomp-default"),
        ("--feature-gates=A=true", "featureGates.A=false", "flag --feature-gates"),
        ("--eviction-hard=pid.available<1%", f"{MEMORY}=1Gi", "flag --eviction-hard"),
        ("", "imageGCHighThreshold=90", "kubelet 1.34 has no such field; the nearest is imageGCHighThresholdPercent"),
        ("", "clientCAFile=/a", "the nearest is authentication.x509.clientCAFile"),
        ("", "tlsCurvePreferences={23}", "no such field"),
        ("", "maxPods=0", "would use 110 instead"),
        ("--config-dir=/d", "maxPods=null", "/main sets maxPods; remove it there"),
        ("--config-dir=/d", "clusterDomain=a", "z.conf sets it too"),
    ],
)
def test_value_that_a_kubelet_would_not_use_is_refused(tmp_path, flags, field, message):
    host = kubelet(tmp_path, "maxPods: 9", "$A", files={"/env": f'A="{flags}"', "/d/z.conf": "clusterDomain: null"})
    with pytest.raises(RejectedError, match=message):
        host.update(dict([field.split("=")]))


def test_kubelet_without_config_flag_reads_no_file(tmp_path):
    with pytest.raises(RejectedError, match="start it with --config"):
        StoppedHost(tmp_path, "kubelet", {"/var/lib/kubelet/config.yaml": ""}).update({"maxPods": "9"})


def test_value_of_a_flag_is_unchanged_but_a_default_is_written(tmp_path):
    host = kubelet(tmp_path, "", "--max-pods=9", "--config-dir=/d")
    found = preview_of(host, {"maxPods": "9"})
    assert not found.restarts
    assert found.lines == ("maxPods: stays 9 [--max-pods]", "not verified: kubelet is not running")
    assert host.update({"failCgroupV1": "false"}) == ("failCgroupV1: stays false [default -> 99-beehive.conf]",)


def test_unknown_field_of_a_newer_kubelet_is_written_but_not_verified(tmp_path):
    host = kubelet(tmp_path)
    host.version = "v1.99.0"
    assert host.update({"later": "1"})[1].startswith("not verified: Beehive lacks the fields of kubelet v1.99.0")
    assert host.edited.read_text() == "later: 1\n"


@pytest.mark.parametrize(
    ("unit", "message"),
    [({"starts": "/wrap.sh"}, "wrap.sh starts the program"), ({"needs_reload": True}, "the unit has")],
)
def test_flags_that_cannot_be_known_are_reported(tmp_path, unit, message):
    host = kubelet(tmp_path)
    host.unit = replace(host.unit, **unit)
    assert host.update({"maxPods": "9"})[1].startswith(f"not verified: {message}")


@pytest.mark.parametrize(("age", "is_reported"), [(0, False), (3600, True)])
def test_flags_that_a_wrapper_has_not_read_yet_are_reported(tmp_path, age, is_reported):
    host = StoppedHost(tmp_path, "kubelet", {"/env": "A=--kube-api-qps=5"}, "--config-dir=/d")
    host.unit = replace(host.unit, starts="/wrap.sh")
    host.services.status = lambda _: Status(active=True, pid=1)
    host.command_line = lambda _: [*host.unit.argv, ""]
    host.age = lambda _: age
    caveats = "".join(preview_of(host, {"maxPods": "9"}).caveats)
    assert ("env changed after kubelet had started" in caveats) == is_reported


@pytest.mark.parametrize("later", ["pid.available", "nodefs.available"])
def test_other_eviction_thresholds_survive_a_job_and_its_rollback(tmp_path, later):
    host = kubelet(tmp_path, config_fields=(MEMORY, f"evictionHard.{later}"))
    defaults = host.uses("evictionHard")
    host.update({MEMORY: "1Gi"})
    assert (len(defaults), host.uses("evictionHard")) == (5, defaults | {"memory.available": "1Gi"})
    host.update({f"evictionHard.{later}": "1%"})
    host.undo(0)
    assert host.uses("evictionHard") == defaults | {later: "1%"}


def test_map_in_a_drop_in_replaces_the_earlier_one(tmp_path):
    host = kubelet(tmp_path, "systemReserved: {cpu: 1m}", "--config-dir=/d")
    assert host.update({"systemReserved": "{memory:1Gi}"})[0].startswith("systemReserved.cpu: 1m -> (not set)")
    host.update({"maxPods": "9"})
    host.undo(0)
    assert (host.uses("systemReserved"), host.uses("maxPods")) == ({"cpu": "1m"}, 9)


@pytest.mark.parametrize(
    ("main", "drop_in", "field", "used"),
    [
        ("readOnlyPort: 0", "ReadOnlyPort: 10255", "readOnlyPort", 10255),
        ("readOnlyPort: 1", "ReadOnlyPort: 10255", "readOnlyPort", 1),
        ("eventRecordQPS: 0", "EventRecordQPS: 7", "eventRecordQPS", 0),
        ("", "ShutdownGracePeriod: 9s", "shutdownGracePeriod", None),
        ("", "Logging: {verbosity: 1}", "logging.verbosity", None),
    ],
)
def test_drop_in_key_in_capitals_counts_only_if_the_proper_key_is_omitted(tmp_path, main, drop_in, field, used):
    host = kubelet(tmp_path, main, "--config-dir=/d", files={"/d/z.conf": drop_in})
    assert host.uses(*field.split(".")) == used


def test_later_key_in_capitals_that_a_job_has_overruled_does_not_prevent_the_rollback(tmp_path):
    host = kubelet(tmp_path, "", "--config-dir=/d", files={"/d/z.conf": "ClusterDomain: a"})
    host.update({"clusterDomain": "b"})
    assert host.uses("clusterDomain") == "b"
    host.undo(0)
    assert host.uses("clusterDomain") == "a"


def test_rollback_that_a_new_flag_outranks_is_refused(tmp_path):
    host = kubelet(tmp_path, "maxPods: 5", "$A")
    host.update({"maxPods": "9"})
    (tmp_path / "env").write_text("A=--max-pods=9")
    with pytest.raises(RejectedError, match="flag --max-pods"):
        host.undo(0)


@pytest.mark.parametrize("value", [0, 9])
def test_removal_that_a_flag_outranks_is_refused_like_its_rollback(tmp_path, value):
    host = kubelet(tmp_path, "podPidsLimit: 5", f"--pod-max-pids={value}")
    with pytest.raises(RejectedError, match="flag --pod-max-pids"):
        host.update({"podPidsLimit": "null"})


def test_key_that_a_flag_gives_already_does_not_prevent_the_rollback(tmp_path):
    host = kubelet(tmp_path, "", "--feature-gates=A=true")
    host.update({"featureGates": "{A:true,B:true}"})
    assert host.uses("featureGates") == {"A": True, "B": True}
    host.undo(0)
    assert host.uses("featureGates") == {"A": True}


def test_status_has_room_for_the_caveats_of_a_large_job(tmp_path):
    lines = kubelet(tmp_path).update({f"featureGates.G{number}": "true" for number in range(64)})
    assert (len(lines), lines[-2][:11], "kubeadm upgrade" in lines[-1]) == (64, "and 2 more:", True)


@pytest.mark.exhaustive
def test_table_of_the_newest_kubelet_is_what_its_source_gives():
    rows = [line.split(maxsplit=2) for line in kubelet_fields.TABLE.splitlines()]
    newest = kubelet_table.MINORS[-1]
    assert {line for _, last, line in rows if int(last) == newest} == set(kubelet_table.lines_of(newest))


@pytest.mark.parametrize(
    ("name", "item"),
    [("node-taint", "dedicated=gpu:NoExecute"), ("node-taint", "a:NoExecute"), ("kubelet-arg", "provider-id=lab://n1")],
)
def test_k3s_has_lists_and_no_maps(tmp_path, name, item):
    host = k3s(tmp_path)
    assert host.update({name: f"{{{item}}}"})[1].startswith("not verified: k3s cannot be asked")
    assert host.edited.read_text() == f"{name}:\n- {item}\n"


def test_k3s_keeps_what_each_job_has_appended(tmp_path):
    host = k3s(tmp_path, "kubelet-arg: a=1", "--kubelet-arg", "z=hunter2")
    for item in ("b=1", "c=1", "b=1"):
        assert "hunter2" not in str(host.update({"kubelet-arg+": f"{{{item}}}"}))
    assert host.uses("kubelet-arg") == ["a=1", "b=1", "c=1", "z=hunter2"]
    host.undo(0)
    assert host.uses("kubelet-arg") == ["a=1", "c=1", "z=hunter2"]
    for _ in range(2):
        host.update({"kubelet-arg+": "null"})
        assert host.uses("kubelet-arg") == ["a=1", "z=hunter2"]


def test_k3s_argument_that_is_set_again_comes_last_and_a_list_replaces_all(tmp_path):
    host = k3s(tmp_path)
    for item in ("v=1", "v=2", "v=1"):
        host.update({"kubelet-arg+": item})
    assert host.uses("kubelet-arg") == ["v=2", "v=1"]
    host.update({"kubelet-arg": "{a=1}"})
    assert host.uses("kubelet-arg") == ["a=1"]


@pytest.mark.parametrize(
    ("flags", "later", "field", "message"),
    [
        ("--write-kubeconfig-mode 644", "", "write-kubeconfig-mode=0600", "flag --write-kubeconfig-mode outranks"),
        ("-o /a", "", "write-kubeconfig=/b", "flag --write-kubeconfig outranks"),
        ("--disable=traefik", "", "disable={servicelb}", "flag --disable"),
        ("--kubelet-arg=v=1", "", "kubelet-arg+={v=2}", "flag --kubelet-arg"),
        ("--kubelet-arg=a=1", "kubelet-arg: [v=1]", "kubelet-arg+={v=2}", "z.YML sets it too"),
        ("", "tls-san: a", "tls-san+={b}", "z.YML sets it too"),
        ("", "tls-san+: a", "tls-san={b}", "z.YML sets it too"),
        ("", "", "node-name=null", r"\$K3S_NODE_NAME sets node-name"),
        ("", "", "node-label.a=b", "has no fields"),
    ],
)
def test_value_that_k3s_would_not_use_is_refused(tmp_path, flags, later, field, message):
    host = k3s(tmp_path, "", *flags.split(), files={f"{K3S}.d/z.YML": later, "/env": "K3S_NODE_NAME=a"})
    host.command_line = lambda _: ("/usr/local/bin/k3s server", "", "")
    with pytest.raises(RejectedError, match=message):
        host.update(dict([field.split("=", 1)]))


def test_k3s_takes_its_file_from_the_environment(tmp_path):
    host = k3s(tmp_path, "", "-c", "/flag.yaml", files={"/env": "K3S_CONFIG_FILE='/site.yaml'"})
    assert host.edited == tmp_path / "site.yaml.d/99-beehive.yaml"


@pytest.mark.parametrize(
    ("content", "value", "expected"),
    [
        ('{"a": 1e-05, "b": [1.10, 1E400], "c": 1}\n', "2", '{"a": 1e-05, "b": [1.10, 1E400], "c": 2}\n'),
        ('{"c": 1e-05}\n', "0.50", '{"c": 0.5}\n'),
        ("a: 1e-05\nc: 1e-05\n", "2e-05", "a: 1e-05\nc: 2e-05\n"),
        ("8080: a\nc: {}\n", "{b:1}", "8080: a\nc:\n  b: 1\n"),
        ("c: 60m\n", "1h", "c: 1h\n"),
        ("a: 1\n", "{tcp://a:1}", "a: 1\nc:\n- tcp://a:1\n"),
    ],
)
def test_values_of_any_program_keep_their_types(tmp_path, content, value, expected):
    host = StoppedHost(tmp_path, "broker", {"/b": content}, executable="/x", config="/b")
    assert host.update({"c": value})[1].startswith("not verified: that broker uses")
    assert host.edited.read_text() == expected


def edgecore(root):
    return StoppedHost(root, "edgecore", {"/main": "modules: {edged: {hostnameOverride: a}}"}, "--config=/main")


@pytest.mark.parametrize(
    ("field", "same", "other"),
    [("hostnameOverride", "A", "b"), ("hostnameOverride", "a", "null"), ("rootDirectory", "/var/lib/kubelet/", "/b")],
)
def test_job_cannot_move_the_identity_or_the_volumes_of_edgecore(tmp_path, field, same, other):
    host = edgecore(tmp_path)
    host.update({f"modules.edged.{field}": same})
    with pytest.raises(RejectedError, match=f"{field}: with this value"):
        host.update({f"modules.edged.{field}": other})


@pytest.mark.parametrize(
    ("field", "is_named"), [("nodeLabels.gpu", True), ("registerSchedulable", True), ("reportEvent", False)]
)
def test_field_that_does_not_reach_an_existing_node_is_named(tmp_path, field, is_named):
    lines = edgecore(tmp_path).update({f"modules.edged.{field}": "false"})
    assert ("only when the Node is first registered" in "".join(lines)) == is_named
