"""The host's and the cloud's registry client succeed where skopeo does, and use what containerd has."""

import base64
import gzip
import json
import shutil
import subprocess

import pytest

from beehive.errors import RejectedError
from modules.clients.images import Access, ArchiveSource, ImageRequest, RegistrySource, WantedFile, fetch, resolve
from modules.digests.config import Config as DigestsConfig
from modules.digests.registry import fetch_manifest
from modules.upgrader.config import Config, Images
from modules.upgrader.staging import stager
from tests.support.servers.containerd import containerd
from tests.support.servers.images import installation_package
from tests.support.servers.registry import PASSWORD, USER, Registry
from tests.support.servers.token_server import requiring_tokens

REPOSITORY, VERSION, PROGRAM = "team/package", "v1.23.0", b"a program"
GOOD, BAD = ({"auth": base64.b64encode(f"{USER}:{password}".encode()).decode()} for password in (PASSWORD, "wrong"))


@pytest.fixture(scope="module")
def private(tmp_path_factory):
    """A registry with TLS that accepts only the tokens of its token server."""
    directory = tmp_path_factory.mktemp("private")
    registry = Registry.started(directory, secure=True)
    digest = registry.push(REPOSITORY, VERSION, installation_package(PROGRAM))
    with requiring_tokens(registry) as tokens:
        yield registry, tokens, digest


def request(host):
    return ImageRequest(image=f"{host}/{REPOSITORY}", version=VERSION, architecture="amd64")


@pytest.mark.parametrize(
    ("style", "auths", "succeeds"),
    [
        ("anonymous", {}, True),
        ("anonymous gzip", {}, True),
        ("anonymous redirect", {}, True),
        ("", {}, False),
        ("", {"HOST": GOOD}, True),
        ("", {"HOST": BAD}, False),
        ("", {"https://HOST/v1/": GOOD}, True),
        ("", {"HOST/team": GOOD}, True),
        ("", {"HOST": BAD, "HOST/team": BAD, "HOST/team/package": GOOD}, True),
        ("", {"HOST": GOOD, "HOST/team": BAD}, False),
        ("", {"HOST/tea": GOOD}, False),
        ("", {"HOST": {"auth": base64.b64encode(b"<token>:").decode(), "identitytoken": "refresh"}}, True),
    ],
)
@pytest.mark.root
async def test_login_succeeds_where_skopeo_does(private, tmp_path, style, auths, succeeds):
    registry, tokens, digest = private
    tokens.style, tokens.login = style.split(), GOOD["auth"]
    file = tmp_path / "auth.json"
    file.write_text(json.dumps({"auths": auths}).replace("HOST", registry.address))
    options = (f"--authfile={file}", f"--cert-dir={registry.ca_file.with_name('certs')}")
    command = ["skopeo", "inspect", "--raw", *options, f"docker://{registry.address}/{REPOSITORY}:{VERSION}"]
    theirs = subprocess.run(command, capture_output=True, check=False)
    assert (theirs.returncode == 0) == succeeds, theirs.stderr
    ours = resolve(
        request(registry.address), [RegistrySource()], access=Access(ca_file=registry.ca_file, auth_file=file)
    )
    if not succeeds:
        with pytest.raises(RejectedError, match="denied the pull"):
            await ours
        return
    assert (await ours).manifest_digest == digest
    if not auths:
        lookups = DigestsConfig(ca_file=str(registry.ca_file), timeout=30)
        in_the_cloud = await fetch_manifest(registry.address, REPOSITORY, VERSION, "", lookups)
        assert in_the_cloud.body == theirs.stdout


async def pull(root, host, **images):
    """Fetch the program as an upgrade on the host below `root` does: resolve first, then download."""
    config, wanted = Config(root=str(root), images=Images(attempts=1, **images)), request(host)
    sources, access = stager.sources_of(config, wanted), stager.access_of(config)
    await resolve(wanted, sources, access=access)
    file = WantedFile(path="/usr/local/bin/edgecore", to=root / "out/program", policy="any")
    fetched = await fetch(wanted, [file], sources, root / "work", access=access)
    assert file.to.read_bytes() == PROGRAM
    return fetched


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


