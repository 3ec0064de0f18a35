"""docs/tasks/kubeadm.md with three control-plane nodes. The tests share one rollout, and run in this order."""

import threading

import pytest

from tests.e2e.hosts.conftest import forge
from tests.support.cluster import kubeadm_guide as guides
from tests.support.cluster.cluster import SLEEP
from tests.support.cluster.kubeadm import NEW, OLD
from tests.support.cluster.kubeadm_guide import commands, component_versions, program_versions
from tests.support.manual.docs import blocks

__all__ = ["forge"]
pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(3600)]
SERVERS = ("cp-1", "cp-2", "cp-3")
IMAGE = f"k8s/kube-apiserver:v{NEW}"


@pytest.fixture(scope="module")
def guide(forge, tmp_path_factory):
    with guides.installed(tmp_path_factory.mktemp("kubeadm"), forge, SERVERS, ()) as made:
        made.type(blocks("etcd.md", "Set-up")[0])
        yield made


@pytest.fixture
def members(guide):
    """Yield the numbers of running etcd members that have been seen. The set grows until the test ends."""
    seen, ended = set(), threading.Event()

    def count():
        while not ended.wait(1):
            hosts = guide.cluster.nodes.values()
            seen.add(sum(bool(node.namespace.run("ss", "-Hltn", "sport = :2379").stdout) for node in hosts))

    counter = threading.Thread(target=count)
    counter.start()
    yield seen
    ended.set()
    counter.join()


def test_broken_api_server_halts_at_the_first_node_and_leaves_the_cluster_usable(guide, members):
    broken = {**guide.cluster.busybox(), "/usr/local/bin/kube-apiserver": b"#!/bin/sh\nexit 1\n"}
    guide.cluster.registry.push(IMAGE, [broken], SLEEP)
    guide.create_rollout()
    guide.wait_for("Failed")
    (first,) = (node for node in guide.cluster.nodes.values() if commands(node))
    entry = guide.entries()[first.name]
    assert entry["reasonCode"] == "ControlPlaneHalted", entry
    assert f"API server v{OLD}, kubelet v{OLD}; fix the cause, then retry" in entry["reason"]
    for node in guide.cluster.nodes.values():
        assert program_versions(node) == component_versions(node) == {OLD}
    guide.run_workload()
    assert min(members) == 2


def test_retry_applies_on_that_node_alone_and_keeps_the_quorum(guide, members):
    """Only the registry is corrected. The rollout's rehearsal has brought the broken image to all three nodes."""
    (first,) = (node for node in guide.cluster.nodes.values() if commands(node))
    guide.cluster.publish_images(NEW)
    guide.retry()
    guide.wait_for("Completed")
    for node in guide.cluster.nodes.values():
        assert commands(node) == (["apply", "apply"] if node is first else ["node"])
        assert program_versions(node) == component_versions(node) == {NEW}
    assert min(members) == 2
    guide.api.kubectl("rollout", "status", "deployment/shop", "--timeout=300s")
