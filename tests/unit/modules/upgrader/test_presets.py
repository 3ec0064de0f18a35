"""How a target's settings follow from its preset, the installer's file, the settings and the host's units."""

import pytest
from msgspec.structs import replace

from beehive.config import Source, load
from beehive.errors import ConfigError
from modules.upgrader.config import PRESET_NAMES, Config, from_json, to_json
from modules.upgrader.host import discovery
from modules.upgrader.host.host import Host
from modules.upgrader.host.services.boot_order import order_recovery
from modules.upgrader.host.services.service import Unit
from modules.upgrader.keadm import main
from modules.upgrader.presets import PRESETS
from modules.upgrader.targets import NoSuchTargetError, Targets, load_enabled
from tests import TOP


class Units:
    """A service manager that knows only units."""

    def __init__(self, units):
        self._units, self.reloads = units, 0

    def unit(self, service):
        return self._units.get(service.name, Unit())

    def reload(self):
        self.reloads += 1


def settings(root, text=""):
    return load({"upgrader": Config}, Source(text=f"upgrader: {{root: {root}, {text}}}"))["upgrader"]


def write(root, path, text=""):
    file = root / path.lstrip("/")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    return file


def host_of(root, name, *argv, entry="{}"):
    config = Targets(settings(root, f"targets: {{{name}: {entry}}}")).settings(name)
    return Host(config, services=Units({config.target.service: Unit(starts=argv[0], argv=argv)} if argv else {}))


def test_every_preset_is_known_to_the_settings_and_recovered_before_its_unit_starts():
    assert tuple(PRESETS) == PRESET_NAMES
    lines = (TOP / "configs/systemd/beehive-recover.service").read_text().splitlines()
    before = {unit for line in lines if line.startswith("Before=") for unit in line[7:].split()}
    assert before == {f"{preset.target.service}.service" for preset in PRESETS.values()}


@pytest.mark.parametrize("name", PRESET_NAMES)
def test_resolved_settings_survive_the_request_file(tmp_path, name):
    host = host_of(tmp_path, name)
    assert Host(from_json(to_json(host.config)), services=host.services).config == host.config


def test_entries_survive_the_request_file(tmp_path):
    config = settings(tmp_path, "targets: {k3s: {images: ['a:1'], imagesDir: /images, soak: 1s}, kubelet: {}}")
    assert from_json(to_json(config)) == config


def test_paths_come_from_the_unit(tmp_path):
    kubelet = host_of(tmp_path, "kubelet", "/opt/bin/kubelet", "--config=/etc/kubernetes/kubelet.yaml").config.target
    assert (kubelet.executable, kubelet.config) == ("/opt/bin/kubelet", "/etc/kubernetes/kubelet.yaml")
    assert (
        host_of(tmp_path, "rke2-agent", "/opt/rke2/bin/rke2", "agent").config.target.executable == "/opt/rke2/bin/rke2"
    )
    assert host_of(tmp_path, "k3s").config.target.executable == "/usr/local/bin/k3s"


def test_k3s_data_directory(tmp_path):
    def runs_from(*flags, entry="{}"):
        (pattern,) = host_of(tmp_path, "k3s", "/usr/local/bin/k3s", "server", *flags, entry=entry).layout.runs_from
        return pattern.removeprefix(str(tmp_path)).removesuffix("/data/*/bin/k3s")

    assert runs_from() == "/var/lib/rancher/k3s"
    write(tmp_path, "/etc/rancher/k3s/config.yaml", "data-dir: /file/")
    assert runs_from() == "/file"
    write(tmp_path, "/etc/rancher/k3s/config.yaml.d/10.yaml", "data-dir: /drop-in")
    assert runs_from() == "/drop-in"
    write(tmp_path, "/etc/systemd/system/k3s.service.env", "K3S_TOKEN=x\nK3S_DATA_DIR='/variable'\n")
    assert runs_from() == "/variable"
    assert runs_from("--data-dir", "/flag") == "/flag"
    assert runs_from("--data-dir", "/flag", entry="{dataDir: /setting}") == "/setting"


