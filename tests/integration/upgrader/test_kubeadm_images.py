"""Which image a control-plane node has after its checks, with a real containerd and a real registry."""

import uuid

import anyio
import pytest

from beehive.errors import RejectedError
from modules.upgrader.host.kubernetes import kubeadm
from modules.upgrader.host.kubernetes.cri import Cri
from modules.upgrader.kinds.kubeadm import check
from tests.support.servers.etcd import EtcdCluster
from tests.support.upgrader.kubeadm import NEW, KubeadmHost, new_tool, rehearse
from tests.support.upgrader.pulls import hosts_file, runtime

pytestmark = pytest.mark.root(reason="containerd's CRI needs root")


class Node:
    """A control-plane node for which kubeadm lists the images in `names`."""

    def __init__(self, host, real, registry):
        self.host, self._real, self._registry = host, real, registry
        self.repository = f"{registry.address}/{uuid.uuid4().hex}"
        self.names = [f"{self.repository}/kube-apiserver:{NEW}"]
        self.runtime = Cri(real.socket, "the test")

    def publish(self, content):
        path, tag = self.names[0].partition("/")[2].split(":")
        return self._registry.push(path, tag, [{"/a": content}])

    def has(self, digest):
        return digest in self._real.ctr("images", "list", f'name=="{self.names[0]}"')

    def check(self):
        check.check_upgrade(new_tool(self.host))

    def rehearse(self):
        obstacles, _ = rehearse(self.host)
        assert not obstacles


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    return tmp_path_factory.mktemp("p")


@pytest.fixture(scope="module")
def servers(root, tmp_path_factory):
    etcd = EtcdCluster.started(tmp_path_factory.mktemp("etcd"), size=1)
    with runtime(root) as containerd:
        yield etcd, containerd
    etcd.remove()


@pytest.fixture
def node(tmp_path, servers, registry, monkeypatch):
    etcd, containerd = servers
    host = KubeadmHost(tmp_path / "host", etcd)
    host.layout.etc.mkdir(parents=True)  # The download of the release makes it.
    made = Node(host, containerd, registry)
    monkeypatch.setattr(check, "_images", lambda _: made.names)
    monkeypatch.setattr(check, "Cri", lambda *_: made.runtime)
    yield made
    host.end()


def test_image_that_is_corrected_after_a_rehearsal_is_pulled_again(node):
    broken = node.publish(b"broken")
    node.rehearse()
    assert node.has(broken)
    for content in (b"corrected", b"corrected again"):
        corrected = node.publish(content)
        node.check()
        assert node.has(corrected)


@pytest.mark.parametrize("is_rehearsed", [False, True])
def test_image_that_an_operator_has_put_on_the_node_stays(node, is_rehearsed):
    if is_rehearsed:
        node.publish(b"rehearsed")
        node.rehearse()
    own = node.publish(b"own build")
    anyio.run(node.runtime.pull, node.names[0], None)
    node.publish(b"other")
    node.check()
    assert node.has(own)


def test_image_that_a_manifest_names_stays(node):
    """kubeadm would not restart that component, which would then run another image than its tag's."""
    node.host.configure(imageRepository=node.repository)
    node.host.generate("control-plane all", "etcd local")
    node.names = [kubeadm.container(node.host.layout, "kube-scheduler")["image"]]
    running = node.publish(b"running")
    node.rehearse()
    node.publish(b"rebuilt")
    node.check()
    assert node.has(running)


def test_rehearsed_images_serve_while_the_registry_fails_but_a_missing_one_is_refused(node, root, registry):
    rehearsed = node.publish(b"rehearsed")
    node.rehearse()
    node.publish(b"out of reach")
    hosts_file(root, registry.address, f'server = "http://{registry.address}/nowhere"\n[host]\n')
    try:
        node.check()
        assert node.has(rehearsed)
        node.names.append(f"{registry.address}/k8s/missing:{NEW}")
        with pytest.raises(RejectedError, match=r"k8s/missing:\S+ is not on this node and cannot be pulled"):
            node.check()
    finally:
        (root / "certs.d" / registry.address / "hosts.toml").unlink()
