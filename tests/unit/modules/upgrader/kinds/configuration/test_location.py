"""Which file is edited for each kind of target, and what the host allows."""

from pathlib import Path

import pytest
import yaml

from beehive.errors import RejectedError
from tests.support.upgrader.updates import StoppedHost

KUBELET = "/var/lib/kubelet/config.yaml"
K3S = "/etc/rancher/k3s/config.yaml"


def edit(root: Path, name: str, files: dict[str, str], fields: dict[str, str], *argv: str, **entry):
    """Return the edited file's path on the host, its settings and the changes."""
    host = StoppedHost(root, name, files, f"--config={KUBELET}" * (name == "kubelet"), *argv, **entry)
    changes = [line for line in host.update(fields) if " -> " in line]
    return str(host.edited).removeprefix(str(root)), yaml.safe_load(host.edited.read_text()), changes


def test_kubelet_gets_a_drop_in_with_only_what_differs(tmp_path):
    files = {KUBELET: "maxPods: 110\nclusterDNS: [a, b]\n", "/k.d/10.conf": "maxPods: 90\nfailSwapOn: false\n"}
    fields = {"maxPods": "50", "failSwapOn": "false", "clusterDNS[1]": "c", "evictionHard.memory.available": "1Gi"}
    path, settings, changes = edit(tmp_path, "kubelet", files, fields, "--config-dir=/k.d", config_fields=("*",))
    assert path == "/k.d/99-beehive.conf"
    assert settings == {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "clusterDNS": ["a", "c"],
        "evictionHard": {"memory.available": "1Gi"},
        "maxPods": 50,
    }
    assert changes[-1] == "maxPods: 90 -> 50 [10.conf -> 99-beehive.conf]"
    assert len(changes) == 3


def test_kubelet_without_drop_ins_has_its_file_edited(tmp_path):
    found = edit(tmp_path, "kubelet", {KUBELET: "maxPods: 110\n"}, {"maxPods": "50"}, config_fields=("maxPods",))
    assert found[:2] == (KUBELET, {"maxPods": 50})


def test_k3s_gets_a_drop_in_and_its_secrets_are_masked(tmp_path):
    fields = {"node-label+": "{a=b,c=d}", "agent-token": "0644", "write-kubeconfig-mode": "0644", "debug": "true"}
    allowed = ("node-label", "agent-token", "write-*", "debug")
    path, settings, changes = edit(tmp_path, "k3s", {K3S: "agent-token: old\n"}, fields, config_fields=allowed)
    assert path == f"{K3S}.d/99-beehive.yaml"
    assert settings == fields | {"node-label+": ["a=b", "c=d"], "debug": True}
    assert changes[0] == "agent-token: [hidden] -> [hidden] [config.yaml -> 99-beehive.yaml]"


@pytest.mark.parametrize(
    ("name", "files", "argv", "entry", "message"),
    [
        ("kubelet", {KUBELET: ""}, (), {"config_fields": None}, "add it to upgrader.targets.kubelet.configFields"),
        ("k3s", {}, (), {"config_fields": None}, "add it to upgrader.targets.k3s.configFields"),
        ("broker", {"/b": ""}, (), {"executable": "/x", "config": "/b", "config_fields": None}, "does not allow"),
        ("broker", {}, (), {"executable": "/x"}, "has no configuration file"),
        ("beehive", {}, (), {}, "Beehive's own settings"),
        ("broker", {}, (), {"executable": "/x", "config": "/etc/beehive/targets.yaml"}, "Beehive's own settings"),
        ("kubelet", {KUBELET: ""}, ("--max-pods=9",), {}, "--max-pods outranks the file"),
        ("kubelet", {"/d/z.conf": "maxPods: 1"}, ("--config-dir", "/d"), {}, "z.conf sets it too"),
        ("kubelet", {KUBELET: "a: [\n"}, (), {}, "config.yaml cannot be used: it is not valid YAML"),
    ],
)
def test_refusals(tmp_path, name, files, argv, entry, message):
    with pytest.raises(RejectedError, match=message):
        edit(tmp_path, name, files, {"maxPods": "50"}, *argv, **{"config_fields": ("*",), **entry})
