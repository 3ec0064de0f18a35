"""Derives defaults from the host's own configuration: the target's unit and the program's own settings.

A *preset* is the built-in description of a known target, such as `k3s`. A setting that still has its preset's value is
replaced with what the host really uses. One that the user has changed is kept.
"""

import contextlib
import re
import socket
from collections.abc import Sequence
from pathlib import Path, PurePosixPath
from typing import Any

from msgspec.structs import replace

from beehive.documents import read_yaml
from beehive.errors import UnavailableError
from beehive.files import read_text
from modules.clients.rancher import Options, flag
from modules.upgrader import presets
from modules.upgrader.config import Config, Target
from modules.upgrader.host.health.probes import CONNECTED, HTTP, LEASE, ProbeSpec, spec_of
from modules.upgrader.host.kubernetes import kubeadm
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.services.command_line import directory_of, environment_files, environment_of, expand
from modules.upgrader.host.services.service import Service, ServiceManager, Unit

_EDGECORE_PORT = 10350
_KUBELET_PORT = 10248
_LEASE_DURATION = 40
_AGENT_TIMEOUT = 15.0
_LEASE_AGE = 0.625
"""The share of a Lease's duration after which it is stale. It is renewed every quarter, so two renewals are missing."""


def resolve_paths(config: Config, services: ServiceManager) -> Config:
    """Replace the default paths of the target with those that it really uses. Other values are kept."""
    if config.target.preset == presets.BEEHIVE:
        return replace(config, target=_agent(config))
    if config.target.preset not in ("", presets.EDGECORE):
        return replace(config, target=_of_preset(config, services))
    return replace(config, target=_of_edgecore(config, services))


def _of_edgecore(config: Config, services: ServiceManager) -> Target:
    """Complete EdgeCore's target from its unit and its settings. A target without a preset may also be EdgeCore."""
    target = config.target
    default = Target()
    unit = Unit()
    has_default_config = target.config == default.config
    # The unit is read only if the program's path or that of its configuration has to be taken from it.
    if not target.executable or (_is(target, presets.EDGECORE) and has_default_config):
        with contextlib.suppress(UnavailableError):
            unit = services.unit(Service(target.service))
    if not target.executable:
        target = replace(target, executable=_program(config, unit, presets.EDGECORE))
    if not _is(target, presets.EDGECORE):
        return target
    config_in_unit = _config_flag(unit, Layout(config))
    if has_default_config and config_in_unit.startswith("/"):
        target = replace(target, config=config_in_unit)
    if target.database == default.database and target.config:
        source = setting(read_yaml(Layout(config).below(target.config)), "database.dataSource", "")
        target = replace(target, database=database_path(source) or default.database)
    return target


def database_path(source: str) -> str:
    """Return the file that EdgeCore's `dataSource` names, which may be a URI with options."""
    return source.removeprefix("file:").partition("?")[0]


def node_name(override: object) -> str:
    """Return the name of the Node that EdgeCore registers with this `hostnameOverride`."""
    return str(override or socket.gethostname()).strip().lower()


def _expanded(unit: Unit, layout: Layout) -> Unit:
    """Return the unit with the variables in its command line substituted."""
    with contextlib.suppress(OSError):
        return replace(unit, argv=tuple(expand(unit.argv, environment_of(unit, environment_files(unit, layout)))))
    return unit


def _config_flag(unit: Unit, layout: Layout) -> str:
    """Return the file that the unit gives to EdgeCore, or an empty string."""
    path = flag(_expanded(unit, layout).argv, "--config")
    is_wrapped = PurePosixPath(unit.starts).name != presets.EDGECORE  # A wrapper may change the directory.
    return str(PurePosixPath(directory_of(unit), path)) if path and not is_wrapped else path


def _program(config: Config, unit: Unit, name: str) -> str:
    """Return the path of the unit's program with this name, or an empty string.

    A wrapper such as `sh -c` has it among its arguments.
    """
    for argument in (unit.starts, *unit.argv):
        if not argument.startswith("/") or PurePosixPath(argument).name != name:
            continue
        if argument == unit.starts or Layout(config).below(argument).is_file():
            return argument
    return ""


