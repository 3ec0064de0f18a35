"""Tests selecting a platform's manifest from an index, and validating documents against their media types."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.errors import RejectedError
from modules.clients.images.request import Limits
from modules.clients.oci import INDEX_TYPES, MANIFEST_TYPES
from modules.clients.oci.documents import parse, read_document
from modules.clients.oci.manifest import acceptable, architecture_of, can_run, choose
from modules.clients.oci.model import Descriptor, Index, PartialPlatform, Platform


def entry(platform: str, media_type: str = MANIFEST_TYPES[0]) -> Descriptor:
    """Return a descriptor for `os/architecture/variant` with that text as its digest. "" means no platform."""
    system, architecture, variant = [*platform.split("/"), "", ""][:3]
    return Descriptor(media_type, platform, 1, Platform(architecture, system, variant) if platform else None)


CHOICES = [
    ("amd64", "linux/arm64 linux/amd64", "linux/amd64"),
    ("amd64", "linux/amd64/v3 linux/amd64", "linux/amd64"),
    ("amd64", "linux/amd64/v1", "linux/amd64/v1"),
    ("amd64", "linux/amd64/v2", None),
    ("amd64/v3", "linux/amd64 linux/amd64/v2 linux/amd64/v4", "linux/amd64/v2"),
    ("arm64", "linux/arm64/v8", "linux/arm64/v8"),
    ("arm64", "linux/arm64", "linux/arm64"),
    ("arm64", "linux/arm64/v9 linux/arm/v7", None),
    ("arm64/v8", "linux/arm64", "linux/arm64"),
    ("arm/v7", "linux/arm/v5 linux/arm/v6 linux/arm/v7", "linux/arm/v7"),
    ("arm/v7", "linux/arm/v5 linux/arm/v6", "linux/arm/v6"),
    ("arm/v7", "linux/arm", "linux/arm"),
    ("arm", "linux/arm/v7", "linux/arm/v7"),
    ("arm/v6", "linux/arm/v7", None),
    ("arm/v6", "linux/arm", None),
    ("arm/v6", "linux/arm/v5 linux/arm/v6", "linux/arm/v6"),
    ("arm/v7", "linux/arm/v8 linux/arm64", None),
    ("amd64", "windows/amd64", None),
    ("amd64", "unknown/unknown linux/amd64", "linux/amd64"),
    ("amd64", "", None),
    ("riscv64", "linux/riscv64", "linux/riscv64"),
    ("s390x", "linux/s390x linux/amd64", "linux/s390x"),
]


@pytest.mark.parametrize(("architecture", "there", "chosen"), CHOICES)
def test_best_matching_platform_is_chosen(architecture: str, there: str, chosen: str | None) -> None:
    for entries in (there.split(" "), there.split(" ")[::-1]):
        index = Index(tuple(entry(platform) for platform in entries))
        if chosen is None:
            with pytest.raises(RejectedError, match=f"is not built for {architecture}, only for "):
                choose(index, architecture)
        else:
            assert choose(index, architecture).digest == chosen


def test_first_of_equal_matches_is_chosen() -> None:
    first, second = entry("linux/amd64"), Descriptor(MANIFEST_TYPES[0], "other", 2, Platform("amd64", "linux"))
    assert choose(Index((first, second)), "amd64") is first


def test_non_image_entries_are_skipped() -> None:
    index = Index((entry("linux/amd64", "application/vnd.in-toto+json"), entry("linux/amd64")))
    assert choose(index, "amd64") is index.manifests[1]


@given(st.sampled_from(["amd64", "arm64", "arm/v5", "arm/v6", "arm/v7", "arm", "386", "riscv64"]))
def test_own_architecture_ranks_first(architecture: str) -> None:
    best = acceptable(architecture)
    assert best[0][0] == architecture.partition("/")[0]
    assert len(set(best)) == len(best)


@pytest.mark.parametrize(
    ("kernel", "architecture"),
    [("x86_64", "amd64"), ("aarch64", "arm64"), ("armv7l", "arm/v7"), ("armv6l", "arm/v6"), ("riscv64", "riscv64")],
)
def test_kernel_names_map_to_oci_architectures(kernel: str, architecture: str) -> None:
    assert architecture_of(kernel) == architecture


def test_unknown_machine_is_rejected() -> None:
    with pytest.raises(RejectedError, match="Machine 'vax' is not a supported architecture"):
        architecture_of("vax")


@pytest.mark.parametrize("declared", ["", "application/octet-stream", *INDEX_TYPES])
def test_oci_and_docker_indexes_are_read(declared: str) -> None:
    assert isinstance(read_document(b'{"manifests": []}', declared), Index)


@pytest.mark.parametrize("declared", MANIFEST_TYPES)
def test_mismatched_media_type_is_rejected(declared: str) -> None:
    with pytest.raises(RejectedError, match="not what its media type says"):
        read_document(b'{"manifests": []}', declared)
    body = f'{{"manifests": [], "mediaType": "{declared}"}}'.encode()
    with pytest.raises(RejectedError, match="not what its media type says"):
        read_document(body)


@pytest.mark.parametrize(
    ("fields", "cause"),
    [({"manifests": []}, "or both at once"), ({"mediaType": INDEX_TYPES[0]}, "not what its media type says")],
)
def test_mirror_refuses_what_clients_could_read_differently(fields: dict[str, object], cause: str) -> None:
    manifest = {"layers": [{"digest": f"sha256:{'0' * 64}", "size": 1}]}

    with pytest.raises(RejectedError, match=cause):
        parse(json.dumps(manifest | fields).encode(), "its layout")


def test_mirror_passes_on_an_artifact_without_layers() -> None:
    digest = f"sha256:{'0' * 64}"

    assert parse(json.dumps({"config": {"digest": digest, "size": 2}}).encode(), "its layout").blobs == {digest: 2}


@given(st.binary(max_size=60) | st.sampled_from([b"{}", b"null", b"[]", b'{"layers": null}', b'{"manifests": [{}]}']))
def test_arbitrary_bytes_are_parsed_or_rejected(body: bytes) -> None:
    try:
        read_document(body)
    except RejectedError as refused:
        assert refused.reason.startswith("The image")  # noqa: PT017 - both outcomes are valid


def test_default_limits_are_ordered() -> None:
    assert Limits().unpacked > Limits().download > Limits().file > Limits().document


@pytest.mark.parametrize(
    ("node", "runs"),
    [("amd64", {"amd64", "386", "x86_64"}), ("arm64", {"arm64/v8", "arm", "arm/v7"}), ("arm/v6", {"arm"})],
)
def test_containers_that_a_node_can_run(node, runs):
    for built in ("amd64", "386", "x86_64", "arm64/v8", "arm", "arm/v7"):
        architecture, _, variant = built.partition("/")
        assert can_run(PartialPlatform(architecture, "linux", variant), node) == (built in runs), built
        assert not can_run(PartialPlatform(architecture, "windows", variant), node)
