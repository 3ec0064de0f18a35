"""Tests that layers are verified again while their files are extracted."""

import hashlib
from pathlib import Path

import pytest

from beehive.errors import RejectedError
from modules.clients.images.extraction.unpack import Layer, extract
from modules.clients.images.request import Limits
from modules.clients.oci.files import Extent
from tests.support.upgrader.image_builder import KEADM, file, packed, program, tar, tree, wanted

PLAIN = tar(file(KEADM.lstrip("/"), program()))


def layer(directory: Path, stored: bytes, digest: bytes, diff_id: bytes = PLAIN) -> Layer:
    """Write `stored` as a layer whose expected digests are computed from `digest` and `diff_id`."""
    place = directory / "layer"
    place.write_bytes(b"before" + stored + b"after")
    names = [f"sha256:{hashlib.sha256(data).hexdigest()}" for data in (digest, diff_id)]
    return Layer(Extent(place, 6, len(stored)), *names)


def test_layer_is_read_from_a_byte_range(tmp_path: Path) -> None:
    one = layer(tmp_path, packed(PLAIN, "+gzip"), packed(PLAIN, "+gzip"))
    placed = extract([one], [wanted(tmp_path / "keadm")], "amd64", Limits(), lambda: None).files
    assert (tmp_path / "keadm").read_bytes() == program()
    assert placed[0].sha256 == f"sha256:{hashlib.sha256(program()).hexdigest()}"


@pytest.mark.parametrize("how", ["", "+gzip", "+zstd"])
def test_layer_changed_after_download_is_rejected(tmp_path: Path, how: str) -> None:
    """The uncompressed bytes are unchanged, so only the compressed digest reveals the change."""
    changed = packed(PLAIN, how) if how else packed(PLAIN, "+zstd")
    one = layer(tmp_path, changed, b"what was downloaded")
    before = tree(tmp_path)
    with pytest.raises(RejectedError, match="has the digest"):
        extract([one], [wanted(tmp_path / "keadm")], "amd64", Limits(), lambda: None)
    assert tree(tmp_path) == before


def test_layer_changed_between_passes_is_rejected(tmp_path: Path) -> None:
    evil = tar(file(KEADM.lstrip("/"), program(text=b"KEADM")))
    one = layer(tmp_path, PLAIN, PLAIN)
    before = tree(tmp_path)
    reads = iter(range(1, 100))

    def swap() -> None:
        """Replace the layer during the first pass, once that pass has read all its bytes."""
        if next(reads) == 2:
            one.extent.file.write_bytes(b"before" + evil + b"after")

    with pytest.raises(RejectedError, match="has the digest"):
        extract([one], [wanted(tmp_path / "keadm")], "amd64", Limits(), swap)
    assert next(reads) > 3, "the second reading was reached"
    one.extent.file.write_bytes(b"before" + PLAIN + b"after")
    assert tree(tmp_path) == before


def test_truncated_extent_is_rejected(tmp_path: Path) -> None:
    one = layer(tmp_path, PLAIN, PLAIN)
    with one.extent.file.open("r+b") as handle:
        handle.truncate(700)
    with pytest.raises(RejectedError, match="truncated"):
        extract([one], [wanted(tmp_path / "keadm")], "amd64", Limits(), lambda: None)
