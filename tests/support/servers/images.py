"""Build OCI image layouts in pure Python, for a registry to serve to the hosts under test."""

import gzip
import hashlib
import io
import json
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

Files = Mapping[str, bytes | Path]
"""A layer, as file contents by absolute path. A file named ``.wh.NAME`` hides ``NAME`` in lower layers."""

_IMAGE = "application/vnd.oci.image"


def installation_package(edgecore: Path | bytes, keadm: Path | bytes = b"#!/bin/sh\nexit 0\n") -> list[Files]:
    """Return the layers of an image with the layout of KubeEdge's installation-package."""
    return [{"/etc/os-release": b"ID=test\n"}, {"/usr/local/bin/edgecore": edgecore, "/usr/local/bin/keadm": keadm}]


class OciLayout:
    """A directory in the OCI image layout. The same layers always give the same digests."""

    def __init__(self, directory: Path, gzip_level: int = 1) -> None:
        self.directory = directory
        self._gzip_level = gzip_level
        self._index: list[dict[str, Any]] = []
        (directory / "blobs" / "sha256").mkdir(parents=True, exist_ok=True)
        (directory / "oci-layout").write_text('{"imageLayoutVersion": "1.0.0"}')

    def add(
        self,
        tag: str,
        layers: Sequence[Files],
        architecture: str = "amd64",
        command: Sequence[str] = (),
        entrypoint: Sequence[str] = (),
    ) -> str:
        """Add an image under ``tag``, and return the digest of its manifest."""
        return self._name(tag, self._manifest(layers, architecture, command, entrypoint))

    def add_index(self, tag: str, images: Mapping[str, Sequence[Files]]) -> str:
        """Add a multi-architecture index under ``tag``, and return its digest. ``images`` has layers by
        architecture.
        """
        manifests = [
            {**self._manifest(layers, name), "platform": {"architecture": name, "os": "linux"}}
            for name, layers in images.items()
        ]
        kind = f"{_IMAGE}.index.v1+json"
        content = json.dumps({"schemaVersion": 2, "mediaType": kind, "manifests": manifests}).encode()
        return self._name(tag, self.blob(content, kind))

    def blob(self, content: bytes, kind: str) -> dict[str, Any]:
        """Store a blob and return its descriptor."""
        digest = hashlib.sha256(content).hexdigest()
        self.blob_path(f"sha256:{digest}").write_bytes(content)
        return {"mediaType": kind, "digest": f"sha256:{digest}", "size": len(content)}

    def blob_path(self, digest: str) -> Path:
        """Return the path of the blob with this digest (``sha256:…``)."""
        return self.directory / "blobs" / "sha256" / digest.removeprefix("sha256:")

    def _name(self, tag: str, descriptor: dict[str, Any]) -> str:
        self._index = [
            entry for entry in self._index if entry["annotations"]["org.opencontainers.image.ref.name"] != tag
        ]
        self._index.append({**descriptor, "annotations": {"org.opencontainers.image.ref.name": tag}})
        kind = f"{_IMAGE}.index.v1+json"
        (self.directory / "index.json").write_text(
            json.dumps({"schemaVersion": 2, "mediaType": kind, "manifests": self._index})
        )
        return str(descriptor["digest"])

    def _manifest(
        self, layers: Sequence[Files], architecture: str, command: Sequence[str] = (), entrypoint: Sequence[str] = ()
    ) -> dict[str, Any]:
        tars = [_tar(files) for files in layers]
        packed = [
            self.blob(gzip.compress(tar, self._gzip_level, mtime=0), f"{_IMAGE}.layer.v1.tar+gzip") for tar in tars
        ]
        digests = [f"sha256:{hashlib.sha256(tar).hexdigest()}" for tar in tars]
        runs = {key: list(words) for key, words in (("Cmd", command), ("Entrypoint", entrypoint)) if words}
        config = {
            "architecture": architecture,
            "os": "linux",
            "config": {**runs, "Env": ["PATH=/usr/local/bin:/bin"]} if runs else {},
            "rootfs": {"type": "layers", "diff_ids": digests},
        }
        described = self.blob(json.dumps(config).encode(), f"{_IMAGE}.config.v1+json")
        kind = f"{_IMAGE}.manifest.v1+json"
        manifest = {"schemaVersion": 2, "mediaType": kind, "config": described, "layers": packed}
        return self.blob(json.dumps(manifest).encode(), kind)


def _tar(files: Files) -> bytes:
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w", format=tarfile.PAX_FORMAT) as tar:
        for path, content in files.items():
            data = content if isinstance(content, bytes) else content.read_bytes()
            member = tarfile.TarInfo(path.lstrip("/"))
            member.size, member.mode = len(data), 0o755
            tar.addfile(member, io.BytesIO(data))
    return stream.getvalue()
