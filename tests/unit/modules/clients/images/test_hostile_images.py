"""Tests that malicious and corrupt images are rejected with a clear error and leave the disk unchanged."""

import gzip
import json
import os
import re
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest

from beehive.errors import RejectedError, UnavailableError
from modules.clients.images import LayoutSource, Limits, RegistrySource, WantedFile, fetch
from tests.support.upgrader.image_builder import (
    CONFIG,
    INDEX,
    KEADM,
    LAYER,
    MANIFEST,
    Entry,
    Layout,
    directory,
    file,
    header,
    link,
    program,
    request,
    special,
    symlink,
    tar,
    tree,
    wanted,
)

GOOD = file(KEADM.lstrip("/"), program())
NAME = KEADM.lstrip("/")
END = bytes(1024)


async def refusal(tmp_path: Path, limits: Limits | None = None, **changes: str) -> str:
    """Fetch the image in `layout`, assert that it is rejected without changing the disk, and return the reason."""
    host = tmp_path / "host"
    (host / "bin").mkdir(parents=True, exist_ok=True)
    (host / "bin" / "keadm").write_bytes(b"the old one")
    before = tree(tmp_path)
    files = [wanted(host / "bin" / "keadm"), wanted(host / "new" / "deep" / "other")]
    with pytest.raises(RejectedError) as caught:
        await fetch(
            request(**changes), files, [LayoutSource(directory=tmp_path / "layout")], tmp_path / "work",
            limits=limits or Limits(),
        )  # fmt: skip
    assert tree(tmp_path) == before
    assert "\n" not in caught.value.reason
    assert len(caught.value.reason) < 500
    return caught.value.reason


def cut(layer: bytes) -> bytes:
    return layer[:4000]


LAYERS: list[tuple[str, list[bytes], str]] = [
    ("traversal", [tar(GOOD, file("../../../../etc/cron.d/x", b"x"))], "leaves its root"),
    ("absolute traversal", [tar(GOOD, file("/../etc/x", b"x"))], "leaves its root"),
    ("hard link to the host", [tar(link(NAME, "../../../etc/shadow"))], "leaves its root"),
    ("hard link to nothing", [tar(link(NAME, "/etc/shadow"))], "hard link to '/etc/shadow', which does not exist"),
    ("symlink to the host", [tar(symlink(NAME, "/etc/passwd"))], "has no /usr/local/bin/keadm"),
    ("symlink above the root", [tar(symlink(NAME, "../" * 30 + "etc/passwd"))], "has no /usr/local/bin/keadm"),
    ("directory is a symlink to the host", [tar(symlink("usr", "/proc/self/root/bin"), GOOD)], "is ambiguous"),
    ("symlink loop", [tar(symlink("usr", "usr"))], "too many links"),
    ("device", [tar(special(NAME, tarfile.CHRTYPE))], "is a device"),
    ("pipe", [tar(special(NAME, tarfile.FIFOTYPE))], "is a device, pipe"),
    ("device by hard link", [tar(special("d", tarfile.BLKTYPE), link(NAME, "d"))], "is a device"),
    ("directory", [tar(directory(NAME))], "is a directory"),
    ("twice", [tar(GOOD, file(NAME, program(text=b"evil")))], "occurs twice in one layer"),
    ("sparse giant", [header(NAME, 0, b"S") + END], "is a sparse file"),
    ("giant", [header("big", 10 << 30) + END], "unpacks to more than"),
    ("giant in place of the file", [header(NAME, 3 << 30) + END], "truncated"),
    ("cut in the data", [cut(tar(file(NAME, program(text=bytes(9000)))))], "truncated"),
    ("cut in the header", [tar(GOOD)[:300]], "truncated"),
    ("no tar", [b"#!/bin/sh\nrm -rf /\n" * 100], "corrupt header|invalid number"),
    ("removed", [tar(GOOD), tar(file("usr/local/bin/.wh.keadm"))], "has no /usr/local/bin/keadm"),
    ("removed directory", [tar(GOOD), tar(file("usr/.wh..wh..opq"))], "has no /usr/local/bin/keadm"),
    ("script", [tar(file(NAME, b"#!/bin/sh\nexec /bin/real-keadm\n"))], "is not an ELF executable"),
    ("empty", [tar(file(NAME))], "is not an ELF executable"),
    ("other machine", [tar(file(NAME, program("arm64")))], "is built for arm64, this host is amd64"),
    ("object file", [tar(file(NAME, program(kind=1)))], "is not an ELF executable"),
    ("no layers at all", [], "has no /usr/local/bin/keadm"),
]


