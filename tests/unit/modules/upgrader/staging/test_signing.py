"""The host's signature settings, and the ways into an upgrade that they must close. See also the tests with cosign."""

import base64
import hashlib
import json
import ssl
from pathlib import Path

import pytest
import trustme
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519
from msgspec.structs import replace

from beehive import config as configuration
from beehive.errors import ConfigError, RejectedError
from modules.clients.images import Access, RegistrySource, resolve
from modules.clients.images.cosign.signatures import SignatureError, Signers, check_signed
from modules.clients.images.request import Evidence
from modules.clients.oci.registry import Tls
from modules.upgrader.config import Config, Images, Provider, from_json, to_json
from modules.upgrader.keadm import main
from modules.upgrader.staging import signing
from modules.upgrader.targets import Targets
from tests.support.fakes.edge_host import IMAGE, NEW, OLD
from tests.support.fakes.peers import alone
from tests.support.upgrader.driver import Make, done, upgrader
from tests.support.upgrader.fake_registry import FakeRegistry, FakeResponse
from tests.support.upgrader.image_builder import Layout, request
from tests.support.upgrader.keadm import settings
from tests.support.upgrader.signatures import DIGEST, KEY, signature


def public(key: ec.EllipticCurvePrivateKey | ed448.Ed448PrivateKey) -> bytes:
    return key.public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)


@pytest.fixture
def key_file(tmp_path: Path) -> Path:
    (tmp_path / "cosign.pub").write_bytes(public(KEY))
    return tmp_path / "cosign.pub"


@pytest.mark.parametrize(
    ("pattern", "image", "applies"),
    [
        ("kubeedge/installation-package", "", True),
        ("docker.io/kubeedge/installation-package", "index.docker.io/kubeedge/installation-package:v1", True),
        ("index.docker.io/kubeedge/*", "kubeedge/installation-package", True),
        ("docker.io/kubelet", "docker.io/library/kubelet", True),
        ("registry.example/kubelet", "Registry.Example:443/kubelet", True),
        ("registry.example:443/**", "registry.example/a/b", True),
        ("**", "registry.example:5000/a/b", True),
        ("registry.example/*", "registry.example/a/b", False),
        ("registry.example/kubelet", "registry.example/kubelet2", False),
    ],
)
def test_entry_applies_to_every_spelling_of_its_repository(pattern: str, image: str, applies: bool) -> None:
    images = configuration.checked(Images(signatures={pattern: ("/key",)}), "images")
    assert signing.requires_signature(images, image) is applies


@pytest.mark.parametrize(
    ("images", "message"),
    [
        ("{signatures: {'registry.example/a:v1': [/k]}}", "is not a repository"),
        ("{signatures: {'https://registry.example/a': [/k]}}", "is not a repository"),
        ("{signatures: {'Registry.example/*': [/k]}}", "is not a repository"),
        ("{signatures: {'*': [/k]}}", "is not a repository"),
        ("{signatures: {registry.example: [/k]}}", "is not a repository"),
        ("{signatures: {a/b: []}}", "needs the absolute path of a key file"),
        ("{signatures: {a/b: [cosign.pub]}}", "needs the absolute path of a key file"),
        ("{maxBytesPerSecond: 10}", "is in bytes, and must be 0 for no limit or at least 1000"),
        ("{maxBytesPerSecond: -1}", "must not be negative"),
    ],
)
def test_setting_that_would_not_do_what_it_says_is_refused(images: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        configuration.load({"upgrader": Config}, configuration.Source("edge.yaml", f"upgrader: {{images: {images}}}"))


def test_entries_reach_keadm_and_every_target(tmp_path: Path) -> None:
    text = f"upgrader: {{root: {tmp_path}, targets: {{kubelet: {{}}}}, images: {{signatures: {{a/b: [/k]}}}}}}"
    config = configuration.load({"upgrader": Config}, configuration.Source("edge.yaml", text))["upgrader"]
    assert from_json(to_json(Targets(config).settings("kubelet"))).images.signatures == {"a/b": ("/k",)}


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (None, "No such file or directory"),
        (b"\xff\x00", "it holds no public key in PEM format"),
        (b"-----BEGIN ENCRYPTED SIGSTORE PRIVATE KEY-----\nsecret\n", "it holds a private key; use the public one"),
        (public(KEY).replace(b"MFkw", b"AAAA"), "a public key in it is damaged"),
        (public(ed448.Ed448PrivateKey.generate()), "only ECDSA, RSA and Ed25519 keys are supported"),
    ],
    ids=["missing", "binary", "private", "damaged", "ed448"],
)
def test_unusable_key_fails_the_check(tmp_path: Path, content: bytes | None, message: str) -> None:
    if content:
        (tmp_path / "key").write_bytes(content)
    with pytest.raises(RejectedError, match=rf"The key \S+/key of upgrader.images.signatures\[a/b\] .*: {message}"):
        signing.signers_of(Images(signatures={"a/b": (str(tmp_path / "key"),)}), "a/b")


