"""docs/tasks/kubeadm.md with the current versions of Kubernetes, one control-plane node and one worker."""

import pytest

from tests.e2e.hosts.conftest import forge
from tests.support.cluster import kubeadm_guide as guides
from tests.support.cluster.kubeadm import REFUSES_CGROUP_V1
from tests.support.cluster.kubeadm_guide import commands, component_versions, program_versions
from tests.support.manual.docs import blocks
from tests.support.servers import versions

__all__ = ["forge"]
pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(7200)]
SERVER, WORKER = "cp-1", "worker-1"
EDITOR = """export KUBE_EDITOR="sed -i 's/^    kind: KubeletConfiguration$/&\\n    failCgroupV1: false/'"\n"""


def assert_check_fails(guide, old, advice):
    guide.wait_for_obstacle(advice)
    for node in guide.cluster.nodes.values():
        assert (commands(node), program_versions(node)) == ([], {old})


def follow_the_advice_for_cgroup_v1(guide, old):
    edit, waive = blocks(guides.PAGE, "Hosts with cgroup v1")
    if versions.numbers(old) < REFUSES_CGROUP_V1:
        assert_check_fails(guide, old, "failCgroupV1: false in the ConfigMap kubelet-config")
        guide.type(EDITOR + edit)
    assert_check_fails(guide, old, "add SystemVerification to the target's ignorePreflightErrors")
    guide.type(waive)


@pytest.mark.parametrize(("old", "new"), versions.KUBEADM_STEPS)
def test_one_rollout_upgrades_the_cluster(forge, tmp_path, old, new):
    with guides.installed(tmp_path, forge, (SERVER,), (WORKER,), (old, new)) as guide:
        server, worker = guide.cluster.nodes.values()
        guide.run_workload()
        guide.create_rollout()
        if not versions.HAS_CGROUP_V2:
            follow_the_advice_for_cgroup_v1(guide, old)
        guide.wait_for("Completed")
        assert (commands(server), commands(worker)) == (["apply"], ["node"])
        assert program_versions(server) == program_versions(worker) == component_versions(server) == {new}
        assert f"v{new}" in guide.api.kubectl("get", "--raw=/version")
        for name in (SERVER, WORKER):
            guide.cluster.wait_for_node(name, new)
        guide.api.kubectl("rollout", "status", "deployment/shop", "--timeout=300s")
