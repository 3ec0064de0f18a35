"""A host and the hub find a signature through the referrers API. zot and the fake pass the same tests."""

import asyncio
import contextlib
import json

import httpx
import pytest

from beehive.errors import RejectedError, UnavailableError
from modules.clients import oci
from modules.clients.oci import registry
from modules.clients.oci.reference import content_digest
from modules.clients.oci.referrers import referrers_index
from tests.support.fakes.edge_host import NEW
from tests.support.hub.channel import anyio_backend
from tests.support.hub.mirror import job, mirror_hub
from tests.support.servers.cosign import Cosign
from tests.support.servers.images import OciLayout
from tests.support.servers.registry import Registry
from tests.support.servers.zot import zot
from tests.support.upgrader.delivery import blob_file, configured, document, download, layers, old_host
from tests.support.upgrader.fake_registry import FakeRegistry, FakeResponse

__all__ = ["anyio_backend"]
ZOT = pytest.param("zot", marks=(pytest.mark.exhaustive, pytest.mark.timeout(3600)))  # It may have to be built.


class Signed:
    """An image, and the bundle that cosign made for it."""

    def __init__(self, directory):
        with contextlib.ExitStack() as stack:
            stack.callback((first := Registry.started(directory)).remove)
            self.digest, self.key = first.push("signed", NEW, layers(NEW)), Cosign(directory / "key")
            self.key.sign(f"{first.address}/signed", self.digest)
            self.blobs = directory / "copy"
            for tag in (NEW, self.digest.replace(":", "-")):
                source = f"docker://{first.address}/signed:{tag}"
                first.skopeo("copy", "--all", "--src-tls-verify=false", source, f"oci:{self.blobs}:{tag}")
        (self.bundle,) = document(self.blobs, self.digest.replace(":", "-"))["manifests"]

    def lay_out(self, directory, before, after=0):
        """Write a layout in which only its subject leads to the bundle, between other attachments. Return them all."""
        layout = OciLayout(directory)
        for blob in self.blobs.glob("blobs/sha256/*"):
            layout.blob(blob.read_bytes(), "")
        size = blob_file(self.blobs, self.digest).stat().st_size
        image, empty = (
            {"mediaType": oci.MANIFEST, "digest": self.digest, "size": size},
            "application/vnd.oci.empty.v1+json",
        )
        others = []
        for number in range(before + after):
            kind = {"schemaVersion": 2, "mediaType": oci.MANIFEST, "artifactType": "application/spdx+json"}
            content = {"config": layout.blob(b"{}", empty), "layers": [layout.blob(b"%d" % number, "text/plain")]}
            others.append(layout.blob(json.dumps(kind | content | {"subject": image}).encode(), oci.MANIFEST))
        attached = [*others[:before], {key: self.bundle[key] for key in image}, *others[before:]]
        (directory / "index.json").write_text(json.dumps({"schemaVersion": 2, "manifests": [image, *attached]}))
        return {one["digest"] for one in attached}

    def host(self, directory, address, key=None):
        keys = {"**": (str((key or self.key).public_key),)}
        return configured(old_host(directory / "host"), registry=True, insecure_hosts=(address,), signatures=keys)


@pytest.fixture(scope="module")
def signed(tmp_path_factory):
    return Signed(tmp_path_factory.mktemp("signed"))


@contextlib.asynccontextmanager
async def fake(directory, page_size=2):
    async with FakeRegistry(directory / "images/signed", "signed").running() as running:
        running.page_size = page_size
        yield running


@pytest.fixture(params=["fake", ZOT])
async def address(request, tmp_path):
    if request.param == "zot":
        with zot(tmp_path) as started:
            yield started
    else:
        async with fake(tmp_path) as running:
            yield running.address


async def listed(address, digest):
    async with registry.opened(registry.Endpoint(address=address, plain_http=(address,)), "signed") as client:
        return json.loads(await referrers_index(client, digest))["manifests"]


