"""Extracts the requested files from local layers. The functions block and are run in a worker thread.

The first pass reads the names in all layers to find the member at each requested path. The second pass reads only the
layers that contain such a member. Both passes verify the compressed digest, so the installed bytes are the ones that
were checked. The first also verifies the uncompressed one.
"""

import posixpath
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from itertools import groupby
from operator import itemgetter
from pathlib import Path

import msgspec

from beehive.errors import RejectedError, UnavailableError
from modules.clients.images.extraction.decompress import Measured, buffered, unpacked
from modules.clients.images.extraction.install import Staged, Staging, sync_directory
from modules.clients.images.extraction.install_directory import FileOfDirectory, StagedDirectory
from modules.clients.images.extraction.layers import Node, Place, Tree
from modules.clients.images.extraction.tar import TarReader
from modules.clients.images.request import Limits, PlacedFile, WantedFile
from modules.clients.linux.resources import disk_free
from modules.clients.oci import PROGRAMS_IN_IMAGE, RELEASE_IN_IMAGE
from modules.clients.oci.files import Extent, open_extent

Checkpoint = Callable[[], None]
"""A callback that raises if the caller has been cancelled."""


class Layer(msgspec.Struct, frozen=True):
    """A local layer with its expected digests before and after decompression."""

    extent: Extent
    digest: str
    diff_id: str


class Extraction(msgspec.Struct, frozen=True):
    """What was taken from an image, and the names of those files of its release that were not."""

    files: tuple[PlacedFile, ...]
    left_out: tuple[str, ...]


_Span = tuple[int, int, int]
"""The index of a member's layer, and the offset and size of its data in that layer's uncompressed stream."""
_Output = Staged | tuple[StagedDirectory, str, int]
"""Where a member goes: into a single file, or into a directory under a name and with a mode."""


def extract(
    layers: Sequence[Layer], files: Sequence[WantedFile], architecture: str, limits: Limits, checkpoint: Checkpoint
) -> Extraction:
    """Install all requested files or none. Raises RejectedError for a bad image, missing path or wrong architecture."""
    tree = read_tree(layers, limits, checkpoint)
    files = [_located(tree, file) for file in files]
    single_files = [file for file in files if not file.directory and _is_needed(tree, file)]
    # Directories come first, so that the error names a missing directory and not just one of its files.
    contents = {file: _contents(tree, file, single_files) for file in files if file.directory}
    singles = {file: tree.find(file.path) for file in single_files}
    nodes = [*singles.values(), *(node for entries in contents.values() for node in entries.values())]
    _check_space(files[0].to.parent, sum(node.size for node in nodes), limits)
    # `outputs` says where to write each member. One member can have several outputs, because links become files.
    with Staging() as staging, ExitStack() as cleanup:
        outputs: dict[_Span, list[_Output]] = defaultdict(list)
        directories = [cleanup.enter_context(closing(StagedDirectory(file, staging.made))) for file in contents]
        for directory in directories:
            _add_contents(directory, contents[directory.wanted], outputs)
        for file, node in singles.items():
            outputs[_span(node)].append(staging.add(_redirected(file, directories)))
        for number, spans in groupby(sorted(outputs), key=itemgetter(0)):
            with _opened(layers[number], limits.unpacked, checkpoint, is_checked=True) as (reader, _):
                for span in spans:
                    reader.skip_to(*span[1:])
                    _copy(reader, outputs.pop(span))
        placed = _commit(staging, directories, list(singles), architecture)
    return Extraction(placed, _left_out(tree, files, {node.place for node in nodes}))


def read_tree(layers: Sequence[Layer], limits: Limits, checkpoint: Checkpoint) -> Tree:
    """Return the file tree that the layers make up. Raises RejectedError for a bad image."""
    tree = Tree(limits)
    remaining_bytes = limits.unpacked
    for layer in layers:
        with _opened(layer, remaining_bytes, checkpoint) as (reader, uncompressed):
            tree.apply(reader)
        remaining_bytes -= uncompressed.size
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
    """Return the request with the first of its alternative paths that the image has."""
    if not file.alternatives:
        return file
    for path in (file.path, *file.alternatives):
        if tree.has(path, directory=file.directory):
            return msgspec.structs.replace(file, path=path)
    return file


def _is_needed(tree: Tree, file: WantedFile) -> bool:
    return not file.optional or tree.has(file.path)