def _of_preset(config: Config, services: ServiceManager) -> Target:
    """Complete the target of a kubelet, K3s or RKE2 from its unit."""
    target = config.target
    unit = Unit()
    layout = Layout(config)
    preset = presets.PRESETS.get(target.preset)
    if preset is None:  # A later release wrote the request, whose paths are already resolved.
        return target
    with contextlib.suppress(UnavailableError):
        unit = services.unit(Service(target.service))
    if not target.executable:
        program = _program(config, unit, PurePosixPath(preset.executable).name)
        target = replace(target, executable=program or preset.executable)
    unit = _expanded(unit, layout)
    is_rancher = bool(preset.data_dir)
    config_flags = ("--config", "-c") if is_rancher else ("--config",)
    config_in_unit = flag(unit.argv, *config_flags)
    if target.config == preset.target.config and config_in_unit.startswith("/"):
        target = replace(target, config=config_in_unit)
    if layout.runs_kubeadm:  # As `files`, kubeadm and kubectl are backed up and restored with the kubelet.
        companions = kubeadm.companions(Layout(replace(config, target=target))).values()
        programs = (f"/{path.relative_to(layout.root)}" for path in companions if path.is_relative_to(layout.root))
        target = _with_release_files(target, *programs)
    return _of_rancher(target, preset, layout, unit) if is_rancher else target


def _with_release_files(target: Target, *paths: str) -> Target:
    """Add `files` that are no data, so that every rollback restores them."""
    files = tuple(dict.fromkeys((*target.files, *paths)))
    return replace(target, files=files, config_files=tuple(dict.fromkeys((*target.config_files, *paths))))


def _of_rancher(target: Target, preset: presets.Preset, layout: Layout, unit: Unit) -> Target:
    """Complete the target of K3s or RKE2 from the program's own options."""
    options = Options(layout.below(target.config) if target.config else None, unit.argv)
    if target.files == preset.target.files:
        target = _with_release_files(target, *_environment_files(target, unit))
    if not target.data_dir:
        target = replace(target, data_dir=_data_dir(target, layout, unit, options).rstrip("/") or preset.data_dir)
    if target.images == (presets.RKE2_RUNTIME,):
        target = replace(target, images=(_runtime_image(options),))
    if not preset.server_port:
        return target
    url = target.server_url or _server_url(options, preset.server_port, is_movable=target.preset == "k3s")
    # The snapshot command gets a flag only if it needs one, because older releases of the program lack that flag.
    is_default_url = url == listener_url("https", "", preset.server_port)
    is_users_command = target.snapshot != preset.target.snapshot
    if is_default_url or is_users_command:
        return replace(target, server_url=url)
    return replace(target, server_url=url, snapshot=(*target.snapshot, "--etcd-server", url))


def _environment_files(target: Target, unit: Unit) -> list[str]:
    """Return the `.env` files of K3s or RKE2. RKE2 has one beside its unit, wherever that was installed."""
    paths = []
    if "rke2" in target.preset and unit.files:
        paths.append(str(PurePosixPath(unit.files[0]).with_suffix(".env")))
    paths += [path for path in unit.environment_files if PurePosixPath(path).name == f"{target.service}.env"]
    return paths


def _data_dir(target: Target, layout: Layout, unit: Unit, options: Options) -> str:
    """Return the data directory of K3s or RKE2. Flags outrank the environment, which outranks the files."""
    candidates = [options.get("data-dir")]
    for pattern in target.files:
        with contextlib.suppress(OSError):
            text = read_text(layout.below(pattern), errors="replace")
            candidates += re.findall(r"""^(?:K3S|RKE2)_DATA_DIR=["']?([^"'\n]*)""", text, re.MULTILINE)
    candidates.append(flag(unit.argv, "-d", "--data-dir"))
    return next((path for path in reversed(candidates) if path.startswith("/")), "")


def _runtime_image(options: Options) -> str:
    """Return the name of RKE2's runtime image, as its options change it."""
    if image := options.get("runtime-image"):
        has_tag = ":" in image.rpartition("/")[2]
        return image if has_tag else f"{image}:latest"
    registry = options.get("system-default-registry").rstrip("/")
    return presets.RKE2_RUNTIME.replace("docker.io", registry) if registry else presets.RKE2_RUNTIME


def _server_url(options: Options, port: int, *, is_movable: bool) -> str:
    """Return where a server answers. RKE2 has a fixed port."""
    if is_movable:
        for text in (options.get("supervisor-port"), options.get("https-listen-port")):
            if text.isdecimal() and int(text) != 0:
                port = int(text)
                break
    return listener_url("https", options.get("bind-address"), port)


def _agent(config: Config) -> Target:
    """Complete the agent's own target with the control socket that its settings name."""
    target = config.target
    layout = Layout(config)
    if target.control:
        return target
    settings = read_yaml(layout.config)
    default = f"{setting(settings, 'runtime.data', '') or '/var/lib/beehive'}/control.sock"
    path = Path(setting(settings, "control.socket", "") or default)  # These settings include the root.
    return replace(
        target, control=f"/{path.relative_to(layout.root)}" if path.is_relative_to(layout.root) else str(path)
    )