@pytest.mark.root
async def test_all_referrers_are_listed_and_the_signature_is_found(signed, tmp_path, address):
    attached = signed.lay_out(tmp_path / "images/signed", before=4)
    entries = await listed(address, signed.digest)
    assert {one["digest"] for one in entries} == attached
    assert {one["artifactType"] for one in entries} == {
        "application/spdx+json",
        "application/vnd.dev.sigstore.bundle.v0.3+json",
    }
    assert await listed(address, content_digest(b"nothing")) == []
    await download(signed.host(tmp_path, address), f"{address}/signed", signed.digest)


@pytest.mark.root
async def test_hub_passes_on_all_referrers(signed, tmp_path, address):
    attached, name = signed.lay_out(tmp_path / "images/signed", before=4), f"{address}/signed"
    async with mirror_hub(tmp_path / "hub", allow=(name,), insecure_hosts=(address,)) as cloud:
        cloud.jobs = [job(name, {"edge-a": "Pending"}, version=NEW, imageDigestGatter={"amd64": signed.digest})]
        async with cloud.client(await cloud.node("edge-a")) as client:
            entries = (await client.get(f"/v2/signed/referrers/{signed.digest}")).json()["manifests"]
            assert {one["digest"] for one in entries} == attached
            assert (await client.get(f"/v2/signed/manifests/{signed.bundle['digest']}")).status_code == 200


@pytest.mark.parametrize("address", [ZOT], indirect=True)
async def test_signature_that_cosign_pushes_to_zot_has_no_tag_and_is_found(signed, tmp_path, address):
    signed.lay_out(tmp_path / "images/signed", before=0)
    key, name = Cosign(tmp_path / "other"), f"{address}/signed"
    host = signed.host(tmp_path, address, key)
    with pytest.raises(RejectedError, match="made with other keys"):
        await download(host, name, signed.digest)
    await asyncio.to_thread(key.sign, name, signed.digest)
    async with httpx.AsyncClient(trust_env=False) as client:
        assert not (await client.get(f"http://{address}/v2/signed/tags/list")).json()["tags"]
    await download(host, name, signed.digest)


@pytest.mark.root
async def test_later_attachments_do_not_crowd_out_the_signature(signed, tmp_path):
    signed.lay_out(tmp_path / "images/signed", before=0, after=130)
    async with fake(tmp_path, 50) as running:
        await download(signed.host(tmp_path, running.address), f"{running.address}/signed", signed.digest)


@pytest.mark.parametrize(
    ("second", "kind", "reason"),
    [
        (FakeResponse(403), RejectedError, "Page 2 of the referrers cannot be read: .*HTTP 403"),
        (FakeResponse(503), UnavailableError, "HTTP 503"),
        (FakeResponse(200, {"Link": '<?last=2>; rel="next"'}, b"{}"), RejectedError, "more than 256 pages"),
    ],
)
@pytest.mark.root
async def test_list_that_cannot_be_read_to_its_end_says_so(signed, tmp_path, second, kind, reason):
    signed.lay_out(tmp_path / "images/signed", before=2)
    async with fake(tmp_path) as running:
        running.change = lambda asked, answer: second if "last=" in asked.path else answer
        with pytest.raises(kind, match=reason):
            await download(signed.host(tmp_path, running.address), f"{running.address}/signed", signed.digest)


@pytest.mark.root
async def test_next_page_is_requested_from_the_same_registry(signed, tmp_path):
    attached = signed.lay_out(tmp_path / "images/signed", before=2)

    def behind_a_proxy(_asked, answer):
        answer.headers = {
            name: text.replace("</", "<http://internal.invalid/") for name, text in answer.headers.items()
        }
        return answer

    async with fake(tmp_path) as running:
        running.change = behind_a_proxy
        assert len(await listed(running.address, signed.digest)) == len(attached)
