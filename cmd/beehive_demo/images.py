"""Write reproducible container images into a local OCI layout, the image source of the demo and the tests."""

import gzip
import hashlib
import io
import tarfile
from collections.abc import Mapping
from pathlib import Path, PurePosixPath
from typing import Any

import msgspec

from modules.clients import oci

Content = bytes | Path
"""The content of a file in the image, or the path of a local file with that content."""
Files = Mapping[str, tuple[Content, int]]
"""The content and mode of each file, by its path in the image."""

_NAME = "org.opencontainers.image.ref.name"


def write_layout(directory: Path, repository: str, tag: str, platforms: Mapping[str, Files]) -> str:
    """Add a single-layer image for each architecture (`amd64`, `arm/v7`) to the layout. Return the index digest.

    The same input produces the same bytes. An existing image with the same name is replaced.
    """
    manifests = []
    for architecture, files in platforms.items():
        name, _, variant = architecture.partition("/")
        platform = {"architecture": name, "os": "linux"} | ({"variant": variant} if variant else {})
        manifests.append(_write_image(directory, platform, files) | {"platform": platform})
    index = _write_json(directory, oci.INDEX, {"schemaVersion": 2, "mediaType": oci.INDEX, "manifests": manifests})
    _add_to_index(directory, f"{repository}:{tag}", index)
    return str(index["digest"])


def write_blob(directory: Path, media_type: str, data: bytes) -> dict[str, Any]:
    """Add a blob and return its descriptor."""
    digest = hashlib.sha256(data).hexdigest()
    file = directory / "blobs" / "sha256" / digest
    file.parent.mkdir(parents=True, exist_ok=True)
    _write(file, data)
    return {"mediaType": media_type, "digest": f"sha256:{digest}", "size": len(data)}


def tar_of(files: Files) -> bytes:
    """Return a tar layer with these files and their parent directories, owned by root and without timestamps."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w", format=tarfile.PAX_FORMAT) as tar:
        parents: set[str] = set()
        for path, (content, mode) in sorted(files.items()):
            name = path.strip("/")
            for parent in reversed(PurePosixPath(name).parents[:-1]):
                if str(parent) not in parents:
                    parents.add(str(parent))
                    tar.addfile(_entry(f"{parent}/", tarfile.DIRTYPE, 0o755))
            data = content.read_bytes() if isinstance(content, Path) else content
            entry = _entry(name, tarfile.REGTYPE, mode)
            entry.size = len(data)
            tar.addfile(entry, io.BytesIO(data))
    return archive.getvalue()


def _entry(name: str, kind: bytes, mode: int) -> tarfile.TarInfo:
    entry = tarfile.TarInfo(name)
    entry.type = kind
    entry.mode = mode
    return entry


def _write_image(directory: Path, platform: dict[str, str], files: Files) -> dict[str, Any]:
    plain = tar_of(files)
    layer = write_blob(directory, oci.GZIP_LAYER, gzip.compress(plain, mtime=0))
    diff_id = f"sha256:{hashlib.sha256(plain).hexdigest()}"
    config = _write_json(directory, oci.CONFIG, platform | {"rootfs": {"type": "layers", "diff_ids": [diff_id]}})
    manifest = {"schemaVersion": 2, "mediaType": oci.MANIFEST, "config": config, "layers": [layer]}
    return _write_json(directory, oci.MANIFEST, manifest)


def _write_json(directory: Path, media_type: str, document: object) -> dict[str, Any]:
    return write_blob(directory, media_type, msgspec.json.encode(document))


def _add_to_index(directory: Path, name: str, index: dict[str, Any]) -> None:
    file = directory / "index.json"
    entries: list[dict[str, Any]] = msgspec.json.decode(file.read_bytes())["manifests"] if file.exists() else []
    others = [entry for entry in entries if entry.get("annotations", {}).get(_NAME) != name]
    named = [*others, index | {"annotations": {_NAME: name}}]
    _write(directory / "oci-layout", b'{"imageLayoutVersion":"1.0.0"}')
    _write(file, msgspec.json.encode({"schemaVersion": 2, "mediaType": oci.INDEX, "manifests": named}))


def _write(file: Path, data: bytes) -> None:
    """Write a file atomically, because a host may read the layout at the same time."""
    temporary = file.with_name(f".{file.name}.new")
    temporary.write_bytes(data)
    temporary.replace(file)
