"""A real kubelet whose runtime refuses every pull, and so sees each login that the kubelet has for an image.

The kubelet has its own mounts and processes, and a network in which it reaches only the API server.
"""

import contextlib
import json
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Annotated

import grpc
from pure_protobuf.annotations import Field
from pure_protobuf.message import BaseMessage

from tests.support.hosts.network import Network
from tests.support.servers.build import build, kubernetes
from tests.support.servers.processes import Daemon

NODE = "pulling"
_ISOLATE = """
mount -t tmpfs none /var/lib; mount -t tmpfs none /var/log; mount -t tmpfs none /run
mount --bind /proc/sys /proc/sys
for place in /proc/sys $(findmnt -nlo TARGET -t cgroup,cgroup2); do mount -o remount,bind,ro $place; done
mount -t tmpfs none /proc/sys/vm; echo 1 > /proc/sys/vm/overcommit_memory; echo 0 > /proc/sys/vm/panic_on_oom
for name in panic panic_on_oops keys/root_maxkeys keys/root_maxbytes; do
    copy=$(mktemp -p /run); echo 0 > $copy; mount --bind $copy /proc/sys/kernel/$name
done
ip address add 192.0.2.1/32 dev lo
exec "$@"
"""
"""The kubelet writes its kernel settings into plain files, so those of this machine stay as they are."""
_SETTINGS = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "cgroupsPerQOS": False,
    "enforceNodeAllocatable": [],
    "failSwapOn": False,
    "failCgroupV1": False,
    "enableServer": False,
    "makeIPTablesUtilChains": False,
    "localStorageCapacityIsolation": False,
    "evictionHard": {"memory.available": "1Mi"},
    "registryPullQPS": 0,
    "eventRecordQPS": 1,
    "maxPods": 10000,
    "resolvConf": "",
    "configMapAndSecretChangeDetectionStrategy": "Get",
}


@dataclass
class _Image(BaseMessage):
    name: Annotated[str, Field(1)] = ""


@dataclass
class _Login(BaseMessage):
    username: Annotated[str, Field(1)] = ""
    password: Annotated[str, Field(2)] = ""


@dataclass
class _Pull(BaseMessage):
    image: Annotated[_Image | None, Field(1)] = None
    login: Annotated[_Login | None, Field(2)] = None


def _field(number, content):
    return bytes((number << 3 | 2, len(content))) + content


_READY = b"".join(_field(1, _field(1, name) + b"\x10\x01") for name in (b"RuntimeReady", b"NetworkReady"))
_SANDBOX = _field(1, b"sandbox") + _field(2, b"".join(_field(number, b"x") for number in (1, 2, 3))) + b"\x20\x01"
_REPLIES = {
    "Version": b"".join(_field(number, b"0.1.0") for number in (1, 2, 3, 4)),
    "Status": _field(1, _READY),
    "RunPodSandbox": _field(1, b"sandbox"),
    "PodSandboxStatus": _field(1, _SANDBOX),
}


class _Runtime(grpc.GenericRpcHandler):
    def __init__(self):
        self.logins = defaultdict(set)

    def service(self, details):
        method = details.method.rpartition("/")[2]
        reply = self._pull if method == "PullImage" else lambda *_: _REPLIES.get(method, b"")
        return grpc.unary_unary_rpc_method_handler(reply)

    def _pull(self, data, context):
        request = _Pull.loads(data)
        login = request.login or _Login()
        self.logins[request.image.name] |= {(login.username, login.password)} - {("", "")}
        context.abort(grpc.StatusCode.UNAUTHENTICATED, "refused")


@contextlib.contextmanager
def pulling_kubelet(apiserver, directory):
    """Yield the kubelet's process, and the names and passwords that it has tried so far, by image."""
    runtime, network, endpoint = _Runtime(), Network(), f"unix://{directory}/cri"
    server = grpc.server(ThreadPoolExecutor(2), [runtime])
    server.add_insecure_port(endpoint)
    server.start()
    network.forward(apiserver.url.removeprefix("https://"))
    settings = _SETTINGS | {"containerRuntimeEndpoint": endpoint, "volumePluginDir": "/var/lib/volume-plugins"}
    (directory / "kubelet.json").write_text(json.dumps(settings))
    command = ["nsenter", f"--net={network.path}", "unshare", "--mount-proc", "--pid", "--kill-child"]
    command += ["env", "-i", "PATH=/usr/sbin:/usr/bin", f"HOME={directory}", "sh", "-ec", _ISOLATE, "sh"]
    command += [build(kubernetes("kubelet")), f"--config={directory}/kubelet.json", f"--hostname-override={NODE}"]
    daemon = Daemon("kubelet", [*command, "--node-ip=192.0.2.1", f"--kubeconfig={apiserver.kubeconfig}"], directory)
    try:
        daemon.start()
        yield daemon, runtime.logins
    finally:
        daemon.kill()
        server.stop(0).wait()
        network.close()
