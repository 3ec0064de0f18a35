"""Writes a whole image to a tar file that is both an OCI layout and what `docker save` writes.

containerd imports the first form, and RKE2 reads its runtime image from the second. All functions block.
"""

import contextlib
import io
import itertools
import os
import tarfile
from collections.abc import Callable, Sequence
from pathlib import Path

import msgspec

from modules.clients import oci
from modules.clients.images.extraction.decompress import CHUNK
from modules.clients.images.extraction.unpack import Layer
from modules.clients.oci.documents import read_document
from modules.clients.oci.files import open_extent
from modules.clients.oci.layout import NAMES
from modules.clients.oci.reference import content_digest


def write_archive(
    to: Path,
    names: Sequence[str],
    documents: Sequence[bytes],
    layers: Sequence[Layer],
    checkpoint: Callable[[], None],
) -> None:
    """Write and sync the image. `documents` are any indexes, its manifest and its configuration, as received."""
    top, *between, config = documents
    has_index = bool(between)  # Without an index, the top document is the manifest.
    media_type = read_document(top).media_type or (oci.INDEX if has_index else oci.MANIFEST)
    entry = {"mediaType": media_type, "digest": content_digest(top), "size": len(top)}
    entries = [entry | {"annotations": dict.fromkeys(NAMES, name)} for name in dict.fromkeys(names)]
    docker_manifest = {
        "Config": _path(content_digest(config)),
        "RepoTags": [name for name in names if "@" not in name],
        "Layers": [_path(layer.digest) for layer in layers],
    }
    metadata_files = {
        "manifest.json": msgspec.json.encode([docker_manifest]),
        "oci-layout": b'{"imageLayoutVersion":"1.0.0"}',
        "index.json": msgspec.json.encode({"schemaVersion": 2, "mediaType": oci.INDEX, "manifests": entries}),
        **{_path(content_digest(document)): document for document in documents},
    }
    with to.open("wb") as file:
        for path, data in metadata_files.items():
            _add(file, path, len(data), io.BytesIO(data).read, checkpoint)
        for digest, extent in {layer.digest: layer.extent for layer in layers}.items():
            with open_extent(extent) as read:
                _add(file, _path(digest), extent.size, read, checkpoint)
        file.write(bytes(2 * tarfile.BLOCKSIZE))
        file.flush()
        os.fsync(file.fileno())


def written_names(path: Path) -> list[str]:
    """Return the names that `write_archive` has given to an archive. Other programs order their members differently."""
    with contextlib.suppress(OSError, tarfile.TarError, msgspec.MsgspecError), tarfile.open(path, "r:") as archive:
        first = list(itertools.islice(archive, 3))
        is_own = [member.name for member in first] == ["manifest.json", "oci-layout", "index.json"]
        if is_own and (file := archive.extractfile(first[0])):
            (saved,) = msgspec.json.decode(file.read(oci.MAX_MANIFEST_BYTES), type=tuple[dict[str, str | list[str]]])
            return list(saved.get("RepoTags", ()))
    return []


def _add(
    file: io.BufferedWriter, path: str, size: int, read: Callable[[int], bytes], checkpoint: Callable[[], None]
) -> None:
    header = tarfile.TarInfo(path)
    header.size = size
    file.write(header.tobuf())
    while piece := read(CHUNK):
        checkpoint()
        file.write(piece)
    file.write(bytes(-size % tarfile.BLOCKSIZE))


def _path(digest: str) -> str:
    return f"blobs/{digest.replace(':', '/')}"
