"""The Prometheus operator's CustomResourceDefinitions, as its Go module publishes them."""

import json
import subprocess
from pathlib import Path

from tests.support.servers.build import SERVERS
from tests.support.servers.go import find_go, go_environment, install_go

_MODULE = "github.com/prometheus-operator/prometheus-operator"
_DIRECTORY = "example/prometheus-operator-crd"


def definition(plural: str) -> Path:
    """Return the CRD file for a resource such as `servicemonitors`. Download the module (4 MB) if it is not cached."""
    install_go()
    command: list[str | Path] = [find_go(), "mod", "download", "-json", _MODULE]
    where = SERVERS / "prometheus-operator"
    done = subprocess.run(command, cwd=where, env=go_environment(), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return Path(json.loads(done.stdout)["Dir"]) / _DIRECTORY / f"monitoring.coreos.com_{plural}.yaml"
