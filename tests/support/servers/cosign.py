"""Signs images with the real cosign: with a key pair, offline and without a transparency log."""

import json
import subprocess
from pathlib import Path
from typing import Literal

from tests.support.servers.build import COSIGN, build

Format = Literal["bundle", "simple"]
"""cosign 3's default format, and the older one at the tag ``sha256-HEX.sig``."""
_OFFLINE = ("--yes", "--use-signing-config=false", "--tlog-upload=false", "--allow-http-registry")


class Cosign:
    """A key pair in ``directory``: a new one, or the private key ``imported``. Hosts get the file ``public_key``.

    ``prefix`` is put before each command, such as ``("ip", "netns", "exec", NAME)``.
    """

    def __init__(self, directory: Path, *, imported: Path | None = None, prefix: tuple[str, ...] = ()) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self._directory, self._prefix = directory, prefix
        self.public_key = directory / "cosign.pub"
        if imported:
            self.run("import-key-pair", f"--key={imported}", "--output-key-prefix=cosign")
        else:
            self.run("generate-key-pair")

    def sign(self, repository: str, digest: str, format_: Format = "bundle", *more: str) -> None:
        """Sign ``repository@digest`` in its registry. ``more`` are further flags, such as ``--recursive``."""
        bundle = f"--new-bundle-format={str(format_ == 'bundle').lower()}"
        self.run("sign", "--key=cosign.key", *_OFFLINE, bundle, *more, f"{repository}@{digest}")

    def attest(self, repository: str, digest: str) -> None:
        """Attach a signed attestation, which says something about the image but does not approve it."""
        (self._directory / "predicate.json").write_text(json.dumps({"verdict": "vulnerable"}))
        kind = ("--type=https://scanner.example/report/v1", "--predicate=predicate.json")
        self.run("attest", "--key=cosign.key", *_OFFLINE, *kind, f"{repository}@{digest}")

    def run(self, *arguments: str) -> str:
        """Run cosign and return its output. Raise ``AssertionError`` with its error message on failure."""
        environment = {"HOME": str(self._directory), "PATH": "/usr/sbin:/usr/bin:/bin", "COSIGN_PASSWORD": ""}
        command = [*self._prefix, build(COSIGN), *arguments]
        done = subprocess.run(
            command, cwd=self._directory, env=environment, capture_output=True, text=True, check=False, timeout=90
        )
        assert done.returncode == 0, f"cosign {' '.join(arguments)}: {done.stderr.strip()}"
        return done.stdout