GONE = "127.0.0.1:9"
"""A registry that cannot be reached."""


async def test_tag_is_resolved_once(registry, tmp_path):
    registry.push(REPOSITORY, VERSION, installation_package(PROGRAM))

    def lookups():
        return registry.process.log.read_text().count(f'"GET /v2/{REPOSITORY}/manifests/')

    before = lookups()
    await pull(tmp_path, registry.address, insecure_hosts=(registry.address,))
    assert lookups() == before + 1


async def test_k3s_mirror_with_its_rewrite_ca_and_login(secure_registry, tmp_path):
    secure_registry.push("mirrored/package", VERSION, installation_package(PROGRAM))
    write(tmp_path / "etc/rancher/k3s/registries.yaml", f"""
mirrors:
  "{GONE}":
    endpoint: ["https://{secure_registry.address}"]
    rewrite: {{"^team/(.*)": "mirrored/$1"}}
  other.example:
configs:
  "{secure_registry.address}":
    auth: {{username: {USER}, password: {PASSWORD}}}
    tls: {{ca_file: {secure_registry.ca_file}, insecure_skip_verify: false}}
""")  # fmt: skip
    assert (await pull(tmp_path, GONE)).image.source == f"Registry {secure_registry.address}"


async def test_containerd_mirror_with_its_ca_and_login(secure_registry, tmp_path):
    secure_registry.push(REPOSITORY, VERSION, installation_package(PROGRAM))
    write(tmp_path / "etc/containerd/config.toml", f"""version = 2
[plugins."io.containerd.grpc.v1.cri".registry]
config_path = "/etc/mirrors"
configs."{secure_registry.address}".auth = {{username = "{USER}", password = "{PASSWORD}"}}
""")  # fmt: skip
    hosts = tmp_path / "etc/mirrors" / GONE / "hosts.toml"
    write(hosts, f'[host."https://{secure_registry.address}"]\ncapabilities = ["pull", "resolve"]\nca = "ca.crt"\n')
    shutil.copy(secure_registry.ca_file, hosts.parent)
    assert (await pull(tmp_path, GONE)).image.source == f"Registry {secure_registry.address}"
    with pytest.raises(Exception, match="cannot be reached"):
        await pull(tmp_path, GONE, containerd=False)


async def test_image_in_the_store_of_a_real_containerd(registry, tmp_path_factory):
    root = tmp_path_factory.mktemp("c")
    registry.push(REPOSITORY, VERSION, installation_package(PROGRAM))
    with containerd(root) as real:
        name = f"{REPOSITORY}:{VERSION}"
        real.ctr("content", "fetch", "--plain-http", f"{registry.address}/{name}")
        real.ctr("images", "tag", f"{registry.address}/{name}", f"{GONE}/{name}")
        assert (await pull(root, GONE)).image.source == "containerd's store"
        online = await pull(root, registry.address, insecure_hosts=(registry.address,))
        assert (online.image.source, online.received) == (f"Registry {registry.address}", 0)


@pytest.mark.parametrize("kind", ["docker-archive", "oci-archive"])
async def test_gzipped_archive(registry, tmp_path, kind):
    registry.push(REPOSITORY, VERSION, installation_package(PROGRAM))
    name, plain, packed = f"{GONE}/{REPOSITORY}:{VERSION}", tmp_path / "a.tar", tmp_path / "a.tar.gz"
    source = f"docker://{registry.address}/{REPOSITORY}:{VERSION}"
    registry.skopeo("copy", "--src-tls-verify=false", source, f"{kind}:{plain}:{name}")
    packed.write_bytes(gzip.compress(plain.read_bytes()))
    await pull(tmp_path, GONE, archive=str(packed), registry=False)
    packed.write_bytes(packed.read_bytes()[:300])
    with pytest.raises(RejectedError, match="is damaged"):
        await resolve(request(GONE), [ArchiveSource(file=packed)])
