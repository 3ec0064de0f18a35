"""Extracts the requested files from local layers. The functions block and are run in a worker thread.

The first pass reads the names in all layers to find the member at each requested path. The second pass reads only the
layers that contain such a member. Both passes verify the compressed and uncompressed digests, so the installed bytes
are the ones that were checked.
"""

import gzip
import os
import stat
import zlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import msgspec

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.host.health.resources import disk_free
from modules.upgrader.staging.images.decompress import Measured, unpacked
from modules.upgrader.staging.images.install import Staged, Staging
from modules.upgrader.staging.images.layers import Tree
from modules.upgrader.staging.images.request import Limits, PlacedFile, WantedFile
from modules.upgrader.staging.images.tar import Read, TarReader

Checkpoint = Callable[[], None]
"""A callback that raises if the caller has been cancelled."""


class Extent(msgspec.Struct, frozen=True):
    """The location of a blob: a whole file, or a byte range within an archive."""

    file: Path
    offset: int
    size: int
    gzipped: bool = False
    """Whether the file is compressed. The range then refers to its uncompressed content."""


class Layer(msgspec.Struct, frozen=True):
    """A local layer with its expected digests before and after decompression."""

    extent: Extent
    digest: str
    diff_id: str


def extract(
    layers: Sequence[Layer], files: Sequence[WantedFile], architecture: str, limits: Limits, checkpoint: Checkpoint
) -> tuple[PlacedFile, ...]:
    """Install all requested files or none. Raises RejectedError for a bad image, missing path or wrong architecture."""
    tree = read_tree(layers, limits, checkpoint)
    directory = files[0].to.parent
    files = _spread(tree, [_located(tree, file) for file in files])
    nodes = [tree.find(file.path) for file in files]
    places = [node.place for node in nodes]
    _check_space(directory, sum(node.size for node in nodes), limits)
    with Staging() as staging:
        wanted: dict[int, dict[int, list[Staged]]] = {}
        for file, (layer_number, member) in zip(files, places, strict=True):
            wanted.setdefault(layer_number, {}).setdefault(member, []).append(staging.add(file))
        for layer_number, members in wanted.items():
            with _opened(layers[layer_number], limits.unpacked, checkpoint) as (reader, _):
                _copy(reader, members)
        return staging.commit(architecture)


def read_tree(layers: Sequence[Layer], limits: Limits, checkpoint: Checkpoint) -> Tree:
    """Return the file tree that the layers make up. Raises RejectedError for a bad image."""
    tree = Tree(limits)
    left = limits.unpacked
    for layer in layers:
        with _opened(layer, left, checkpoint) as (reader, packed_out):
            tree.apply(reader)
        left -= packed_out.size
    return tree


def read_layer(layer: Layer, limits: Limits) -> bytes:
    """Return a whole uncompressed layer after verifying its digest."""
    with open_extent(layer.extent) as read:
        plain = Measured(unpacked(read), limits.unpacked, "A layer of the image", lambda: None)
        content = b"".join(iter(plain.read, b""))
    plain.check(layer.diff_id)
    return content


def _check_space(directory: Path, size: int, limits: Limits) -> None:
    """Check before writing that `size` bytes are within the limit and fit on the file system of `directory`."""
    if size > limits.unpacked:
        raise RejectedError(
            f"The requested files of the image take {size:,} bytes, more than the {limits.unpacked:,} that are allowed."
        )
    budget = max(0, disk_free(directory) - limits.reserve)
    if size > budget:
        raise UnavailableError(
            f"{directory} has {budget:,} bytes free for the image's files, and {size:,} are needed; free some space and"
            " try again."
        )


def _located(tree: Tree, file: WantedFile) -> WantedFile:
    paths = (path for path in (file.path, *file.alternatives) if tree.has(path, directory=file.directory))
    return msgspec.structs.replace(file, path=next(paths, file.path)) if file.alternatives else file


def _spread(tree: Tree, files: Sequence[WantedFile]) -> list[WantedFile]:
    """Expand directory requests into single files. A file that is also requested individually keeps that request."""
    named = [file for file in files if not file.directory and (not file.optional or tree.has(file.path))]
    places = {file.to for file in named}
    for directory in (file for file in files if file.directory):
        for name in tree.below(directory.path):
            path, to = f"{directory.path}/{name}", directory.to / name
            if to not in places:
                mode = 0o755 if tree.find(path).executable else 0o644
                named.append(WantedFile(path=path, to=to, mode=mode, policy="any"))
    return named


def _copy(reader: TarReader, wanted: dict[int, list[Staged]]) -> None:
    for number, _ in enumerate(reader):
        outputs = wanted.get(number, ())
        while outputs and (data := reader.read()):
            for output in outputs:
                output.write(data)
        for output in outputs:
            output.complete()


@contextmanager
def _opened(layer: Layer, limit: int, checkpoint: Checkpoint) -> Iterator[tuple[TarReader, Measured]]:
    """Yield a tar reader for a layer, and verify the layer's digests when the context exits normally."""
    with open_extent(layer.extent) as read:
        packed = Measured(read, layer.extent.size, "A layer of the image", checkpoint)
        plain = Measured(unpacked(packed.read), limit, "A layer of the image", checkpoint)
        yield TarReader(plain.read), plain
        plain.drain()
        packed.drain()
        packed.check(layer.digest)
        plain.check(layer.diff_id)


@contextmanager
def open_extent(extent: Extent) -> Iterator[Read]:
    """Open a byte range of a regular file. Pipes and devices are rejected, as reading may hang or have side effects."""
    handle = os.open(extent.file, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            raise RejectedError(f"{extent.file} is not a regular file.")
        with os.fdopen(handle, "rb", closefd=False) as raw:
            file = gzip.GzipFile(fileobj=raw) if extent.gzipped else raw
            try:
                file.seek(extent.offset)
                yield _piece(file.read, extent.size)
            except (gzip.BadGzipFile, EOFError, zlib.error) as error:
                raise RejectedError(f"{extent.file} is damaged: {error}.") from error
    finally:
        os.close(handle)


def _piece(source: Read, size: int) -> Read:
    left = size

    def read(count: int) -> bytes:
        nonlocal left
        data = source(min(count, left)) if left else b""
        left -= len(data)
        return data

    return read