@pytest.mark.parametrize(
    ("name", "options", "flags", "url"),
    [
        ("k3s", "", (), ""),
        ("k3s", "https-listen-port: 7443", (), "https://127.0.0.1:7443"),
        ("k3s", "https-listen-port: '7443'", ("--https-listen-port=8443",), "https://127.0.0.1:8443"),
        ("k3s", "{https-listen-port: 7443, supervisor-port: 9000, bind-address: '::'}", (), "https://[::1]:9000"),
        ("rke2-server", "{https-listen-port: 7443, bind-address: 0.0.0.0}", (), ""),
        ("rke2-server", "bind-address: 192.0.2.7", (), "https://192.0.2.7:9345"),
    ],
)
def test_snapshot_and_probe_go_to_where_the_server_listens(tmp_path, name, options, flags, url):
    program = name.partition("-")[0]
    write(tmp_path, f"/etc/rancher/{program}/config.yaml.d/ports.yml", options)
    host = host_of(tmp_path, name, f"/usr/local/bin/{program}", "server", *flags)
    assert host.config.target.snapshot == PRESETS[name].target.snapshot + (("--etcd-server", url) if url else ())
    assert Host(from_json(to_json(host.config)), services=host.services).config == host.config
    ping = discovery.probes_of(replace(host.config, root="/"), ())[-1]
    assert ping.arguments == (f"{url or f'https://127.0.0.1:{PRESETS[name].server_port}'}/ping",)


@pytest.mark.parametrize(
    ("options", "image"),
    [
        ("", "docker.io/rancher/rke2-runtime:{tag}"),
        ("system-default-registry: a.example:5000/hub", "a.example:5000/hub/rancher/rke2-runtime:{tag}"),
        ("{system-default-registry: a.example, runtime-image: b.example/mine:7}", "b.example/mine:7"),
    ],
)
def test_runtime_image_is_the_one_that_rke2_will_load(tmp_path, options, image):
    write(tmp_path, "/etc/rancher/rke2/config.yaml", options)
    host = host_of(tmp_path, "rke2-agent", "/usr/local/bin/rke2", "agent", "-d", "/data")
    assert (host.config.target.images, host.layout.images_dir) == ((image,), tmp_path / "data/agent/images")
    assert host_of(tmp_path, "rke2-agent", entry="{images: []}").config.target.images == ()


def test_agent_target_finds_the_control_socket(tmp_path):
    assert host_of(tmp_path, "beehive").config.target.control == "/var/lib/beehive/control.sock"
    write(tmp_path, "/etc/beehive/edge.yaml", "control: {socket: /run/beehive-control/control.sock}")
    assert host_of(tmp_path, "beehive").config.target.control == "/run/beehive-control/control.sock"


def test_default_probes_of_a_server():
    config = Targets(settings("/", "targetsFile: '', targets: {rke2-server: {}}")).settings("rke2-server")
    urls = [probe.arguments[0] for probe in discovery.probes_of(config, ())]
    assert urls == ["http://127.0.0.1:10248/healthz", "https://127.0.0.1:9345/ping"]


def test_settings_outrank_the_installers_file_field_by_field(tmp_path):
    text = "upgrader: {targets: {k3s: {allow: [a.example/k3s], soak: 5s}, kubelet: {}}}"
    write(tmp_path, "/etc/beehive/targets.yaml", text)
    targets = Targets(settings(tmp_path, "targets: {k3s: {soak: 9s}, kubelet: {enabled: false}}, defaultTarget: k3s"))
    k3s = targets.settings()
    assert (k3s.target.name, k3s.images.allow, k3s.soak, k3s.start_timeout) == ("k3s", ("a.example/k3s",), 9, 300)
    with pytest.raises(NoSuchTargetError, match="no target 'kubelet'; it has k3s, edgecore"):
        targets.settings("kubelet")


def test_default_target_keeps_its_settings_and_backups_when_its_preset_is_enabled(tmp_path):
    config = settings(
        tmp_path, "target: {service: kubelet, imagePath: /k}, images: {allow: [a]}, targets: {kubelet: {}}"
    )
    assert Targets(config).settings("kubelet") == Targets(config).settings() == config