def probes_of(config: Config, argv: Sequence[str]) -> tuple[ProbeSpec, ...]:
    """Return the target's probes. `argv` is the command line of its running process."""
    if config.target.probes is None:
        return _defaults(config, argv)
    probes: list[ProbeSpec] = []
    for probe in config.target.probes:
        if probe.defaults:
            probes += _defaults(config, argv)
        else:
            probes.append(spec_of(probe))
    return tuple(dict.fromkeys(probes))


def edgecore_probes(layout: Layout) -> tuple[ProbeSpec, ...]:
    """Return EdgeCore's `/healthz`, and its Lease, because `/healthz` also passes while CloudCore is unreachable."""
    settings = read_yaml(layout.config)
    if not setting(settings, "modules.edged.enable", True):  # edged serves /healthz and renews the Lease.
        return ()
    kubelet = "modules.edged.tailoredKubeletConfig"
    address = setting(settings, f"{kubelet}.address", "")
    probes = _healthz(address, setting(settings, f"{kubelet}.readOnlyPort", _EDGECORE_PORT))
    if layout.database and setting(settings, "modules.edgeHub.enable", True):
        node = node_name(setting(settings, "modules.edged.hostnameOverride", ""))
        duration = setting(settings, f"{kubelet}.nodeLeaseDurationSeconds", 0) or _LEASE_DURATION
        probes += (ProbeSpec("cloudcore", LEASE, (str(layout.database), node), max_age=duration * _LEASE_AGE),)
    return probes


def edgecore_pod_directory(layout: Layout) -> Path:
    """Return the directory in which EdgeCore has the volumes of each Pod."""
    root = setting(read_yaml(layout.config), "modules.edged.rootDirectory", "")
    return layout.below(root or "/var/lib/kubelet") / "pods"


def kubelet_files(layout: Layout, argv: Sequence[str]) -> list[Path | None]:
    """Return the configuration files of a kubelet with this command line, in the order in which it applies them."""
    main = flag(argv, "--config")
    directory = flag(argv, "--config-dir")
    drop_ins = sorted(layout.below(directory).rglob("*.conf")) if directory else []
    return [layout.below(main) if main else layout.config, *drop_ins]


def kubelet_probes(layout: Layout, argv: Sequence[str]) -> tuple[ProbeSpec, ...]:
    """Return the kubelet's `/healthz`. As in the kubelet, flags outrank drop-in files, which outrank the main file."""
    address = ""
    port = _KUBELET_PORT
    for settings in map(read_yaml, kubelet_files(layout, argv)):
        address = setting(settings, "healthzBindAddress", address)
        port = setting(settings, "healthzPort", port)
    given = flag(argv, "--healthz-port")
    return _healthz(flag(argv, "--healthz-bind-address") or address, int(given) if given.isdecimal() else port)


def _defaults(config: Config, argv: Sequence[str]) -> tuple[ProbeSpec, ...]:
    """Return the built-in probes of a known program. A user's own service has none."""
    layout = Layout(config)
    if layout.control:
        return (ProbeSpec("cloud", CONNECTED, (str(layout.control),), _AGENT_TIMEOUT),)
    if layout.root != Path("/"):  # A directory that simulates a host does not own this machine's ports.
        return ()
    if _is(config.target, presets.KUBELET):
        return kubelet_probes(layout, argv)
    if _is(config.target, presets.EDGECORE):
        return edgecore_probes(layout)
    preset = presets.PRESETS.get(config.target.preset)
    if preset is None:
        return ()
    server = config.target.server_url.rstrip("/") or listener_url("https", "", preset.server_port)
    ping = [("ping", f"{server}/ping")] if preset.server_port else []
    return tuple(ProbeSpec(name, HTTP, (url,)) for name, url in (*preset.health, *ping))


def _is(target: Target, program: str) -> bool:
    """Return whether the target's preset, service or executable has the program's name."""
    return program in (target.preset, target.service, PurePosixPath(target.executable).name)


def _healthz(address: str, port: int) -> tuple[ProbeSpec, ...]:
    """Return the probe for a listener. Port 0 disables it."""
    return (ProbeSpec("healthz", HTTP, (f"{listener_url('http', address, port)}/healthz",)),) if port > 0 else ()


def listener_url(scheme: str, address: str, port: int) -> str:
    """Return the URL of a listener. A wildcard address is reached through loopback."""
    host = {"": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}.get(address, address)  # noqa: S104 - nothing is bound
    return f"{scheme}://[{host}]:{port}" if ":" in host else f"{scheme}://{host}:{port}"


def setting(document: object, path: str, default: Any) -> Any:
    """Return the value at a dotted path, or `default` if it is missing or has another type than `default`."""
    for key in path.split("."):
        document = document.get(key) if isinstance(document, dict) else None
    return document if type(document) is type(default) else default
