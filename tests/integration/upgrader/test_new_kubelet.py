"""The real kubelet says in the sandbox whether it accepts a host's flags and configuration."""

import json

import pytest

from beehive.errors import RejectedError
from modules.upgrader.config import Config, NamedTarget
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes.new_kubelet import check_kubelet
from modules.upgrader.kinds.configuration.kubelet import HEADER
from modules.upgrader.targets import Targets
from tests.support.servers import versions
from tests.support.servers.build import build, kubernetes

VALID = {"failCgroupV1": False, "staticPodURLHeader": {"Authorization": ["hunter2"]}}
REMOVED_GATE = {"featureGates": {"DynamicKubeletConfig": True}}


@pytest.fixture(params=[versions.KUBERNETES, pytest.param(versions.NEWEST_KUBERNETES, marks=pytest.mark.exhaustive)])
def complaint(request, tmp_path):
    """Return a function that gives the reason of a failed check. Only root can read the files that it writes."""

    def check(main, *drop_ins, flags=()):
        (tmp_path / "more/deep").mkdir(0o700, parents=True, exist_ok=True)
        files = {"config.yaml": VALID | main} | dict(zip(("more/deep/z.conf", "more/e.conf"), drop_ins, strict=False))
        for name, settings in files.items():
            (tmp_path / name).write_text(json.dumps(HEADER | settings))
            (tmp_path / name).chmod(0o600)
        start = ("{executable}", "--config", "/config.yaml", "--config-dir=/more", *flags)
        config = Config(root=str(tmp_path), service_manager="process", targets={"kubelet": NamedTarget(start=start)})
        try:
            check_kubelet(Host(Targets(config).settings("kubelet")), build(kubernetes("kubelet", request.param)))
        except RejectedError as error:
            return error.reason
        return ""

    return check


@pytest.mark.parametrize(
    ("main", "flags", "cause"),
    [
        ({}, ["--network-plugin=cni"], "unknown flag: --network-plugin; correct that in kubelet.service"),
        ({}, ["--feature-gates=DynamicKubeletConfig=true"], "unrecognized feature gate: DynamicKubeletConfig;"),
        ({}, ["--node-labels=kubernetes.io/own=1"], "kubernetes.io/own"),
        (REMOVED_GATE, [], "unrecognized feature gate: DynamicKubeletConfig;"),
        ({"maxPods": "many"}, [], "maxPods"),
        ({"maxPods": -1}, [], "maxPods (--max-pods) -1 must not be a negative number;"),
        ({"maxPods": -1, "logging": {"format": "json", "verbosity": 9}}, [], "must not be a negative number;"),
    ],
)
def test_what_it_rejects_is_named_without_the_rest_of_the_file(complaint, main, flags, cause):
    assert cause in (reason := complaint(main, flags=flags))
    assert "hunter2" not in reason
    assert "/proc/" not in reason


def test_files_that_the_sandbox_hides_and_unknown_fields_are_no_complaint(complaint):
    files = {"tlsCertFile": "a.crt", "tlsPrivateKeyFile": "a.key", "podLogsDir": "logs", "noSuchField": 1}
    assert complaint(files, flags=["--kubeconfig=/root/none"]) == ""


def test_drop_ins_and_flags_apply_in_order(complaint):
    assert complaint({"maxPods": -1}, {"maxPods": -2}, {"maxPods": 3}) == ""
    assert "-3 must not" in complaint({"maxPods": 1}, {"maxPods": 2}, {"maxPods": -3})
    assert complaint({}, {}, {"maxPods": -3}, flags=["--max-pods=4"]) == ""


def test_cgroup_v1_is_refused_exactly_on_such_a_host(complaint):
    reason = complaint({"failCgroupV1": True})
    assert reason == "" if versions.HAS_CGROUP_V2 else "failCgroupV1: false" in reason
