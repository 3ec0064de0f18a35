"""Which socket a pull uses, and how image names are understood."""

import subprocess
import sys

import pytest
from google.protobuf.empty_pb2 import Empty
from google.protobuf.unknown_fields import UnknownFieldSet
from grpclib.client import UnaryUnaryMethod
from grpclib.const import Status as Code
from grpclib.exceptions import GRPCError

from beehive.errors import RejectedError
from modules.clients.oci.reference import parse_pod_image
from modules.upgrader.host.kubernetes import cri
from modules.upgrader.host.kubernetes.cri import Cri
from modules.upgrader.host.services.process import ProcessServices
from modules.upgrader.host.services.service import Status
from modules.upgrader.staging.endpoint import find
from tests import TOP
from tests.support.upgrader.pulls import settings

EDGECORE, KUBELET, K3S = {"usr/local/bin/edgecore": ""}, {"usr/bin/kubelet": ""}, {"usr/local/bin/k3s": ""}
OF_EDGECORE, OF_KUBELET = "etc/kubeedge/config/edgecore.yaml", "var/lib/kubelet/config.yaml"
OF_K3S = "etc/rancher/k3s/config.yaml"
DIGEST = f"sha256:{'a' * 64}"


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def edged(text):
    return EDGECORE | {OF_EDGECORE: f"modules: {{edged: {{{text}}}}}"}


@pytest.mark.parametrize(
    ("files", "socket"),
    [
        (EDGECORE, "run/containerd/containerd.sock"),
        (EDGECORE | {OF_EDGECORE: "{"}, "run/containerd/containerd.sock"),
        (edged("tailoredKubeletConfig: {containerRuntimeEndpoint: 'unix:///run/a'}"), "run/a"),
        (edged("tailoredKubeletConfig: {containerRuntimeEndpoint: /run/a, imageServiceEndpoint: /run/b}"), "run/b"),
        (edged("remoteImageEndpoint: 'unix:///run/old'"), "run/old"),
        (KUBELET | {OF_KUBELET: "containerRuntimeEndpoint: unix:///run/crio/crio.sock"}, "run/crio/crio.sock"),
        (K3S, "run/k3s/containerd/containerd.sock"),
        (K3S | {OF_K3S: "docker: true"}, "run/k3s/cri-dockerd/cri-dockerd.sock"),
        (K3S | {f"{OF_K3S}.d/10.yaml": "container-runtime-endpoint: /run/own"}, "run/own"),
    ],
)
def test_socket_comes_from_the_programs_configuration(tmp_path, files, socket):
    write(tmp_path, files)
    assert find(settings(tmp_path)).socket == tmp_path / socket


@pytest.mark.parametrize(
    ("flag", "socket"), [("--v=2", "run/drop-in"), ("--container-runtime-endpoint=unix:///run/flag", "run/flag")]
)
def test_running_kubelet_outranks_a_left_over_edgecore(tmp_path, monkeypatch, flag, socket):
    endpoints = {OF_KUBELET: "/run/main", "etc/kubelet.d/10.conf": "/run/drop-in"}
    write(tmp_path, EDGECORE | {name: f"containerRuntimeEndpoint: {one}" for name, one in endpoints.items()})
    command, pipe = ["sh", "-c", "echo; read x", "kubelet", "--config-dir=/etc/kubelet.d", flag], subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe) as kubelet:
        kubelet.stdout.readline()
        running = {"kubelet": Status(active=True, pid=kubelet.pid)}
        monkeypatch.setattr(ProcessServices, "status", lambda _, service: running.get(service.name, Status()))
        assert find(settings(tmp_path)).socket == tmp_path / socket


def test_tcp_endpoint_is_refused(tmp_path):
    write(tmp_path, KUBELET | {OF_KUBELET: "containerRuntimeEndpoint: tcp://localhost:3735"})
    with pytest.raises(RejectedError, match="kubelet uses the runtime at tcp://localhost:3735, but only a unix"):
        find(settings(tmp_path))


@pytest.mark.parametrize(
    ("written", "name"),
    [
        ("nginx", "docker.io/library/nginx:latest"),
        ("localhost:5000/a:1", "localhost:5000/a:1"),
        (f"team/a:1@{DIGEST}", f"docker.io/team/a@{DIGEST}"),
    ],
)
def test_names_are_those_that_containerd_stores(written, name):
    assert parse_pod_image(written).name == name


async def test_pin_request_has_the_target_without_which_containerd_2_crashes(tmp_path, monkeypatch):
    sent = []

    async def call(_self, _method, request, _reply):
        sent.append(bytes(request))

    monkeypatch.setattr(Cri, "_call", call)
    await Cri(tmp_path, "").label_as_pinned("a")
    image = next(one.data for one in UnknownFieldSet(Empty.FromString(sent[0])) if one.field_number == 1)
    assert [one.field_number for one in UnknownFieldSet(Empty.FromString(image))] == [1, 2, 3]


@pytest.mark.parametrize(("refusals", "result"), [(3, "no such image"), (10_000, "not initialized")])
async def test_call_waits_for_a_containerd_that_is_starting(tmp_path, monkeypatch, refusals, result):
    answers = iter(["server is not initialized yet"] * refusals + ["no such image"])

    async def call(*_, **__):
        raise GRPCError(Code.UNKNOWN, next(answers))

    monkeypatch.setattr(UnaryUnaryMethod, "__call__", call)
    monkeypatch.setattr(cri, "_START_INTERVAL", 0)
    with pytest.raises(RejectedError, match=result):
        await Cri(tmp_path, "").pull("registry.example/shop:v1", None)


def test_agent_starts_without_the_libraries_for_pulls():
    code = "import sys, modules.upgrader.module; print({'grpclib', 'h2', 'pure_protobuf'} & set(sys.modules))"
    assert subprocess.check_output([sys.executable, "-c", code], cwd=TOP, text=True) == "set()\n"
