"""Renders the Helm chart to the plain manifest configs/install.yaml: `python shipping/manifests.py --helm HELM`."""

import argparse
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[1]
CHART = SOURCE / "configs" / "helm" / "beehive"
INSTALL = SOURCE / "configs" / "install.yaml"
KUBERNETES = "1.34.4"
"""The Kubernetes version to render for. The chart declares which versions it supports."""

_HEAD = """\
# Beehive's cloud components. `make manifests` generates this file from configs/helm/beehive; do not edit it.
#   kubectl get namespace kubeedge || kubectl create namespace kubeedge
#   kubectl apply --server-side -f configs/install.yaml
# First set your image and the names by which edge hosts reach the hub. The chart offers more options.
# The namespace is not in this file, so that `kubectl delete -f` does not remove KubeEdge's CloudCore with it.
"""


def render(helm: Path, *options: str) -> str:
    """Return the output of `helm template` for the chart. Raises SystemExit with Helm's error if it fails."""
    where = ("--namespace", "kubeedge", "--kube-version", KUBERNETES)
    command: list[str | Path] = [helm, "template", "beehive", CHART, *where, *options]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"helm template: {done.stderr.strip()}")
    text: str = done.stdout
    return text


def install(helm: Path) -> str:
    """Return the content of configs/install.yaml."""
    rendered = render(helm, "--include-crds")
    lines = (line for line in rendered.splitlines() if "managed-by:" not in line and "helm.sh/chart:" not in line)
    return f"{_HEAD}{chr(10).join(lines)}\n"


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="shipping/manifests.py", description="Write configs/install.yaml.")
    parser.add_argument("--helm", type=Path, required=True, help="path of the helm executable")
    INSTALL.write_text(install(parser.parse_args(arguments).helm), encoding="utf-8")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
