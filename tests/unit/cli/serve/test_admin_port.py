"""The admin port stays clear of EdgeCore's read-only port."""

import http.server
import json
import threading

import pytest

from beehive_cli.root import run
from tests import TOP

CONFIGS = TOP / "configs"
STANDARD = "etc/kubeedge/config/edgecore.yaml"


def kubelet(settings):
    return json.dumps({"kind": "EdgeCore", "modules": {"edged": {"tailoredKubeletConfig": settings}}})


@pytest.fixture
def port(tmp_path, capsys):
    """Return a function that gives the effective admin port on a host with these files."""

    def in_force(files, runtime=None, **upgrader):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
        settings = {"runtime": runtime or {}, "upgrader": {"root": str(tmp_path), **upgrader}}
        (tmp_path / "edge.yaml").write_text(json.dumps(settings))
        return shown(tmp_path / "edge.yaml", capsys)

    return in_force


def shown(file, capsys):
    assert run(["config", "show", str(file), "-o", "json"]) == 0
    return json.loads(capsys.readouterr().out)["runtime"]["admin"]["port"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (kubelet({"readOnlyPort": 10350}), 10360),
        (kubelet({}), 10360),
        ("", 10360),
        ("modules: [", 10360),
        (kubelet({"readOnlyPort": 10255}), 10350),
        (kubelet({"readOnlyPort": 0}), 10350),
        ("modules: {edged: {enable: false}}", 10350),
    ],
)
def test_default_moves_if_edgecore_uses_it(port, text, expected):
    assert port({STANDARD: text}) == expected


def test_default_stays_without_edgecore(port):
    files = {"etc/kubelet.yaml": "kind: KubeletConfiguration"}
    assert port(files) == port(files, target={"config": "/etc/kubelet.yaml"}) == 10350


def test_edgecore_is_detected_at_custom_path(port):
    assert port({"opt/edgecore.yaml": kubelet({})}, target={"config": "/opt/edgecore.yaml"}) == 10360


def test_edgecore_is_detected_with_other_target(port):
    assert port({STANDARD: kubelet({})}, target={"config": "/edge.yaml"}) == 10360


def test_explicit_port_never_moves(port, monkeypatch):
    assert port({STANDARD: kubelet({})}, {"admin": {"port": 10350}}) == 10350
    monkeypatch.setenv("BEEHIVE_RUNTIME_ADMIN_PORT", "10350")
    assert port({}) == 10350


def test_shipped_cloud_and_edge_ports_differ(capsys):
    assert (shown(CONFIGS / "cloud.yaml", capsys), shown(CONFIGS / "edge.yaml", capsys)) == (10350, 10360)


def test_ready_finds_kernel_assigned_port(tmp_path, capsys):
    class Ready(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()

    file = tmp_path / "edge.yaml"
    file.write_text(json.dumps({"runtime": {"data": str(tmp_path), "admin": {"port": 0}}}))
    assert run(["ready", "--config", str(file)]) == 1
    assert "admin.address names no port" in capsys.readouterr().err
    with http.server.HTTPServer(("127.0.0.1", 0), Ready) as server:
        (tmp_path / "admin.address").write_text(f"127.0.0.1:{server.server_port}\n")
        threading.Thread(target=server.handle_request, daemon=True).start()
        assert run(["ready", "--config", str(file)]) == 0
