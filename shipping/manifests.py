"""Renders the Helm chart to the plain manifests in configs/: `python shipping/manifests.py --helm HELM`."""

import argparse
import json
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[1]
CHART = SOURCE / "configs" / "helm" / "beehive"
INSTALL = SOURCE / "configs" / "install.yaml"
POLICIES = SOURCE / "configs" / "policies.yaml"
KUSTOMIZED = SOURCE / "configs" / "kustomize" / "cloud.yaml"
KUBERNETES = "1.34.4"
"""The Kubernetes version to render for. The chart declares which versions it supports."""
_WITHOUT_POLICIES = ("--kube-version", "1.29.0")

_HEAD = """\
# Beehive's cloud components. `make manifests` generates this file from configs/helm/beehive; do not edit it.
#   kubectl get namespace kubeedge || kubectl create namespace kubeedge
#   kubectl apply --server-side -f configs/install.yaml
#   kubectl apply --server-side -f configs/policies.yaml  # on Kubernetes 1.30 and later
# First set the names by which edge hosts reach the hub, and in a clone your image. The chart offers more options.
# The namespace is not in this file, so that `kubectl delete -f` does not remove KubeEdge's CloudCore with it.
"""
_POLICIES_HEAD = """\
# The limits that RBAC cannot express, and the role that relies on them. `make manifests` generates this file.
# Apply it after configs/install.yaml or configs/rbac.yaml, and only on Kubernetes 1.30 and later:
#   kubectl apply --server-side -f configs/policies.yaml
"""
_KUSTOMIZED_HEAD = "# The part of configs/kustomization.yaml that `make manifests` generates; do not edit it.\n"
_OWN_NAMESPACE = [
    {"name": "POD_NAMESPACE", "valueFrom": {"fieldRef": {"fieldPath": "metadata.namespace"}}},
    {"name": "BEEHIVE_INFORMER_NAMESPACE", "value": "$(POD_NAMESPACE)"},
    {"name": "BEEHIVE_ADMISSION_REGISTER_NAMESPACE", "value": "$(POD_NAMESPACE)"},
    {"name": "BEEHIVE_ETCDMANAGER_REPORT", "value": "$(POD_NAMESPACE)/beehive-etcd"},
]
_ACCOUNT = "request.userInfo.username == 'system:serviceaccount:kubeedge:beehive'"
_ACCOUNT_IN_ANY_NAMESPACE = (
    "request.userInfo.username.matches('^system:serviceaccount:[^:]+:beehive$') && "
    "authorizer.group('beehive.kubeedge.io').resource('noderollouts').subresource('status').check('patch').allowed()"
)


def render(helm: Path, *options: str, release: str = "beehive") -> str:
    """Return the output of `helm template` for the chart. Raises SystemExit with Helm's error if it fails."""
    where = ("--namespace", "kubeedge", "--kube-version", KUBERNETES)
    command: list[str | Path] = [helm, "template", release, CHART, *where, *options]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"helm template: {done.stderr.strip()}")
    text: str = done.stdout
    return text


def install(helm: Path) -> str:
    """Return the content of configs/install.yaml, which every supported version of Kubernetes accepts."""
    return _HEAD + "".join(_documents(render(helm, "--include-crds", *_WITHOUT_POLICIES)))


def policies(helm: Path) -> str:
    """Return the content of configs/policies.yaml: what differs in a cluster that has admission policies."""
    common = _documents(render(helm, *_WITHOUT_POLICIES))
    added = [one for one in _documents(render(helm)) if one not in common]
    return _POLICIES_HEAD + "".join(sorted(added, key=lambda one: "kind: ClusterRole" in one))


def kustomized(helm: Path) -> str:
    """Return the objects of the Kustomize base. Kustomize changes no namespace within a text, so none relies on one."""
    rendered = render(helm, "--set-json", f"env={json.dumps(_OWN_NAMESPACE)}")
    return _KUSTOMIZED_HEAD + "".join(_documents(rendered.replace(_ACCOUNT, _ACCOUNT_IN_ANY_NAMESPACE)))


def _documents(rendered: str) -> list[str]:
    """Split Helm's output into its documents, without the labels that name Helm."""
    lines = (line for line in rendered.splitlines() if "managed-by:" not in line and "helm.sh/chart:" not in line)
    return [f"---\n{one}\n" for one in "\n".join(("", *lines)).split("\n---\n") if one]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="shipping/manifests.py", description="Write the plain manifests.")
    parser.add_argument("--helm", type=Path, required=True, help="path of the helm executable")
    helm = parser.parse_args(arguments).helm
    INSTALL.write_text(install(helm), encoding="utf-8")
    POLICIES.write_text(policies(helm), encoding="utf-8")
    KUSTOMIZED.write_text(kustomized(helm), encoding="utf-8")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