def test_damaged_installers_file_leaves_the_other_targets(tmp_path, caplog):
    write(tmp_path, "/etc/beehive/targets.yaml", "upgrader: {targets: {k3s: {alow: []}}}")
    assert Targets(settings(tmp_path, "targets: {kubelet: {}}")).names() == ["edgecore", "kubelet"]
    assert ".alow: no such setting; did you mean allow?" in caplog.text


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("targets: {kublet: {}}", "kublet is not a preset"),
        ("targets: {node_exporter: {executable: /x}}", "write one like node-exporter"),
        ("targets: {../x: {executable: /x}}", "'../x' is not a valid name"),
        ("targets: {x: {preset: k4s}}", "x.preset: 'k4s' is not one of edgecore"),
        ("targets: {k3s: {files: [etc/x]}}", "k3s.files: 'etc/x' is not the absolute path"),
        ("targets: {k3s: {probes: [{}]}}", "k3s.probes: probe 1 needs exactly one"),
        ("targets: {k3s: {startTimeout: 0s}}", "k3s.startTimeout: must be more than 0"),
        ("targets: {k3s: {images: [pause]}}", "k3s.images: 'pause' is not an image with a tag"),
        ("targets: {k3s: {imagesDir: images}}", "k3s.imagesDir: must be an absolute path"),
        ("defaultTarget: x", "'x' is neither a preset nor in upgrader.targets"),
    ],
)
def test_invalid_settings(tmp_path, text, problem):
    with pytest.raises(ConfigError) as raised:
        settings(tmp_path, text)
    assert problem in str(raised.value)


def test_detection_enables_the_units_in_use_and_keeps_the_allow_lists(tmp_path, capsys):
    file = write(tmp_path, "/edge.yaml")
    wants = tmp_path / "etc/systemd/system/multi-user.target.wants"
    wants.mkdir(parents=True)
    for unit in ("rke2-server", "rke2-agent"):
        write(tmp_path, f"/etc/systemd/system/{unit}.service")
    (wants / "rke2-agent.service").symlink_to("/nowhere/rke2-agent.service")
    write(tmp_path, "/usr/local/bin/rke2")
    command = ["targets", "--detect", "--root", str(tmp_path), "--settings", str(file)]

    assert main([*command, "--allow", "beehive=a.example/one", "--allow", "beehive=a.example/two"]) == 0
    assert "docker.io/rancher/rke2-upgrade" in capsys.readouterr().out
    assert list(load_enabled(settings(tmp_path))) == ["beehive", "rke2-agent"]
    (wants / "rke2-agent.service").unlink()
    assert main(command) == 0
    assert {name: one.allow for name, one in load_enabled(settings(tmp_path)).items()} == {
        "beehive": ("a.example/one", "a.example/two")
    }
    for wrong in ("kublet=a.example/k", "kubelet", "kubelet=a.example/k:v1"):
        assert main([*command, "--allow", wrong]) == 2


@pytest.mark.parametrize(("name", "drop_ins"), [("kubelet", []), ("broker", ["before-broker.conf"])])
def test_recovery_is_ordered_before_a_unit_that_it_does_not_name(tmp_path, name, drop_ins):
    unit = "/etc/systemd/system/beehive-recover.service"
    write(tmp_path, unit, (TOP / "configs/systemd/beehive-recover.service").read_text())
    config = Targets(settings(tmp_path, f"targets: {{{name}: {{executable: /x}}}}")).settings(name)
    services = Units({"beehive-recover": Unit(files=(unit,))})
    order_recovery(Host(config, services=services))
    written = sorted(tmp_path.glob("etc/systemd/system/beehive-recover.service.d/*"))
    assert ([path.name for path in written], services.reloads) == (drop_ins, len(drop_ins))
    assert all(path.read_text() == "[Unit]\nBefore=broker.service\n" for path in written)


@pytest.mark.parametrize("prefix", ["/usr", "/usr/local", "/opt/rke2"])
@pytest.mark.parametrize("is_moved", [False, True])
def test_environment_file_of_rke2_is_read_and_backed_up(tmp_path, prefix, is_moved):
    stem = f"{prefix}/lib/systemd/system/rke2-server"
    write(tmp_path, f"{stem}.env", "HOME=/root\nRKE2_DATA_DIR=/data\n")
    moved = Unit(files=("/etc/systemd/system/rke2-server.service",), environment_files=(f"{stem}.env",))
    config = Targets(settings(tmp_path, "targets: {rke2-server: {}}")).settings("rke2-server")
    host = Host(config, services=Units({"rke2-server": moved if is_moved else Unit(files=(f"{stem}.service",))}))
    assert (host.config.target.data_dir, f"{stem}.env" in host.config.target.files) == ("/data", True)
