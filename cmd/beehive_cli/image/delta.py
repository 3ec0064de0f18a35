"""Computes the patches between two versions of an image, and stores them beside the newer one.

A *patch* rebuilds one layer of the newer image from files that a host has already installed, which are its *bases*. A
*delta* is the set of all patches for one architecture of the newer image. An *origin* is an older version.
"""

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import anyio.to_thread
from msgspec import Struct

from beehive.errors import RejectedError
from beehive_cli.image.repository import Writer, describe
from modules.clients.images import delta as artifact
from modules.clients.images.delta import Delta, Patch
from modules.clients.images.extraction.layers import Tree
from modules.clients.images.extraction.unpack import Layer, extract, read_layer, read_tree
from modules.clients.images.images import Images
from modules.clients.images.request import ImageRequest, Limits, WantedFile
from modules.clients.images.resolver import Found, resolve_image
from modules.clients.oci.documents import decode, read_document
from modules.clients.oci.model import Config, Index
from modules.clients.oci.reference import tag_of
from modules.clients.oci.registry import ImageNotFoundError
from modules.upgrader import presets
from modules.upgrader.agent.interface import KEADM_IN_IMAGE
from modules.upgrader.config import Target

_LIMITS = Limits()
_SMALL_LAYER = 256 * 1024
"""The size up to which a layer without a program is not worth a patch."""
_WORTHWHILE = 0.9
"""The largest share of its layer's size that a patch may have."""


class StoredPatch(Struct, frozen=True, rename="camel"):
    """A patch that was stored."""

    architecture: str
    from_version: str
    layer: int
    """The number of the layer, counted from 1 at the bottom."""
    bases: tuple[str, ...]
    """The paths in the older image of the files that a host needs for this patch."""
    layer_bytes: int
    patch_bytes: int
    tag: str


class _Image(Struct, frozen=True):
    resolved: Found
    layers: tuple[Layer, ...]
    tree: Tree


class DeltaMaker:
    """Makes deltas in one repository. `say` receives progress and warnings."""

    def __init__(self, images: Images, writer: Writer, image: str, work: Path, say: Callable[[str], None]) -> None:
        self._images = images
        self._writer = writer
        self._image = image
        self._work = work
        self._say = say
        self._stored: dict[str, Delta] = {}
        """The deltas that this run has written, by tag."""

    async def make(
        self, origins: Sequence[str], version: str, paths: Sequence[str], architectures: Sequence[str]
    ) -> list[StoredPatch]:
        """Store patches from each of `origins` to `version`. Raises RejectedError if there is none to store."""
        offered = {release: await self._architectures(release) for release in (version, *origins)}
        stored: list[StoredPatch] = []
        for architecture in architectures or offered[version]:
            new = await self._load(version, architecture)
            for origin in origins:
                if not architectures and architecture not in offered[origin]:
                    self._say(f"Skipping {architecture}: {origin} is not built for it.")
                    continue
                stored += await self._between(await self._load(origin, architecture), new, origin, paths)
        if not stored:
            raise RejectedError("No delta was stored, because no patch would be smaller than the layer it replaces.")
        return stored

    async def _architectures(self, version: str) -> list[str]:
        try:
            document = read_document(*await self._images.document(tag_of(version)))
        except ImageNotFoundError:
            raise RejectedError(f"{self._images.name} has no such image with the tag {tag_of(version)}.") from None
        if isinstance(document, Index):
            platforms = [
                (platform.os, platform.architecture, platform.variant)
                for entry in document.manifests
                if (platform := entry.platform)
            ]
        else:
            config = decode(Config, await self._images.small(document.config), "The image's configuration")
            platforms = [(config.os, config.architecture, config.variant)]
        names = (f"{name}/{variant}".rstrip("/") for system, name, variant in platforms if system == "linux")
        return list(dict.fromkeys(name.replace("arm64/v8", "arm64") for name in names))

    async def _load(self, version: str, architecture: str) -> _Image:
        self._say(f"Reading {version} for {architecture}.")
        request = ImageRequest(image=self._image, version=version, architecture=architecture)
        resolved = await resolve_image(self._images, request, _LIMITS)
        blobs = zip(resolved.manifest.layers, resolved.config.rootfs.diff_ids, strict=True)
        layers = [Layer(await self._images.layer(blob, self._work), blob.digest, diff_id) for blob, diff_id in blobs]
        return _Image(resolved, tuple(layers), read_tree(layers, _LIMITS, _never_cancelled))

    async def _between(self, old: _Image, new: _Image, origin: str, paths: Sequence[str]) -> list[StoredPatch]:
        """Compute and store the patches from the `old` image, whose version is `origin`, to the `new` one.

        The programs of the old image are extracted first, as the bases. Each layer that hosts need is then compared
        with them, and a patch is stored only if it is clearly smaller than that layer.
        """
        architecture = new.resolved.image.architecture
        digest = new.resolved.image.manifest_digest
        assert digest
        layer_by_program = _programs(old.tree, new.tree, paths)
        files = [
            WantedFile(path=path, to=self._work / f"base-{n}", policy="any") for n, path in enumerate(layer_by_program)
        ]
        bases = {file.path: file for file in extract(old.layers, files, architecture, _LIMITS, _never_cancelled).files}

        needed_layers = list(layer_by_program.values())
        if _is_file(new.tree, KEADM_IN_IMAGE):
            needed_layers.append(_layer_of(new.tree, KEADM_IN_IMAGE))
        lowest = min(needed_layers)  # A host with the delta downloads no layer below this one.

        tag = artifact.tag_for(digest)
        patches = []
        stored = []
        for number, names in _pairs(new, layer_by_program, lowest):
            layer = new.layers[number]
            blob = new.resolved.manifest.layers[number]
            self._say(f"Comparing layer {number + 1} with {' and '.join(names)} of {origin}.")
            content = read_layer(layer, _LIMITS)
            data = await anyio.to_thread.run_sync(_diff, [bases[name].to for name in names], content)
            if len(data) > _WORTHWHILE * blob.size:
                self._say(f"Skipping this patch: it has {len(data):,} bytes, and the layer {blob.size:,}.")
                continue
            digests = tuple(bases[name].sha256 for name in names)
            patches.append(Patch(describe(artifact.PATCH_TYPE, data), layer.diff_id, len(content), digests, origin))
            await self._writer.put_blob(patches[-1].blob, data)
            stored.append(StoredPatch(architecture, origin, number + 1, names, blob.size, len(data), tag))
        if patches:
            await self._store(tag, Delta(lowest, tuple(patches)))
        return stored

    async def _store(self, tag: str, added: Delta) -> None:
        """Add patches to the delta at `tag`, keeping those from other versions.

        A new patch replaces one for the same layer and the same bases. Beyond `MAX_PATCHES`, the oldest are dropped.
        """
        before = self._stored.get(tag) or await self._existing(tag) or Delta(added.lowest, ())
        patches = {(patch.diff_id, patch.bases): patch for patch in (*before.patches, *added.patches)}
        merged = Delta(min(before.lowest, added.lowest), tuple(patches.values())[-artifact.MAX_PATCHES :])
        config = describe(artifact.ARTIFACT_TYPE, artifact.CONFIG)
        await self._writer.put_blob(config, artifact.CONFIG)
        await self._writer.put_manifest(tag, artifact.write_delta(merged, config))
        self._stored[tag] = merged

    async def _existing(self, tag: str) -> Delta | None:
        try:
            body, _ = await self._images.document(tag)
        except ImageNotFoundError:
            return None
        try:
            return artifact.read_delta(body)
        except RejectedError as error:
            self._say(f"Replacing {tag}: {error.reason}")
            return None


