"""Builds the image of one architecture from files, and adds it to the index that has the version as its tag."""

import gzip
import io
import os
import tarfile
from collections.abc import Mapping
from pathlib import Path

import anyio.to_thread
import msgspec

from beehive.errors import RejectedError
from beehive_cli.image.acceptance import check_accepted
from beehive_cli.image.archives import links_of_environments, modes_in
from beehive_cli.image.repository import Writer, describe
from modules.clients import oci
from modules.clients.images.images import Images
from modules.clients.oci.documents import read_document
from modules.clients.oci.model import Descriptor, Index
from modules.clients.oci.reference import content_digest
from modules.clients.oci.registry import ImageNotFoundError

Json = dict[str, object]


async def publish(
    images: Images, writer: Writer, tag: str, architecture: str, files: Mapping[str, Path], *, replace: bool
) -> tuple[str, list[str]]:
    """Store the image beside the tag's other architectures. Return the index's digest and all its architectures.

    The same files always give the same digest. Raise RejectedError if the tag already has other content for this
    architecture, unless `replace` is set, because some hosts may have installed it.
    """
    name, _, variant = architecture.partition("/")
    platform = {"architecture": name, "os": "linux"}
    if variant:
        platform["variant"] = variant

    layers = await anyio.to_thread.run_sync(_accepted_layers, files)
    rootfs = {"type": "layers", "diff_ids": [diff_id for _, diff_id in layers]}
    config = msgspec.json.encode({**platform, "rootfs": rootfs})
    blobs = [(describe(oci.CONFIG, config), config), *((describe(oci.GZIP_LAYER, data), data) for data, _ in layers)]
    config_reference, *layer_references = [_reference(blob) for blob, _ in blobs]
    manifest = _document(oci.MANIFEST, config=config_reference, layers=layer_references)

    entry = {**_reference(describe(oci.MANIFEST, manifest)), "platform": platform}
    entries = await _read_entries(images, tag, replace=replace)
    if architecture in entries and entries[architecture]["digest"] != entry["digest"] and not replace:
        raise RejectedError(f"The tag {tag} already has another image for {architecture}. {_REPLACE}")
    entries = dict(sorted({**entries, architecture: entry}.items()))

    for blob, data in blobs:
        await writer.put_blob(blob, data)
    await writer.put_manifest("", manifest)
    index = _document(oci.INDEX, manifests=list(entries.values()))
    await writer.put_manifest(tag, index, oci.INDEX)
    return content_digest(index), list(entries)


_REPLACE = "Publish a new version, or pass --replace if no host has installed this one."


async def _read_entries(images: Images, tag: str, *, replace: bool) -> dict[str, Json]:
    """Return the entries of the tag's index by architecture.

    A tag with a single manifest instead of an index was not built by this command, so nothing can be added to it. With
    `replace`, it counts as empty.
    """
    try:
        document = read_document(*await images.document(tag))
    except ImageNotFoundError:
        return {}
    if not isinstance(document, Index):
        if replace:
            return {}
        raise RejectedError(f"The tag {tag} already has an image that was built in another way. {_REPLACE}")
    entries: dict[str, Json] = {}
    for entry in document.manifests:
        built_for = entry.platform
        if built_for and built_for.os == "linux":
            platform = {key: value for key, value in msgspec.to_builtins(built_for).items() if value}
            name = f"{built_for.architecture}/{built_for.variant}".rstrip("/").replace("arm64/v8", "arm64")
            entries[name] = {**_reference(entry), "platform": platform}
    return entries


def _accepted_layers(placed: Mapping[str, Path]) -> list[tuple[bytes, str]]:
    """Return a compressed layer for each path, with the digest of its uncompressed form. Raises RejectedError.

    A layer for each file lets a host download only what its target needs, and gives each program its own delta.

    `placed` maps each path in the image to a local file or directory. The layers are then read as a host would read
    them, and rejected if a host would refuse them.
    """
    directories = {path: source.resolve() for path, source in placed.items() if source.is_dir()}
    layers = []
    image_paths: list[str] = []
    for path, source in sorted(placed.items()):
        if path in directories:
            modes = modes_in(source)
            links = links_of_environments(source)
        else:
            modes = {source: _mode_of(source, beside_tree=bool(directories))}
            links = []
        members = {Path(path, file.relative_to(source)): (file.resolve(), mode) for file, mode in modes.items()}
        link_targets = {Path(path, link.relative_to(source)): str(link.readlink()) for link in links}
        empty = sorted(
            Path(path, Path(place).relative_to(source)) for place, inner, files in os.walk(source) if not inner + files
        )
        layers.append(_layer(members, link_targets, directories, empty))
        image_paths += map(str, members)
    check_accepted([data for data, _ in layers], directories, image_paths)
    return layers


def _mode_of(file: Path, *, beside_tree: bool) -> int:
    """Return a single file's mode in the image.

    A file from a release's directory keeps its executable bit. Any other is made executable unless it is a package,
    because a downloaded program lacks that bit.
    """
    if beside_tree:
        return 0o755 if file.stat().st_mode & 0o111 else 0o644
    return 0o644 if file.suffix in (".deb", ".rpm") else 0o755


def _layer(
    members: Mapping[Path, tuple[Path, int]],
    links: Mapping[Path, str],
    directories: Mapping[str, Path],
    empty: list[Path],
) -> tuple[bytes, str]:
    """Pack files with their modes, symlinks with their texts, and `empty` directories, under their paths in the image.

    A file that one of the `directories` also holds under another name becomes a symlink to that.
    """
    plain = io.BytesIO()
    with tarfile.open(fileobj=plain, mode="w") as archive:
        for name, (real, mode) in members.items():
            member = tarfile.TarInfo(str(name).lstrip("/"))
            member.mode = mode
            original = _path_in_image(real, directories) or name
            if original != name:
                member.type = tarfile.SYMTYPE
                member.linkname = str(original)
            else:
                member.size = real.stat().st_size
            with real.open("rb") as content:
                archive.addfile(member, content)
        for name, text in links.items():
            member = tarfile.TarInfo(str(name).lstrip("/"))
            member.type = tarfile.SYMTYPE
            member.linkname = text
            archive.addfile(member)
        for name in empty:
            member = tarfile.TarInfo(str(name).lstrip("/"))
            member.type = tarfile.DIRTYPE
            member.mode = 0o755
            archive.addfile(member)
    return gzip.compress(plain.getvalue(), compresslevel=6, mtime=0), content_digest(plain.getvalue())


def _path_in_image(real: Path, directories: Mapping[str, Path]) -> Path | None:
    """Return the path that a file has in the image as part of one of the `directories`, if it is in one."""
    for image_path, directory in directories.items():
        if real.is_relative_to(directory):
            return Path(image_path, real.relative_to(directory))
    return None


def _reference(blob: Descriptor) -> Json:
    return {"mediaType": blob.media_type, "digest": blob.digest, "size": blob.size}


def _document(media_type: str, **fields: object) -> bytes:
    return msgspec.json.encode({"schemaVersion": 2, "mediaType": media_type, **fields}, order="sorted")
