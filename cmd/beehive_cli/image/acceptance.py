"""Reads a release's layers as a host does, so that an image which hosts would refuse is never published."""

import io
from collections.abc import Collection, Sequence

from beehive.errors import RejectedError
from modules.clients.images.extraction.decompress import buffered, unpacked
from modules.clients.images.extraction.layers import Tree
from modules.clients.images.extraction.tar import TarReader
from modules.clients.images.request import Limits

HOST_LIMITS = Limits()


def check_accepted(layers: Sequence[bytes], directories: Collection[str], files: Collection[str]) -> None:
    """Raise RejectedError unless a host can take these directories and files from the compressed layers."""
    try:
        _check_download(layers)
        tree = Tree(HOST_LIMITS)
        for layer in layers:
            tree.apply(TarReader(buffered(unpacked(io.BytesIO(layer).read))))
        for directory in directories:
            tree.below(directory, with_empty=True)
        size = sum(tree.find(path).size for path in files)
        if size > HOST_LIMITS.unpacked:
            raise RejectedError(
                f"Its files take {size:,} bytes, more than the {HOST_LIMITS.unpacked:,} that are allowed."
            )
    except RejectedError as error:
        raise RejectedError(
            f"Nothing was published, because hosts would refuse this release. {error.reason} "
            "Leave out what the service does not need."
        ) from error


def _check_download(layers: Sequence[bytes]) -> None:
    size = sum(map(len, layers))
    if size > HOST_LIMITS.download:
        raise RejectedError(
            f"Its download has {size:,} bytes, more than the {HOST_LIMITS.download:,} that are allowed."
        )
    if len(layers) > HOST_LIMITS.layers:
        raise RejectedError(f"It has more than {HOST_LIMITS.layers} single files, which must be given as a directory.")
