"""The cluster's image registry. Its hosts know it by public names and trust it, so they need no registry settings."""

import json
import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path

import trustme

from tests.support.cluster.network import GATEWAY, Network
from tests.support.servers.images import Files, OciLayout

NAMES = ("registry.example", "registry-1.docker.io")
HOSTS_FILE = f"127.0.0.1 localhost\n{GATEWAY} {' '.join(NAMES)}\n"


class Registry:
    """docker-registry with TLS on port 443. `ca_file` belongs in the system trust store of whoever uses it."""

    def __init__(self, directory: Path, network: Network) -> None:
        self._directory, self._network = directory, network
        self.ca_file, serving, config = (
            directory / "registry-ca.crt",
            directory / "registry.pem",
            directory / "registry.json",
        )
        authority = trustme.CA()
        authority.cert_pem.write_to_path(str(self.ca_file))
        authority.issue_cert(*NAMES).private_key_and_cert_chain_pem.write_to_path(str(serving))
        settings = {
            "version": "0.1",
            "log": {"level": "error"},
            "storage": {"filesystem": {"rootdirectory": str(directory / "images")}},
            "http": {"addr": f"{GATEWAY}:443", "tls": {"certificate": str(serving), "key": str(serving)}},
        }
        config.write_text(json.dumps(settings))
        server = network.start("registry", "docker-registry", "serve", config)
        server.wait_ready(lambda: network.run("ss", "-Hltn", "sport = :443").stdout, 60)

    def push(self, name: str, layers: Sequence[Files], command: Sequence[str]) -> None:
        """Publish an image as `repository:tag`. It can be pulled under each of the registry's names."""
        layout = OciLayout(Path(tempfile.mkdtemp(dir=self._directory)))
        layout.add("it", layers, command=command)
        target = f"docker://{GATEWAY}/{name}"
        done = self._network.run(
            "skopeo", "copy", "-q", "--dest-tls-verify=false", f"oci:{layout.directory}:it", target
        )
        assert done.returncode == 0, done.stderr
        shutil.rmtree(layout.directory)
