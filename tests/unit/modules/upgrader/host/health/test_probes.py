"""Tests each kind of probe against real servers and processes, and the defaults derived from a host's configuration."""

import contextlib
import socket
import sqlite3
import threading
import time
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from msgspec.structs import replace

from beehive import config as configuration
from beehive.errors import ConfigError, UnavailableError
from modules.upgrader.config import Config, Probe, Target, from_json, to_json
from modules.upgrader.host import discovery
from modules.upgrader.host.health.probes import LEASE, NoLeaseError, Prober, ProbeSpec, spec_of
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.services.service import Unit
from modules.upgrader.presets import PRESETS


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(int(self.path[1:4]))
        self.end_headers()
        self.wfile.write(b"[+]ping ok\n[-]syncloop failed\nhealthz check failed\n")

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def server():
    with HTTPServer(("127.0.0.1", 0), Handler) as http:
        threading.Thread(target=http.serve_forever, args=(0.01,), daemon=True).start()
        yield f"127.0.0.1:{http.server_port}"
        http.shutdown()


def failure(probe, prober=None):
    try:
        (prober or Prober(0))(spec_of(probe) if isinstance(probe, Probe) else probe)
    except UnavailableError as error:
        return error.reason
    return ""


def test_http_probe_names_the_failed_check_and_ignores_proxies(server, monkeypatch):
    monkeypatch.setenv("http_proxy", f"http://{server}/500")
    assert failure(Probe(http=f"http://{server}/200")) == ""
    assert failure(Probe(http=f"http://{server}/302")) == ""
    assert failure(Probe(http=f"http://{server}/500")) == 'HTTP 500: "[-]syncloop failed"'


def test_frozen_server_passes_tcp_but_not_http():
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        assert failure(Probe(tcp=address)) == "Connection refused"
        listener.listen()
        assert failure(Probe(tcp=address)) == ""
        assert failure(Probe(http=f"http://{address}/", timeout=0.05)) == "no response within 0.05 s"


@pytest.mark.parametrize(
    ("command", "cause"),
    [
        (("true",), ""),
        (("sh", "-c", "echo token=hunter2 denied; exit 3"), 'exited with code 3: "token=[removed] denied"'),
        (("sh", "-c", "kill -9 $$"), "was killed by SIGKILL"),
        (("sleep", "60"), "no response within 1 s"),
        (("/absent",), "/absent: No such file or directory"),
    ],
)
def test_command_probe(command, cause):
    assert failure(Probe(command=command, timeout=1)) == cause


def test_default_name_contains_no_secret():
    assert spec_of(Probe(http="http://admin:hunter2@host:80/ready?token=x")).name == "host:80/ready"
    assert spec_of(Probe(command=("/usr/bin/check", "--password", "hunter2"))).name == "check"


def renew(path, when):
    value = f'{{"Object":{{"spec":{{"renewTime":"{datetime.fromtimestamp(when, UTC):%FT%T.%fZ}"}}}},"Err":null}}'
    with contextlib.closing(sqlite3.connect(path)) as database, database:
        database.execute("CREATE TABLE IF NOT EXISTS meta (key TEXT PRIMARY KEY, type TEXT, value TEXT)")
        database.execute("REPLACE INTO meta VALUES ('kube-node-lease/lease/edge-7', 'lease', ?)", (value,))


def test_lease_counts_only_if_this_run_renewed_it_recently(tmp_path, monkeypatch):
    path = tmp_path / "edgecore.db"
    probe = ProbeSpec("cloudcore", LEASE, (str(path), "edge-7"), max_age=250)
    with pytest.raises(NoLeaseError):
        Prober(1000)(probe)
    renew(path, time.time() - 100)
    assert failure(probe, Prober(1000)) == ""
    restarted = Prober(1)
    assert "since it started" in failure(probe, restarted), "the previous version renewed it"
    renew(path, 86400)  # The host has booted with its clock in 1970.
    assert failure(probe, restarted) == ""
    later = time.monotonic() + 300
    monkeypatch.setattr(time, "monotonic", lambda: later)
    assert "has not renewed its Node Lease for" in failure(probe, restarted)


def layout_with(root, text):
    layout = Layout(Config(root=str(root)))
    layout.config.parent.mkdir(parents=True)
    layout.config.write_text(text)
    return layout


@pytest.mark.parametrize(
    ("modules", "expected"),
    [
        ("{edged: {hostnameOverride: Edge-7}}", ["http://127.0.0.1:10350/healthz", "edge-7"]),
        (
            "{edged: {hostnameOverride: a, tailoredKubeletConfig: {address: '::', readOnlyPort: 99}}}",
            ["http://[::1]:99/healthz", "a"],
        ),
        ("{edged: {tailoredKubeletConfig: {readOnlyPort: 0}}}", [socket.gethostname().lower()]),
        ("{edgeHub: {enable: false}}", ["http://127.0.0.1:10350/healthz"]),
        ("{edged: {enable: false}}", []),
    ],
)
def test_edgecore_defaults_follow_its_configuration(tmp_path, modules, expected):
    probes = discovery.edgecore_probes(layout_with(tmp_path, f"modules: {modules}"))
    assert [probe.arguments[-1] for probe in probes] == expected