def _contents(tree: Tree, directory: WantedFile, singles: Iterable[WantedFile]) -> dict[str, Node]:
    """Return the entries to write below a directory, except for the files that have a request of their own."""
    requested = {str(file.to.relative_to(directory.to)) for file in singles if directory.to in file.to.parents}
    contents = {}
    for name, node in tree.entries_below(directory.path, with_empty=directory.is_listed).items():
        if name in requested:
            continue
        stays_symlink = directory.keeps_symlinks and node.kind == "symlink" and node.target and not node.contested
        is_empty_directory = node.kind == "directory" and not node.contested
        contents[name] = node if stays_symlink or is_empty_directory else tree.file_at(f"{directory.path}/{name}", node)
        if directory.is_listed and node.kind == "symlink" and _leads_within(directory.path, name, node.target):
            contents[name] = node  # A copy of a script would look for its modules in the wrong place.
    return contents


def _leads_within(top: str, name: str, text: str) -> bool:
    """Return whether the symlink at this relative path leads to its destination without leaving `top`."""
    start = "" if text.startswith("/") else posixpath.dirname(name)
    return not posixpath.normpath(posixpath.join(start, text.removeprefix(f"{top}/"))).startswith(("/", "../"))


def _add_contents(directory: StagedDirectory, contents: dict[str, Node], outputs: dict[_Span, list[_Output]]) -> None:
    # Other images often have modes that suit only the user of their container.
    keeps_private = f"{directory.wanted.path}/".startswith(f"{RELEASE_IN_IMAGE}/")
    for name, node in contents.items():
        if node.kind == "symlink":
            directory.add_link(name, node.target)
            continue
        if node.kind == "directory":
            directory.place_for(f"{name}/")
            continue
        mode = 0o755 if node.executable else 0o644
        if keeps_private:
            mode &= ~node.unreadable_for
        outputs[_span(node)].append((directory, name, mode))


def _redirected(file: WantedFile, directories: Iterable[StagedDirectory]) -> WantedFile:
    """Return the request for a file, with its place in the temporary directory if it lies within a requested one."""
    for directory in directories:
        if directory.wanted.to in file.to.parents:
            place = directory.place_for(str(file.to.relative_to(directory.wanted.to)))
            return msgspec.structs.replace(file, to=Path(place))
    return file


def _span(node: Node) -> _Span:
    return node.place[0], node.offset, node.size


def _copy(reader: TarReader, wanted: list[_Output]) -> None:
    """Write the current member to all of its outputs."""
    outputs = [output if isinstance(output, Staged) else FileOfDirectory(*output) for output in wanted]
    try:
        while data := reader.read():
            for output in outputs:
                output.write(data)
        for output in outputs:
            output.complete()
    finally:
        for output in outputs:
            if isinstance(output, FileOfDirectory):
                output.close()


def _commit(
    staging: Staging, directories: Sequence[StagedDirectory], singles: Sequence[WantedFile], architecture: str
) -> tuple[PlacedFile, ...]:
    """Put the single files and then the directories in their places. A file within a directory counts as part of it."""
    placed = []
    for file, written in zip(singles, staging.commit(architecture), strict=True):
        holder = next((directory for directory in directories if directory.beside in written.to.parents), None)
        if holder:
            holder.note_file(str(written.to.relative_to(holder.beside)), file.mode, written.size, written.sha256)
        else:
            placed.append(written)
    for directory in directories:
        placed.append(directory.commit())
        sync_directory(directory.wanted.to.parent)
    return tuple(placed)


def _left_out(tree: Tree, files: Sequence[WantedFile], taken: set[Place]) -> tuple[str, ...]:
    """Return the files of the release that were not taken, if the image has a layout of `beehive image build`."""
    if tree.has(RELEASE_IN_IMAGE, directory=True):
        top = RELEASE_IN_IMAGE
    elif files[0].path.startswith(f"{PROGRAMS_IN_IMAGE}/"):  # The first file is the program.
        top = PROGRAMS_IN_IMAGE
    else:
        return ()
    try:
        entries = tree.entries_below(top)
    except RejectedError:  # It holds more than a host would take.
        return ()
    return tuple(sorted(name for name, node in entries.items() if node.kind == "file" and node.place not in taken))


@contextmanager
def _opened(
    layer: Layer, limit: int, checkpoint: Checkpoint, *, is_checked: bool = False
) -> Iterator[tuple[TarReader, Measured]]:
    """Yield a tar reader for a layer, and verify the layer's digests when the context exits normally.

    If the layer `is_checked` already, the same compressed bytes prove the same content.
    """
    with open_extent(layer.extent) as read:
        packed = Measured(read, layer.extent.size, "A layer of the image", checkpoint)
        plain = Measured(unpacked(packed.read), limit, "A layer of the image", checkpoint, hashes=not is_checked)
        yield TarReader(buffered(plain.read)), plain
        plain.drain()
        packed.drain()
        packed.check(layer.digest)
        if not is_checked:
            plain.check(layer.diff_id)