def _programs(old: Tree, new: Tree, paths: Sequence[str]) -> dict[str, int]:
    """Return the files that hosts have installed, each with the index of its layer in the newer image."""
    known = list(
        dict.fromkeys([Target().image_path, *(preset.target.image_path for preset in presets.PRESETS.values())])
    )
    programs = list(paths) or [path for path in known if _is_file(old, path) and _is_file(new, path)]
    if not programs:
        raise RejectedError(
            f"The two images share none of the files {', '.join(known)}; name the program's path with --path."
        )
    if _is_file(old, KEADM_IN_IMAGE) and _is_file(new, KEADM_IN_IMAGE):
        programs.append(KEADM_IN_IMAGE)
    return {path: _layer_of(new, path) for path in programs}


def _layer_of(tree: Tree, path: str) -> int:
    """Return the index of the layer that has this file."""
    layer, _ = tree.find(path).place
    return layer


def _is_file(tree: Tree, path: str) -> bool:
    try:
        tree.find(path)
    except RejectedError:
        return False
    return True


def _pairs(new: _Image, places: dict[str, int], lowest: int) -> Iterator[tuple[int, tuple[str, ...]]]:
    """Yield the index of each layer to patch, once with each set of older files that it could be rebuilt from.

    The best base is the older version of the files in that same layer. But a host may have only its target's program
    and no keadm, so each program alone is offered as a base too. That still gives a small patch for keadm's layer,
    because Go programs of the same project share much of their code.
    """
    single_programs = [(path,) for path in places if path != KEADM_IN_IMAGE]
    for number in range(lowest, len(new.layers)):
        files_of_layer = tuple(path for path, place in places.items() if place == number)
        if files_of_layer or new.resolved.manifest.layers[number].size > _SMALL_LAYER:
            for names in dict.fromkeys([files_of_layer, *single_programs]):
                if names:
                    yield number, names


def _diff(bases: Sequence[Path], content: bytes) -> bytes:
    import hdiffpatch  # noqa: PLC0415

    old = b"".join(base.read_bytes() for base in bases)
    try:
        return hdiffpatch.diff(old, content, compression="lzma2", big_cache_match=True)
    except MemoryError:
        raise RejectedError("There is not enough memory; comparing needs about seven times a layer's size.") from None
    except hdiffpatch.HDiffPatchError as error:
        raise RejectedError(f"The patch cannot be computed: {error}.") from error


def _never_cancelled() -> None:
    pass
