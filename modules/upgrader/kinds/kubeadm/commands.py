"""Runs the kubeadm and kubectl of the new version, and decides which form of `kubeadm upgrade` this host needs."""

import functools
import json
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from beehive.api.version import canonical, same
from beehive.errors import RejectedError
from modules.upgrader.host import kubeadm
from modules.upgrader.host.checks import ExplainedError
from modules.upgrader.host.host import Host
from modules.upgrader.host.kill import kill_group
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.service import COMMAND_ENVIRONMENT
from modules.upgrader.redaction import with_last_log_line

UPGRADE_TIMEOUT = 1500.0
"""Seconds for one `kubeadm upgrade`, which itself waits up to five minutes for each of four static Pods."""
API_TIMEOUT = 300.0
"""Seconds that the API server may take to return, as after a power cut."""
_TIMEOUT = 180.0
_POLL = 0.1
_DEFAULT_PATCHES = "/etc/kubernetes/patches"
_NO_CAUSE = ("To see the stack trace", "[preflight] If you know")


def run(
    argv: Sequence[str | Path],
    timeout: float = _TIMEOUT,
    environment: Mapping[str, str] | None = None,
    meanwhile: Callable[[], None] = lambda: None,
) -> str:
    """Run a command and return its standard output. Raises ExplainedError or OSError."""
    name = " ".join((Path(argv[0]).name, *(word for word in map(str, argv[1:3]) if not word.startswith("-"))))
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        child = subprocess.Popen(
            argv,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=errors,
            cwd="/",
            umask=0o022,
            process_group=0,
            env={**COMMAND_ENVIRONMENT, **(environment or {})},
        )
        deadline, how = time.monotonic() + timeout, ""
        try:
            while child.poll() is None and time.monotonic() < deadline:
                meanwhile()
                time.sleep(_POLL)
        finally:
            if child.poll() is None:
                kill_group(child.pid, None)
                how = f"timed out after {timeout:g} s"
            child.wait()
        output.seek(0)
        errors.seek(0)
        printed, complaints = (file.read().decode("utf-8", "replace") for file in (output, errors))
    if not child.returncode:
        return printed
    lines = [line for line in (printed + complaints).splitlines() if line.strip() and not line.startswith(_NO_CAUSE)]
    causes = [line for line in lines if "[ERROR " in line] or [line for line in lines if line.startswith("error")]
    raise ExplainedError(with_last_log_line(f"{name} {how or 'failed'}", causes[:1] or lines), lines)


class Kubeadm:
    """kubeadm for one version on one host. `programs` is the directory with that version's kubeadm and kubectl."""

    def __init__(self, host: Host, version: str, programs: Path) -> None:
        self.host, self.layout, self.version = host, host.layout, canonical(version)
        self.program, self._kubectl = programs / "kubeadm", programs / "kubectl"
        self.is_control_plane = kubeadm.is_control_plane(self.layout)
        name = "admin.conf" if self.is_control_plane else "kubelet.conf"
        self._kubeconfig = f"--kubeconfig={self.layout.below(kubeadm.ETC) / name}"

    @functools.cached_property
    def begun(self) -> kubeadm.Begun | None:
        """The upgrade of this host's control plane that an earlier run has left unfinished."""
        return kubeadm.unfinished_upgrade(self.layout, self.host.current_or_none().version)

    @functools.cached_property
    def cluster(self) -> dict[str, Any]:
        """The cluster's ClusterConfiguration. Raises RejectedError."""
        return self.config_map("kubeadm-config", "ClusterConfiguration")

    @property
    def cluster_version(self) -> str:
        """The version that the last `kubeadm upgrade apply` has recorded."""
        return str(self.cluster.get("kubernetesVersion", ""))

    @property
    def applies(self) -> bool:
        """Whether this host runs `apply`. It repeats its own, which may have failed after recording the version."""
        is_repeated = self.begun is not None and self.begun.applies
        return self.is_control_plane and (is_repeated or not same(self.cluster_version, self.version))

    @property
    def command(self) -> str:
        """The command that this host runs, for messages."""
        return f"kubeadm upgrade {'apply' if self.applies else 'node'}"

    @property
    def patches(self) -> Path | None:
        """The host's directory of patches. Raises RejectedError if the settings name one that is missing."""
        given = self.host.config.target.patches
        path = self.layout.below(given or _DEFAULT_PATCHES)
        if given and not path.is_dir():
            raise RejectedError(f"{path} is not a directory; correct upgrader.targets.{self.layout.target}.patches")
        return path if given != "" and path.is_dir() else None

    def config_map(self, name: str, key: str) -> dict[str, Any]:
        """Return the YAML document in one of kubeadm's ConfigMaps. Raises RejectedError."""
        text = self._get(f"/api/v1/namespaces/kube-system/configmaps/{name}")
        try:
            return dict(yaml.safe_load(json.loads(text)["data"][key]))
        except (ValueError, LookupError, TypeError, yaml.YAMLError):
            raise RejectedError(f"the ConfigMap kube-system/{name} has no valid {key}; repair it") from None

    def _get(self, path: str) -> str:
        return run((self._kubectl, "get", f"--raw={path}", self._kubeconfig, "--request-timeout=30s"))

    def wait_for_api(self) -> None:
        """Wait until the API server answers and, for a control plane, its Nodes are Ready. Raises RejectedError."""
        deadline = time.monotonic() + API_TIMEOUT
        ready = ("wait", "node", "--for=condition=Ready", "--selector=node-role.kubernetes.io/control-plane")
        while True:
            try:
                self._get("/readyz")
                if self.is_control_plane:
                    with tempfile.TemporaryDirectory() as cache:
                        run((self._kubectl, *ready, self._kubeconfig, f"--cache-dir={cache}"))
            except ExplainedError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(2)
            else:
                return

    def _ignored(self) -> str:
        """Return the flag for the checks of kubeadm that fail in a healthy cluster.

        One gives a Job 15 seconds on any node, even an offline one. Two look for a CoreDNS that is turned off.
        """
        has_no_dns = (self.cluster.get("dns") or {}).get("disabled")
        return "--ignore-preflight-errors=CreateJob" + (
            ",CoreDNSUnsupportedPlugins,CoreDNSMigration" if has_no_dns else ""
        )

    def plan(self) -> None:
        """Run kubeadm's own checks of the cluster. Raises RejectedError."""
        run((self.program, "upgrade", "plan", self.version, self._kubeconfig, self._ignored()))

    def upgrade(self, environment: Mapping[str, str], meanwhile: Callable[[], None]) -> None:
        """Run `kubeadm upgrade`. Raises RejectedError."""
        form = ("apply", self.version, "--yes", self._ignored()) if self.applies else ("node",)
        patches = (f"--patches={self.patches}",) if self.patches else ()
        keadm_log.info("running kubeadm upgrade %s", " ".join((*form, *patches)))
        argv = (self.program, "upgrade", *form, self._kubeconfig, *patches)
        for line in run(argv, UPGRADE_TIMEOUT, environment, meanwhile).splitlines():
            keadm_log.info("kubeadm: %s", line)