@pytest.mark.parametrize(
    ("text", "argv", "address"),
    [
        ("not: [valid", (), "127.0.0.1:10248"),
        ("{healthzPort: 1, healthzBindAddress: 192.0.2.7}", (), "192.0.2.7:1"),
        ("healthzPort: 1", ("kubelet", "--healthz-port=2"), "127.0.0.1:2"),
        ("healthzPort: 1", ("kubelet", "--config-dir", "/drop"), "127.0.0.1:3"),
        ("healthzPort: 1", ("kubelet", "--config", "/drop/10.conf"), "127.0.0.1:3"),
        ("healthzPort: 0", (), None),
    ],
)
def test_kubelet_default_follows_its_flags_and_files(tmp_path, text, argv, address):
    (tmp_path / "drop").mkdir()
    (tmp_path / "drop/10.conf").write_text("healthzPort: 3")
    probes = discovery.kubelet_probes(layout_with(tmp_path, text), argv)
    assert [probe.arguments[0] for probe in probes] == ([f"http://{address}/healthz"] if address else [])


def load(target):
    source = configuration.Source(text=f"upgrader: {{target: {target}}}")
    return configuration.load({"upgrader": Config}, source)["upgrader"]


@pytest.mark.parametrize(
    ("probes", "names"),
    [
        ("null", ["healthz"]),
        ("[]", []),
        ("[{tcp: 'db:5432', timeout: 1s}]", ["db:5432"]),
        ("[{defaults: true}, {name: mine, command: [check]}]", ["healthz", "mine"]),
    ],
)
def test_setting_replaces_extends_or_disables_the_defaults(tmp_path, probes, names):
    config = load(f"{{service: kubelet, executable: /usr/bin/kubelet, config: {tmp_path}/none, probes: {probes}}}")
    assert from_json(to_json(config)) == config
    assert [probe.name for probe in discovery.probes_of(config, ())] == names


def test_simulated_host_has_no_default_probes(tmp_path):
    assert discovery.probes_of(Config(root=str(tmp_path)), ()) == ()


@pytest.mark.parametrize(
    ("probe", "problem"),
    [
        ("{htpp: 'http://a/'}", "probe 1 needs exactly one of"),
        ("{http: 'a:80/healthz'}", "probe 1 has an invalid URL"),
        ("{http: 'http://a:port/'}", "probe 1 has an invalid URL"),
        ("{tcp: a}", "probe 1 has an invalid address"),
        ("{command: 'test -e /ok'}", "upgrader.target.probes"),
    ],
)
def test_invalid_probe_is_rejected(probe, problem):
    with pytest.raises(ConfigError, match=problem):
        load(f"{{probes: [{probe}]}}")


class Wrapped:
    def unit(self, _service):
        return Unit(starts="/bin/sh", argv=("/bin/sh", "-c", "exec", "/edgecore", "--config=/core.yaml"))


def test_paths_come_from_the_host_unless_they_are_set(tmp_path):
    (tmp_path / "edgecore").touch()
    (tmp_path / "core.yaml").write_text("database: {dataSource: /data/edge.db}")
    target = discovery.resolve_paths(Config(root=str(tmp_path)), Wrapped()).target
    assert (target.executable, target.config, target.database) == ("/edgecore", "/core.yaml", "/data/edge.db")
    explicit = Target(executable="/opt/edgecore", config="/core.yaml", database="/mine.db")
    assert discovery.resolve_paths(Config(root=str(tmp_path), target=explicit), Wrapped()).target == explicit


@pytest.mark.parametrize("arguments", ["$OPTS", "--config=${DIR}/core.yaml", "--config core.yaml"])
def test_configuration_is_the_file_that_systemd_gives_to_edgecore(tmp_path, arguments):
    (tmp_path / "env").write_text("OPTS=--config /opt/core.yaml\n")
    services = Wrapped()
    services.unit = lambda _: Unit(
        starts="/edgecore",
        argv=("/edgecore", *arguments.split()),
        environment="DIR=/opt",
        environment_files=("/env",),
        directory="/opt",
    )
    assert discovery.resolve_paths(Config(root=str(tmp_path)), services).target.config == "/opt/core.yaml"


@pytest.mark.parametrize("name", ["kubelet", "k3s"])
def test_configuration_of_a_preset_may_come_from_a_variable(tmp_path, name):
    services = Wrapped()
    services.unit = lambda _: Unit(
        starts=f"/{name}", argv=(f"/{name}", "$ARGS"), environment="ARGS=--config=/opt/own.yaml"
    )
    config = Config(root=str(tmp_path), target=replace(PRESETS[name].target, preset=name))
    assert discovery.resolve_paths(config, services).target.config == "/opt/own.yaml"
