"""Establishes that `kubeadm upgrade` can succeed on this host. Apart from pulling images, it changes nothing."""

import re
import tempfile
from collections.abc import Callable
from pathlib import Path

import anyio
import yaml

from beehive.api.values.version import is_newer, numbers
from beehive.errors import RejectedError
from beehive.files import read_text
from modules.clients.linux import resources
from modules.rules.kubeadm import NO_WAY_BACK
from modules.upgrader.host.health import preflight
from modules.upgrader.host.health.checks import KEADM, DiskSpace, require_disk_space
from modules.upgrader.host.health.obstacles import independent, is_rehearsal, note_unchecked
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes import etcd, kubeadm
from modules.upgrader.host.kubernetes.cri import Cri
from modules.upgrader.host.kubernetes.new_kubelet import check_kubelet
from modules.upgrader.kinds.kubeadm import coredns, kube_proxy, static_pods
from modules.upgrader.kinds.kubeadm.commands import API_TIMEOUT, UPGRADE_TIMEOUT, Kubeadm, run
from modules.upgrader.kinds.kubeadm.edits import check_edits
from modules.upgrader.kinds.kubeadm.images import Images
from modules.upgrader.staging import endpoint
from modules.upgrader.staging.headroom import with_headroom

_REWRITES_FLAGS = (1, 34)
_BARE_FLAG = re.compile(r'[\s"](--[\w-]++)(?:"|\s++(?:--|"|\Z))')


def check_host(host: Host, upgrade_tool: str) -> None:
    """Require a node of kubeadm whose programs can be replaced. Raises RejectedError."""
    if not kubeadm.is_managed(host.layout):
        raise RejectedError(f"kubeadm has not set up this node, as {kubeadm.FLAGS} is missing; use the target kubelet")
    if upgrade_tool != KEADM:
        raise RejectedError("this target runs kubeadm itself; remove upgradeTool from the job")
    programs = kubeadm.companions(host.layout)
    if "kubeadm" not in programs:
        raise RejectedError(f"kubeadm is neither in {host.layout.executable.parent} nor on the PATH; install it")
    for path in programs.values():
        preflight.check_file(host, path)


def silence(host: Host) -> float:
    """Return for how many seconds the upgrade may keep the host or its API server from answering."""
    return API_TIMEOUT + (UPGRADE_TIMEOUT if kubeadm.is_control_plane(host.layout) else 0.0)


def check_upgrade(tool: Kubeadm, report: Callable[[str], None] = lambda _: None) -> None:
    """Run the checks that need the new programs. Raises RejectedError, UnavailableError or OSError."""
    running = kubeadm.version_in_manifest(tool.layout, kubeadm.API_SERVER) if tool.is_control_plane else ""
    if tool.is_control_plane and not (running or tool.begun):
        path = kubeadm.manifest_path(tool.layout, kubeadm.API_SERVER)
        raise RejectedError(f"the API server's version cannot be read from the image in {path}; repair that file")
    if problem := version_problem(tool.version, tool.cluster_version, running):
        if tool.is_control_plane or not (is_rehearsal() and numbers(tool.cluster_version)):
            raise RejectedError(problem)
        note_unchecked("kubeadm's preflight of a worker needs the upgraded control plane")
    with independent():
        _check_flags(tool)
    kubelet_file = None
    with independent():
        kubelet_file = check_edits(tool)
    with independent():
        check_kubelet(tool.host, tool.kubelet, kubelet_file)
    if problem:
        return
    if tool.is_control_plane:
        _check_control_plane(tool, report)
    report("running kubeadm's preflight checks")
    tool.preflight()


def _check_flags(tool: Kubeadm) -> None:
    """When kubeadm rewrites its file of flags, it gives one without a value the next flag as its value, or drops it."""
    if (numbers(tool.version) or ()) < _REWRITES_FLAGS:
        return
    if bare := _BARE_FLAG.search(read_text(tool.layout.below(kubeadm.FLAGS), errors="replace")):
        raise RejectedError(f"kubeadm would damage the flag {bare[1]} in {kubeadm.FLAGS}; write {bare[1]}=true")


def _check_control_plane(tool: Kubeadm, report: Callable[[str], None]) -> None:
    with independent():
        require_disk_space(with_headroom(tool.host.config, _disk_space(tool)))
    with independent():
        static_pods.check_duplicates(tool.layout)
    with independent():
        static_pods.check_new_manifests(tool)
    with independent():
        coredns.patch(tool)
    with independent():
        kube_proxy.check_proxy(tool)
    images = _images(tool)
    with independent():
        etcd.check_members(tool.layout, images)
    if tool.applies and not tool.begun:
        report("running kubeadm upgrade plan")
        with independent():
            tool.plan()
    runtime = endpoint.find(tool.host.config)
    node_images = Images(tool.host, Cri(runtime.socket, runtime.origin))
    for image in images:
        report(f"providing {image}")
        with independent():
            anyio.run(node_images.provide, image)


def version_problem(wanted: str, cluster: str, api_server: str) -> str | None:
    """Return why the node cannot go to this version, or None. A worker has no `api_server`.

    `cluster` is the version that kubeadm has recorded for the cluster, and `api_server` is the one in this node's
    manifest. A worker must not get ahead of the cluster's minor version. A control-plane node can neither go back nor
    skip a minor version, judged by both of these versions.
    """
    wanted_numbers = numbers(wanted)
    recorded = numbers(cluster)
    if not (wanted_numbers and recorded):
        return f"kubeadm-config has the kubernetesVersion {cluster[:64]!r}; set it to the version that runs"
    if not api_server:
        is_early = wanted_numbers[:2] > recorded[:2]
        return f"the control plane is at {cluster}; upgrade its nodes to {wanted} first" if is_early else None
    for version in (cluster, api_server):
        if is_newer(version, wanted):
            return f"the control plane is at {version}, newer than {wanted}; {NO_WAY_BACK}"
    oldest = min(recorded, numbers(api_server) or recorded)
    oldest_major, oldest_minor = oldest[:2]
    _, wanted_minor = wanted_numbers[:2]
    if wanted_minor > oldest_minor + 1:
        return f"kubeadm cannot skip a minor version; upgrade to v{oldest_major}.{oldest_minor + 1} before {wanted}"
    return None


def _disk_space(tool: Kubeadm) -> list[DiskSpace]:
    """Return what our snapshot and kubeadm's copy of etcd's data need. They may share a file system."""
    snapshot, data = etcd.sizes(tool.layout)
    own_etc = tool.layout.etc
    kubeadm_etc = tool.layout.below(kubeadm.ETC)
    needs_by_device: dict[int, tuple[Path, dict[str, int]]] = {}
    for path, needs in ((own_etc, {"etcd snapshot": snapshot}), (kubeadm_etc, {"kubeadm's copy of etcd": data})):
        reserve = {"reserve": tool.host.config.limits.reserve_bytes}
        _, device_needs = needs_by_device.setdefault(path.stat().st_dev, (path, reserve))
        device_needs.update(needs)
    return [DiskSpace(str(path), resources.disk_free(path), needs) for path, needs in needs_by_device.values()]


def _images(tool: Kubeadm) -> list[str]:
    with tempfile.NamedTemporaryFile("w", suffix=".yaml", encoding="utf-8") as config:
        yaml.safe_dump(tool.cluster | {"kubernetesVersion": tool.version}, config)
        config.flush()
        return run((tool.program, "config", "images", "list", f"--config={config.name}")).split()