@pytest.mark.parametrize("how", ["", "+gzip", "+zstd"])
@pytest.mark.parametrize(("layers", "reason"), [case[1:] for case in LAYERS], ids=[case[0] for case in LAYERS])
async def test_malicious_layers_are_rejected(tmp_path: Path, layers: list[bytes], reason: str, how: str) -> None:
    Layout(tmp_path / "layout").add(*layers, how=how)
    message = await refusal(tmp_path)
    assert re.search(reason, message), message


@pytest.mark.exhaustive
async def test_too_many_entries_are_rejected(tmp_path: Path) -> None:
    entries = b"".join(header(f"f{number}", 0) for number in range(100)) * 4001
    Layout(tmp_path / "layout").add(tar(GOOD, format_=tarfile.GNU_FORMAT)[:1024] + entries + END)
    assert "more than the 400,000 files" in await refusal(tmp_path)


async def test_decompression_bomb_is_rejected(tmp_path: Path) -> None:
    plain = tar(GOOD) + bytes(64 << 20)
    layout = Layout(tmp_path / "layout")
    layout.name(layout.index(layout.manifest([plain])))
    message = await refusal(tmp_path, Limits(unpacked=1 << 20))
    assert "has more than the 1,048,576 bytes" in message


async def test_oversized_file_is_rejected(tmp_path: Path) -> None:
    Layout(tmp_path / "layout").add(tar(file(NAME, program(text=bytes(5000)))))
    assert "has 5,020 bytes, more than the 4,096" in await refusal(tmp_path, Limits(file=4096))


@pytest.mark.parametrize("named", [link, symlink])
async def test_links_count_towards_the_extracted_size(tmp_path: Path, named: Callable[..., Entry]) -> None:
    """A link takes no space in the image but becomes a full file on the host."""
    entries = [file("lib/bee/0", bytes(10_000)), *(named(f"lib/bee/{n}", "/lib/bee/0") for n in range(1, 20))]
    Layout(tmp_path / "layout").add(tar(*entries))
    before = tree(tmp_path)
    files = [WantedFile(path="/lib/bee", to=tmp_path / "host", policy="any", directory=True)]
    sources = [LayoutSource(directory=tmp_path / "layout")]
    with pytest.raises(RejectedError, match=r"take 200,000 bytes, more than the 199,999 that are allowed"):
        await fetch(request(), files, sources, tmp_path / "work", limits=Limits(unpacked=199_999))
    assert tree(tmp_path) == before
    await fetch(request(), files, sources, tmp_path / "work", limits=Limits(unpacked=200_000))


async def test_extraction_respects_the_disk_reserve(tmp_path: Path) -> None:
    """The real size is known only after the download, and may exceed that of the installed binaries."""
    Layout(tmp_path / "layout").add(tar(GOOD))
    before = tree(tmp_path)
    sources = [LayoutSource(directory=tmp_path / "layout")]
    with pytest.raises(UnavailableError, match=r" has 0 bytes free for the image's files, and 25 are needed"):
        await fetch(request(), [wanted(tmp_path / "host")], sources, tmp_path / "work", limits=Limits(reserve=1 << 60))
    assert tree(tmp_path) == before


Damage = Callable[[Layout], None]


def _descriptor(layout: Layout, **changes: object) -> None:
    """Add an otherwise valid image with these changes to its layer descriptor."""
    good = layout.manifest([tar(GOOD)])
    document = json.loads(layout.path(good["digest"]).read_bytes())
    document["layers"][0] |= changes
    layout.name(layout.index(layout.json(MANIFEST, document) | {"platform": good["platform"]}))


def wrong_bytes(layout: Layout) -> None:
    _descriptor(layout)
    for path in layout.directory.glob("blobs/sha256/*"):
        if path.read_bytes()[:2] == b"\x1f\x8b":
            path.write_bytes(path.read_bytes()[:-9] + b"\0" + path.read_bytes()[-8:])


def wrong_size(layout: Layout) -> None:
    _descriptor(layout, size=5)


def short_blob(layout: Layout) -> None:
    _descriptor(layout)
    for path in layout.directory.glob("blobs/sha256/*"):
        if path.read_bytes()[:2] == b"\x1f\x8b":
            path.write_bytes(path.read_bytes()[:-5])


def missing_blob(layout: Layout) -> None:
    _descriptor(layout, digest="sha256:" + "0" * 64)


def path_for_digest(layout: Layout) -> None:
    _descriptor(layout, digest="sha256:../../../../etc/passwd")


def negative_size(layout: Layout) -> None:
    _descriptor(layout, size=-1)


def foreign_layer(layout: Layout) -> None:
    _descriptor(layout, mediaType="application/vnd.docker.image.rootfs.foreign.diff.tar.gzip", urls=["http://h/"])


def encrypted_layer(layout: Layout) -> None:
    _descriptor(layout, mediaType=LAYER + "+gzip+encrypted")