def test_ed25519_signature_of_the_whole_message_is_accepted_as_cosign_2_makes_it() -> None:
    key, other = (ed25519.Ed25519PrivateKey.generate() for _ in range(2))
    evidence = Evidence((replace(signature(DIGEST), value=key.sign(signature(DIGEST).payload)),))
    check_signed(evidence, DIGEST, [Signers("the setting", (key.public_key(),))])
    with pytest.raises(SignatureError, match="other keys"):
        check_signed(evidence, DIGEST, [Signers("the setting", (other.public_key(),))])


def test_changed_payload_or_signature_and_unrelated_index_are_refused() -> None:
    required, good = [Signers("the setting", (KEY.public_key(),))], signature(DIGEST)
    check_signed(Evidence((good,)), DIGEST, required)
    forged = replace(signature(f"sha256:{'b' * 64}"), payload=good.payload)
    for bad in (forged, replace(good, value=b""), replace(good, value=good.value[:-1]), replace(good, format="bundle")):
        with pytest.raises(SignatureError, match="damaged or were made with other keys"):
            check_signed(Evidence((bad,)), DIGEST, required)
    index = json.dumps({"manifests": [{"mediaType": "", "digest": f"sha256:{'b' * 64}", "size": 1}]}).encode()
    evidence = Evidence((signature(f"sha256:{hashlib.sha256(index).hexdigest()}"),), (index,))
    check_signed(evidence, f"sha256:{'b' * 64}", required)
    with pytest.raises(SignatureError, match="its signature is for another image"):
        check_signed(evidence, DIGEST, required)


@pytest.mark.parametrize("how", ["--force", "--dry-run"])
def test_keadm_run_by_hand_refuses_an_unsigned_image(
    edge: Make, key_file: Path, capsys: pytest.CaptureFixture[str], how: str
) -> None:
    host = edge()
    file = Path(settings(host))
    file.write_text(file.read_text().replace("images: {", f"images: {{signatures: {{{IMAGE}: [{key_file}]}}, "))
    assert main(["upgrade", "edge", how, "--toVersion", NEW, "--settings", str(file)]) == 1
    assert "it has no signature" in capsys.readouterr().err
    assert host.starts() == [OLD]
    assert not host.layout.upgrades.exists()


async def test_key_that_is_withdrawn_after_the_check_stops_the_upgrade(edge: Make, key_file: Path) -> None:
    host = edge()
    digest = json.loads((host.images.directory / "index.json").read_text())["manifests"][0]["digest"]
    signed = signature(digest)
    layer = host.images.blob(signed.payload, "application/vnd.dev.cosign.simplesigning.v1+json")
    layer["annotations"] = {"dev.cosignproject.cosign/signature": base64.b64encode(signed.value).decode()}
    manifest = json.dumps({"config": host.images.blob(b"{}", "application/json"), "layers": [layer]}).encode()
    index = json.loads((host.images.directory / "index.json").read_text())
    index["manifests"].append(host.images.blob(manifest, "application/vnd.oci.image.manifest.v1+json"))  # unnamed
    (host.images.directory / "index.json").write_text(json.dumps(index))
    async with alone(upgrader(host, images=replace(host.config.images, signatures={IMAGE: (str(key_file),)}))) as peers:
        assert (await done(peers, "Check")).ok
        key_file.write_bytes(public(ec.generate_private_key(ec.SECP256R1())))
        refused = await done(peers, "Upgrade")
    assert not refused.ok
    assert "were made with other keys" in refused.reason
    assert host.starts() == [OLD]


@pytest.mark.parametrize("tool", ["image-keadm", "puller"])
async def test_job_cannot_choose_a_tool_that_pulls_the_image_by_itself(edge: Make, key_file: Path, tool: str) -> None:
    host = edge(providers={"puller": Provider(run=("true", "{image}"), image=False)})
    async with alone(upgrader(host, images=replace(host.config.images, signatures={IMAGE: (str(key_file),)}))) as peers:
        refused = await done(peers, "Check", upgrade_tool=tool)
    assert (refused.ok, refused.code) == (False, "CheckFailed")
    assert refused.reason.startswith(f"upgradeTool {tool} is given the image's name and may pull it without checking")


async def test_missing_signature_at_the_hub_is_final_although_the_registry_is_unreachable(tmp_path: Path) -> None:
    layout, authority, tls = (
        Layout(tmp_path / "layout"),
        trustme.CA(),
        ssl.create_default_context(ssl.Purpose.CLIENT_AUTH),
    )
    layout.add()
    authority.issue_cert("127.0.0.1").configure_cert(tls)
    authority.cert_pem.write_to_path(tmp_path / "ca.crt")
    async with FakeRegistry(layout.directory).running(tls) as hub, FakeRegistry(layout.directory).running() as away:
        away.change = lambda _asked, _answer: FakeResponse(503)
        sources = [
            RegistrySource(host=hub.address, is_hub=True, tls=Tls(ca_files=(tmp_path / "ca.crt",))),
            RegistrySource(host=away.address, plain_http=True),
        ]
        with pytest.raises(SignatureError, match=r"^The hub at \S+ cannot supply a signed .*: it has no signature"):
            await resolve(request(), sources, access=Access(attempts=1), signers=[Signers("it", (KEY.public_key(),))])
        assert away.asked
