"""Finds the edits by hand that `kubeadm upgrade` would overwrite.

kubeadm generates the files again in a temporary directory, from the cluster's ConfigMaps and the host's patches. What
only the host's files have would be lost.
"""

import json
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import yaml

from beehive.api.version import numbers
from beehive.errors import RejectedError
from modules.upgrader.host import kubeadm
from modules.upgrader.host.checks import ExplainedError
from modules.upgrader.host.rancher import flag
from modules.upgrader.host.version_probe import version_of
from modules.upgrader.kinds.kubeadm.commands import Kubeadm, run

_KUBELET = "/var/lib/kubelet/config.yaml"
_UNSET: tuple[object, ...] = (None, "", "0s", "0")
_OF_THE_HOST = ("containerRuntimeEndpoint:", "command: --initial-cluster")
"""What kubeadm itself derives from the host, or from the members that etcd had when the host joined."""
_ANY_ADDRESS = "192.0.2.1"


def check_edits(tool: Kubeadm) -> None:
    """Raise ExplainedError with the settings that would be lost, or RejectedError if kubeadm cannot tell."""
    found = [*_of_manifests(tool), *_of_kubelet(tool)]
    if found:
        more = f" and {len(found) - 1} more" if len(found) > 1 else ""
        advice = "kubeadm would overwrite an edit; undo it, or put it into kubeadm's ConfigMap or patches"
        raise ExplainedError(f"{advice}: {found[0]}{more}", found)


def differences(actual: object, generated: object) -> list[str]:
    """Describe the values that only `actual` has, and the arguments that were taken out of its commands."""
    ours, theirs = list(_facts(actual)), list(_facts(generated))
    changed = {fact.partition("=")[0] for fact in ours}
    removed = [fact for fact in theirs if "command: " in fact and fact.partition("=")[0] not in changed]
    found = [*(f"has {fact}" for fact in ours if fact not in theirs), *(f"lacks {fact}" for fact in removed)]
    return [line for line in found if not any(own in line for own in _OF_THE_HOST)]


def _facts(value: object, path: str = "") -> Iterator[str]:
    """Yield a line for each value that is set. The order of a list does not count."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _facts(inner, f"{path}.{key}" if path else str(key))
    elif isinstance(value, list):
        for inner in value:
            yield from _facts(
                inner, f"{path}[{inner['name']}]" if isinstance(inner, dict) and "name" in inner else path
            )
    elif value not in _UNSET:
        yield f"{path}: {value if isinstance(value, str) else json.dumps(value, default=str)}"


def _of_kubelet(tool: Kubeadm) -> Iterator[str]:
    settings = tool.config_map("kubelet-config", "kubelet")
    # kubeadm would take a worker's CA certificate, which has no key, for an incomplete external CA.
    cluster = tool.cluster | {"kubernetesVersion": tool.version, "certificatesDir": "/nonexistent"}
    generated = _generate(tool, tool.program, [("kubelet-start",)], cluster, settings)
    yield from _compare(tool.layout.below(_KUBELET), generated)


def _of_manifests(tool: Kubeadm) -> Iterator[str]:
    """Compare the manifests with those of the kubeadm that wrote them. An unfinished upgrade has left a mixture."""
    if not tool.is_control_plane or tool.begun:
        return
    layout = tool.layout
    version = kubeadm.version_in_manifest(layout, kubeadm.API_SERVER)
    has_etcd = kubeadm.manifest_path(layout, kubeadm.ETCD).exists() and "external" not in tool.cluster.get("etcd", {})
    phases = [("control-plane", "all"), *([("etcd", "local")] if has_etcd else [])]
    generated = _generate(tool, _kubeadm_of(tool, version), phases, tool.cluster | {"kubernetesVersion": version})
    for component in (*kubeadm.COMPONENTS, *([kubeadm.ETCD] if has_etcd else [])):
        lines = _compare(kubeadm.manifest_path(layout, component), generated)
        # Each patch release of kubeadm may choose another etcd, and an upgrade never goes back to an older one.
        yield from (line for line in lines if "[etcd].image: " not in line)


def _kubeadm_of(tool: Kubeadm, version: str) -> Path:
    """Return a kubeadm of the same minor version, because the next one writes other manifests."""
    installed = kubeadm.companions(tool.layout)["kubeadm"]
    for program in (installed, tool.program):
        if (numbers(version_of(program, tool.host.config.version_timeout)) or ())[:2] == (numbers(version) or ())[:2]:
            return program
    raise RejectedError(f"the manifests cannot be checked for edits; put kubeadm {version} back at {installed}")


def _generate(
    tool: Kubeadm, program: Path, phases: Sequence[Sequence[str]], *documents: dict[str, Any]
) -> dict[str, bytes]:
    """Return, by name, the files that these phases of `kubeadm init` write in a dry run."""
    server, etcd = (kubeadm.container(tool.layout, one).get("command", ()) for one in (kubeadm.API_SERVER, "etcd"))
    port, name = flag(server, "--secure-port"), flag(etcd, "--name")
    own = {
        "apiVersion": tool.cluster.get("apiVersion"),
        "kind": "InitConfiguration",
        "localAPIEndpoint": {
            "advertiseAddress": flag(server, "--advertise-address") or _ANY_ADDRESS,
            "bindPort": int(port) if port.isdecimal() else 6443,
        },
        "nodeRegistration": {"criSocket": "unix:///run/unused.sock", "name": name or "unused"},
        **({"patches": {"directory": str(tool.patches)}} if tool.patches else {}),
    }
    with tempfile.TemporaryDirectory() as directory:
        config, output = Path(directory, "kubeadm.yaml"), Path(directory, "output")
        config.write_text(yaml.safe_dump_all((own, *documents)), encoding="utf-8")
        output.mkdir()
        for phase in phases:
            argv = (str(program), "init", "phase", *phase, "--dry-run", f"--config={config}")
            run(argv, environment={"KUBEADM_INIT_DRYRUN_DIR": str(output)})
        return {path.name: path.read_bytes() for path in output.rglob("*.yaml")}


def _compare(path: Path, generated: dict[str, bytes]) -> list[str]:
    if path.name not in generated:
        raise RejectedError(f"{path} cannot be checked for edits, because kubeadm's dry run did not write it")
    try:
        actual = yaml.safe_load(path.read_bytes())
    except (yaml.YAMLError, ValueError):
        raise RejectedError(f"{path} is not valid YAML; repair it") from None
    return [f"{path.name} {line}" for line in differences(actual, yaml.safe_load(generated[path.name]))]