def pipe_for_blob(layout: Layout) -> None:
    _descriptor(layout)
    for path in layout.directory.glob("blobs/sha256/*"):
        if path.read_bytes()[:2] == b"\x1f\x8b":
            path.unlink()
            os.mkfifo(path)


def huge_image(layout: Layout) -> None:
    _descriptor(layout, size=3 << 30)


def many_layers(layout: Layout) -> None:
    layout.name(layout.index(layout.manifest([tar(GOOD)] * 129)))


def wrong_diff_id(layout: Layout) -> None:
    config = {"rootfs": {"type": "layers", "diff_ids": ["sha256:" + "1" * 64]}}
    layout.name(layout.index(layout.manifest([tar(GOOD)], config=config)))


def fewer_diff_ids(layout: Layout) -> None:
    layout.name(layout.index(layout.manifest([tar(GOOD)], config={"rootfs": {"diff_ids": []}})))


def not_a_digest(layout: Layout) -> None:
    layout.name(layout.index(layout.manifest([tar(GOOD)], config={"rootfs": {"diff_ids": ["../x"]}})))


def truncated_gzip_as_made(layout: Layout) -> None:
    plain = tar(GOOD)
    good = layout.manifest([plain])
    document = json.loads(layout.path(good["digest"]).read_bytes())
    document["layers"] = [layout.blob(LAYER + "+gzip", gzip.compress(plain)[:-4])]
    layout.name(layout.index(layout.json(MANIFEST, document) | {"platform": good["platform"]}))


def wrong_architecture_in_config(layout: Layout) -> None:
    layout.name(layout.index(layout.manifest([tar(GOOD)], config={"architecture": "arm64"})))


def wrong_system_in_config(layout: Layout) -> None:
    layout.name(layout.index(layout.manifest([tar(GOOD)], config={"os": "windows"})))


def wrong_architecture_in_index(layout: Layout) -> None:
    layout.name(layout.index(layout.manifest([tar(GOOD)], "arm64"), layout.manifest([tar(GOOD)], "arm/v7")))


def single_manifest_of_another_machine(layout: Layout) -> None:
    layout.name(layout.manifest([tar(GOOD)], "arm64"))


def only_windows(layout: Layout) -> None:
    layout.name(layout.index(layout.manifest([tar(GOOD)]) | {"platform": {"architecture": "amd64", "os": "windows"}}))


def empty_index(layout: Layout) -> None:
    layout.name(layout.index())


def index_that_is_a_manifest_too(layout: Layout) -> None:
    entry = layout.manifest([tar(GOOD)], manifests=[])
    layout.name(entry)


def manifest_called_an_index(layout: Layout) -> None:
    layout.name(layout.manifest([tar(GOOD)]) | {"mediaType": INDEX})


def schema_one(layout: Layout) -> None:
    layout.name(layout.json(MANIFEST, {"schemaVersion": 1, "name": "x", "fsLayers": []}))


def artefact(layout: Layout) -> None:
    kind = "application/vnd.cncf.helm.config.v1+json"
    document = {"schemaVersion": 2, "config": layout.json(kind, {}), "layers": []}
    layout.name(layout.json(MANIFEST, document))


def no_json(layout: Layout) -> None:
    layout.name(layout.blob(MANIFEST, b"\xff\xfe{"))


def deep_json(layout: Layout) -> None:
    layout.name(layout.blob(MANIFEST, b'{"layers":' + b"[" * 100_000))


def bad_config(layout: Layout) -> None:
    document = {"schemaVersion": 2, "config": layout.blob(CONFIG, b"[]"), "layers": []}
    layout.name(layout.json(MANIFEST, document))


def damaged_manifest(layout: Layout) -> None:
    digest = layout.name(layout.manifest([tar(GOOD)]))
    layout.path(digest).write_bytes(
        layout.path(digest).read_bytes().replace(b'"schemaVersion": 2', b'"schemaVersion":  2')
    )


def changed_manifest_below_the_index(layout: Layout) -> None:
    entry = layout.manifest([tar(GOOD)])
    layout.name(layout.index(entry))
    body = layout.path(entry["digest"]).read_bytes()
    layout.path(entry["digest"]).write_bytes(body.replace(b"2,", b"3,", 1))


def index_without_end(layout: Layout) -> None:
    entry = layout.index()
    for _ in range(5):
        entry = layout.index(entry | {"platform": {"architecture": "amd64", "os": "linux"}})
    layout.name(entry)


def huge_index(layout: Layout) -> None:
    layout.add(tar(GOOD))
    with (layout.directory / "index.json").open("ab") as index:
        index.truncate(5 << 20)


def two_of_one_name(layout: Layout) -> None:
    layout.add(tar(GOOD))
    layout.add(tar(GOOD, file("other")))


