"""Signatures that the real cosign made in docker-registry, checked on each way by which an image reaches a host."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.host.host import Host
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost
from tests.support.servers.cosign import Cosign, Format
from tests.support.servers.images import OciLayout
from tests.support.servers.registry import Registry
from tests.support.upgrader.delivery import (
    blob_file,
    configured,
    document,
    download,
    edgecore,
    layers,
    old_host,
    platform_digest,
    releases,
)

pytestmark = pytest.mark.root

FORMATS = ("bundle", "simple")


class Published:
    """A registry with the repositories `bundle` and `simple`, each signed in that format, and `unsigned`."""

    def __init__(self, directory: Path) -> None:
        self.registry = Registry.started(directory)
        self.key, self.other_key = Cosign(directory / "key"), Cosign(directory / "other-key")
        self.layout = OciLayout(directory / "built")
        self.index = releases(self.layout)
        self.manifest = platform_digest(self.layout, self.index)
        for repository in (*FORMATS, "unsigned"):
            self.push(repository)
        for format_ in FORMATS:
            self.key.sign(self.name(format_), self.index, format_)

    def name(self, repository: str) -> str:
        return f"{self.registry.address}/{repository}"

    def push(self, repository: str) -> str:
        self.registry.push_layout(self.layout, repository, NEW)
        return self.name(repository)

    def tag(self, format_: str) -> str:
        return self.index.replace(":", "-") + (".sig" if format_ == "simple" else "")

    def copy(self, format_: str, directory: Path) -> Path:
        """Copy the image and its signature into a layout, as docs/tasks/delivery.md does."""
        self.registry.pull(format_, NEW, directory)
        source = f"docker://{self.name(format_)}:{self.tag(format_)}"
        self.registry.skopeo("copy", "--all", "--src-tls-verify=false", source, f"oci:{directory}:{self.tag(format_)}")
        return directory

    def host(self, edge: EdgeHost, *keys: Cosign, **settings: Any) -> Host:
        files = tuple(str(key.public_key) for key in keys or (self.key,))
        online = {} if settings else {"registry": True, "insecure_hosts": (self.registry.address,)}
        return configured(edge, **{"signatures": {"**": files}, **online, **settings})


@pytest.fixture(scope="module")
def published(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Published]:
    made = Published(tmp_path_factory.mktemp("signed"))
    yield made
    made.registry.remove()


@pytest.fixture
def edge(tmp_path: Path) -> EdgeHost:
    return old_host(tmp_path / "host")


async def refused(host: Host, name: str, why: str, pin: str = "") -> None:
    with pytest.raises(RejectedError, match=why):
        await download(host, name, pin)
    assert not host.layout.upgrades.exists()
    assert not host.layout.downloads.exists()


@pytest.mark.parametrize("format_", FORMATS)
@pytest.mark.parametrize("pin", ["", "index", "manifest"])
async def test_signed_index_covers_the_platform_and_only_with_a_listed_key(
    published: Published, edge: EdgeHost, format_: str, pin: str
) -> None:
    name, digest = published.name(format_), pin and getattr(published, pin)
    await refused(published.host(edge, published.other_key), name, "were made with other keys", digest)
    await download(published.host(edge, published.other_key, published.key), name, digest)
    assert edge.layout.artefact(NEW).read_bytes() == edgecore(NEW)


async def test_unsigned_image_and_attestation_are_refused(published: Published, edge: EdgeHost) -> None:
    why = r"cannot supply a signed \S+/unsigned:v1.23.0: it has no signature, and upgrader.images.signatures\[\*\*\]"
    await refused(published.host(edge), published.name("unsigned"), why)
    name = published.push("attested")
    published.key.attest(name, published.index)
    await refused(published.host(edge), name, "what the key has signed is not an image signature")


@pytest.mark.parametrize("format_", FORMATS)
async def test_signature_of_another_image_is_refused(
    published: Published, edge: EdgeHost, tmp_path: Path, format_: str
) -> None:
    directory = published.copy(format_, tmp_path / "copy")
    entries = json.loads((directory / "index.json").read_text())["manifests"]
    layout = OciLayout(directory)
    other = layout.add(NEW, layers(NEW, seed=9))
    signature = entries[-1] | {"annotations": {"org.opencontainers.image.ref.name": published.tag(format_)}}
    moved = json.loads(json.dumps(signature).replace(published.index[7:], other[7:]))
    index = json.loads((directory / "index.json").read_text())
    (directory / "index.json").write_text(json.dumps(index | {"manifests": [*index["manifests"], moved]}))
    host = published.host(edge, layout=str(directory))
    await refused(host, "", rf"its signature is for another image \({published.index[:19]}\)")


@pytest.mark.parametrize("format_", FORMATS)
async def test_signature_arrives_in_a_layout_or_an_archive_and_a_corrupt_one_is_refused(
    published: Published, edge: EdgeHost, tmp_path: Path, format_: str
) -> None:
    directory = published.copy(format_, tmp_path / "copy")
    archive = shutil.make_archive(str(tmp_path / "image"), "tar", directory)
    await download(published.host(old_host(tmp_path / "first"), layout=str(directory)), "", published.manifest)
    await download(published.host(old_host(tmp_path / "second"), archive=archive))

    manifest = document(directory, published.tag(format_))
    manifest = document(directory, manifest["manifests"][0]["digest"]) if "manifests" in manifest else manifest
    file = blob_file(directory, manifest["layers"][0]["digest"])
    file.write_bytes(file.read_bytes().replace(b"a", b"b"))
    why = "A signature could not be read: Layout .* does not have its digest"
    await refused(published.host(edge, layout=str(directory)), "", why)


async def test_sources_without_signatures_are_refused(published: Published, edge: EdgeHost, tmp_path: Path) -> None:
    name, saved = published.name("bundle"), tmp_path / "saved.tar"
    published.registry.skopeo("copy", f"oci:{published.layout.directory}:{NEW}", f"docker-archive:{saved}:{name}:{NEW}")
    await refused(published.host(edge, archive=str(saved)), name, "'docker save' keeps no signatures")

    store = edge.root / "var/lib/containerd/io.containerd.content.v1.content"
    shutil.copytree(published.layout.directory / "blobs", store / "blobs")
    why = "containerd's store cannot supply a signed .*: containerd keeps no signatures"
    await refused(published.host(edge, containerd=True), name, why, published.index)
    _, counted = await download(
        published.host(edge, containerd=True, registry=True, insecure_hosts=(published.registry.address,)), name
    )
    assert set(counted) == {"store"}


@pytest.mark.parametrize("pin", [pytest.param("index", marks=pytest.mark.exhaustive), "manifest"])
async def test_staged_image_is_checked_again_offline_against_the_current_keys(
    published: Published, edge: EdgeHost, pin: str
) -> None:
    name, digest = published.push(f"rotated-{pin}"), getattr(published, pin)
    offline = {"registry": False}
    await download(
        published.host(edge, signatures={}, registry=True, insecure_hosts=(name.split("/")[0],)), name, digest
    )
    with pytest.raises(RejectedError, match="no source"):
        await download(published.host(edge, **offline), name, digest)

    for key in (published.key, published.other_key):
        key.sign(name, published.index, "bundle" if key is published.key else "simple")
        _, counted = await download(published.host(edge, key), name, digest)
        assert not counted, "only the signature is fetched"
        await download(published.host(edge, key, **offline), name, digest)
    await download(published.host(edge, published.key, **offline), name, digest)


async def test_staged_image_without_a_signature_is_not_used_while_its_source_is_away(
    published: Published, edge: EdgeHost, tmp_path: Path
) -> None:
    await download(configured(edge, layout=str(published.layout.directory)))
    away = str(tmp_path / "unmounted")
    await download(configured(edge, layout=away))
    with pytest.raises(UnavailableError, match=r"The staged \S+ cannot be used: it has no signature.* There is no "):
        await download(published.host(edge, layout=away))


async def test_each_matching_entry_needs_a_signature(published: Published, edge: EdgeHost) -> None:
    name, settings = published.name("bundle"), {"registry": True, "insecure_hosts": (published.registry.address,)}
    ours, theirs = (str(published.key.public_key),), (str(published.other_key.public_key),)
    both = {name: ours, f"{published.registry.address}/*": theirs}
    await refused(configured(edge, signatures=both, **settings), name, r"other keys, and \S+/\*\] requires one")
    await download(configured(edge, signatures={name: ours, "registry.example/**": theirs}, **settings), name)


@pytest.mark.parametrize("format_", FORMATS)
@pytest.mark.parametrize(
    "kind", ["ed25519", *(pytest.param(one, marks=pytest.mark.exhaustive) for one in ("p384", "p521", "rsa"))]
)
async def test_imported_keys(published: Published, edge: EdgeHost, tmp_path: Path, kind: str, format_: Format) -> None:
    private = {
        "ed25519": ed25519.Ed25519PrivateKey.generate,
        "p384": lambda: ec.generate_private_key(ec.SECP384R1()),
        "p521": lambda: ec.generate_private_key(ec.SECP521R1()),
        "rsa": lambda: rsa.generate_private_key(65537, 3072),
    }[kind]()
    pem = private.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    (tmp_path / "key.pem").write_bytes(pem)
    key, name = Cosign(tmp_path / "key", imported=tmp_path / "key.pem"), published.push(f"{kind}-{format_}")
    key.sign(name, published.manifest, format_)
    await download(published.host(edge, key), name)
    assert edge.layout.executable.read_bytes() == edgecore(OLD)