DAMAGES: list[tuple[Damage, str]] = [
    (wrong_bytes, "has the digest sha256:.*, not sha256:"),
    (wrong_size, "holds .* bytes where the manifest names 5"),
    (short_blob, "bytes where the manifest names"),
    (missing_blob, "There is no .*/blobs/sha256/000"),
    (path_for_digest, "is not a digest"),
    (negative_size, "negative size"),
    (foreign_layer, "which cannot be read here"),
    (encrypted_layer, "which cannot be read here"),
    (pipe_for_blob, "bytes where the manifest names|not a regular file"),
    (huge_image, "more than the 2,147,483,648 that are allowed"),
    (many_layers, "has 129 layers"),
    (wrong_diff_id, "not sha256:1111"),
    (fewer_diff_ids, "disagree about the number of layers"),
    (not_a_digest, "is not a digest"),
    (truncated_gzip_as_made, "truncated"),
    (wrong_architecture_in_config, "says that it is built for linux/arm64; this host is linux/amd64"),
    (wrong_system_in_config, "says that it is built for windows/amd64"),
    (wrong_architecture_in_index, "not built for amd64, only for arm/v7, arm64/v8"),
    (single_manifest_of_another_machine, "says that it is built for linux/arm64"),
    (only_windows, "not built for amd64, only for no platform at all"),
    (empty_index, "not built for amd64, only for no platform at all"),
    (index_that_is_a_manifest_too, "neither an index nor a manifest, or both"),
    (manifest_called_an_index, "is not what its media type says"),
    (schema_one, "in Docker's schema 1"),
    (artefact, "not a container image but an artefact of type 'application/vnd.cncf.helm"),
    (no_json, "manifest cannot be read"),
    (deep_json, "manifest cannot be read"),
    (bad_config, "configuration cannot be read"),
    (damaged_manifest, "bytes where the manifest names"),
    (changed_manifest_below_the_index, "is not the one its index names"),
    (index_without_end, "nested too deeply"),
    (huge_index, "at most 4,194,304 are allowed"),
    (two_of_one_name, "several images under the name"),
]


@pytest.mark.parametrize(("damage", "reason"), DAMAGES, ids=[damage.__name__ for damage, _ in DAMAGES])
async def test_corrupt_images_are_rejected(tmp_path: Path, damage: Damage, reason: str) -> None:
    damage(Layout(tmp_path / "layout"))
    message = await refusal(tmp_path)
    assert re.search(reason, message), message


async def test_no_file_is_installed_if_one_is_invalid(tmp_path: Path) -> None:
    Layout(tmp_path / "layout").add(tar(GOOD, file("bin/script", b"#!/bin/sh\n")))
    before = tree(tmp_path)
    files = [wanted(tmp_path / "a" / "keadm"), wanted(tmp_path / "b" / "script", "/bin/script")]
    with pytest.raises(RejectedError, match="/bin/script in the image is not an ELF"):
        await fetch(request(), files, [LayoutSource(directory=tmp_path / "layout")], tmp_path / "work")
    assert tree(tmp_path) == before


@pytest.mark.parametrize(
    ("files", "reason"),
    [
        ([], "No file is requested"),
        ([wanted(Path("relative/keadm"))], "not an absolute path"),
        ([wanted(Path("/x/../keadm"))], "not an absolute path"),
        ([wanted(Path("/x/keadm")), wanted(Path("/x/keadm"), "/other")], "destination of two files"),
    ],
)
async def test_invalid_file_list_is_rejected_before_reading(
    tmp_path: Path, files: list[WantedFile], reason: str
) -> None:
    with pytest.raises(RejectedError, match=reason):
        await fetch(request(), files, [LayoutSource(directory=tmp_path / "none")], tmp_path / "work")


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"version": "latest"}, "is not a version"),
        ({"image": "../x"}, "is not the name of an image"),
        ({"pin": "sha256:12"}, "is not a digest"),
    ],
)
async def test_invalid_image_request_is_rejected(tmp_path: Path, changes: dict[str, str], reason: str) -> None:
    with pytest.raises(RejectedError, match=reason):
        await fetch(
            request(**changes), [wanted(tmp_path / "x")], [LayoutSource(directory=tmp_path / "none")], tmp_path / "work"
        )


async def test_missing_source_is_reported(tmp_path: Path) -> None:
    mirror = RegistrySource(host="mirror.example", mirrors="quay.io")
    for sources in ([], [mirror]):
        with pytest.raises(
            RejectedError, match=r"no source for images of docker.io; set upgrader.images.registry, or a mirror"
        ):
            await fetch(request(), [wanted(tmp_path / "x")], sources, tmp_path / "work")
