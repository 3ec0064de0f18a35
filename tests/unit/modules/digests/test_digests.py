"""Tests digest lookups over real TLS on loopback, with working, faulty and malicious registries."""

import asyncio
import contextlib
import hashlib
import json
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trustme

from beehive.config import Duration
from beehive.environment import Environment
from beehive.errors import ConfigError, UnavailableError
from beehive.messages.images import Digests, DigestsResult, ListTags, LookUpDigests, NoDigests
from modules.clients.oci import INDEX_TYPES, MANIFEST_TYPES, MAX_MANIFEST_BYTES
from modules.clients.oci.reference import parse_repository
from modules.digests.config import Config
from modules.digests.manifest import address
from modules.digests.module import DigestsModule
from modules.rollout import channels
from modules.rollout.config import Config as RolloutConfig
from tests.support.fakes.listener import listening
from tests.support.fakes.peers import alone
from tests.vectors import vector

TOKEN = "very.secret"
CA = trustme.CA()
Serve = Callable[[asyncio.StreamWriter], Awaitable[None]]


def platform(architecture: str, variant: str = "", system: str = "linux") -> dict[str, object]:
    return {"platform": {"architecture": architecture, "os": system, "variant": variant}, "digest": "sha256:x"}


INDEX = json.dumps(
    {
        "schemaVersion": 2,
        "mediaType": INDEX_TYPES[0],
        "manifests": [
            platform("amd64"), platform("arm64", "v8"), platform("arm", "v7"), platform("riscv64"),
            platform("amd64", system="windows"), platform("unknown", system="unknown"), {"digest": "sha256:y"},
        ],
    }
).encode()  # fmt: skip
MANIFEST = json.dumps({"schemaVersion": 2, "config": {}, "layers": []}).encode()


def sha(body: bytes) -> str:
    return f"sha256:{hashlib.sha256(body).hexdigest()}"


class Registry:
    """A TLS server that answers every request with the given handler and records the requests."""

    def __init__(self, serve: Serve) -> None:
        self.requests: list[str] = []
        self._serve = serve

    @asynccontextmanager
    async def running(self, ca: trustme.CA = CA) -> AsyncIterator[str]:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        ca.issue_cert("127.0.0.1").configure_cert(context)
        async with listening(self._talk, context) as host:
            yield host

    async def _talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError, asyncio.IncompleteReadError, ssl.SSLError):
            self.requests.append((await reader.readuntil(b"\r\n\r\n")).decode())
            await self._serve(writer)
            await writer.drain()
        writer.close()


def reply(status: str, body: bytes = b"", **headers: str) -> Serve:
    named = "".join(f"{key.replace('_', '-')}: {value}\r\n" for key, value in headers.items())
    head = f"HTTP/1.1 {status}\r\n{named}content-length: {len(body)}\r\nconnection: close\r\n\r\n"

    async def serve(writer: asyncio.StreamWriter) -> None:
        writer.write(head.encode() + body)

    return serve


async def looked_up(
    host: str, tmp_path: Path, *, hosts: tuple[str, ...] | None = None, timeout: float = 60.0, token: str = TOKEN
) -> DigestsResult:
    ca = tmp_path / "ca.pem"
    CA.cert_pem.write_to_path(str(ca))
    config = Config(hosts=(host,) if hosts is None else hosts, ca_file=str(ca), timeout=Duration(timeout))
    async with alone(DigestsModule(config), environment=Environment()) as peers:
        return await peers.ask(LookUpDigests(host=host, token=token, image="k/pack:old", version="v1.30.4+k3s1"), 90)


async def test_malformed_repository_is_refused_without_a_request() -> None:
    request = LookUpDigests(host="127.0.0.1:9", token="", image="k/a..b", version="v1.2.3")

    async with alone(DigestsModule(Config(hosts=(request.host,)))) as peers:
        result = await peers.ask(request)

    assert isinstance(result, NoDigests)
    assert "is not the name of an image" in result.reason


async def test_index_pins_each_linux_platform(tmp_path: Path) -> None:
    registry = Registry(reply("200 OK", INDEX, content_type=INDEX_TYPES[0], docker_content_digest=sha(INDEX)))
    async with registry.running() as host:
        found = await looked_up(host, tmp_path)
    assert found == Digests(dict.fromkeys(("amd64", "arm/v7", "arm64", "riscv64"), sha(INDEX)))
    (request,) = registry.requests
    assert request.startswith("GET /v2/k/pack/manifests/v1.30.4-k3s1 HTTP/1.1\r\n")
    assert f"Authorization: Bearer {TOKEN}\r\n" in request
    assert all(kind in request for kind in INDEX_TYPES + MANIFEST_TYPES)


async def test_single_manifest_pins_amd64_and_arm64(tmp_path: Path) -> None:
    registry = Registry(reply("200 OK", MANIFEST, content_type=f"{MANIFEST_TYPES[1]}; charset=utf-8"))
    async with registry.running() as host:
        assert await looked_up(host, tmp_path, token="") == Digests(dict.fromkeys(("amd64", "arm64"), sha(MANIFEST)))
    assert "uthorization" not in registry.requests[0]


@pytest.mark.parametrize(
    ("serve", "sentence", "may_pass"),
    [
        (reply("307 Temporary Redirect", location="http://127.0.0.1:9/v2/"), "without TLS", False),
        (reply("401 Unauthorized", www_authenticate='Bearer realm="http://127.0.0.1:9/token"'), "without TLS", False),
        (reply("401 Unauthorized"), "(HTTP 401); check spec.imageDigestGatter.registryAPI.token", False),
        (reply("403 Forbidden"), "(HTTP 403); check spec.imageDigestGatter.registryAPI.token", False),
        (reply("404 Not Found", b"no"), "has no k/pack:v1.30.4-k3s1", False),
        (reply("418 Teapot"), "returned HTTP 418", False),
        (reply("429 Too Many", retry_after="9"), "is temporarily unavailable (HTTP 429)", True),
        (reply("503 Away"), "is temporarily unavailable (HTTP 503)", True),
        (reply("200 OK", INDEX, content_type=INDEX_TYPES[0], docker_content_digest=sha(b"other")),
         "does not match its Docker-Content-Digest", False),
        (reply("200 OK", b"<html>login</html>", content_type="text/html"), "did not return an image manifest", False),
        (reply("200 OK", b"\xff\xfe", content_type=INDEX_TYPES[0]), "did not return an image manifest", False),
        (reply("200 OK", b"[" * 100_000, content_type=INDEX_TYPES[0]), "did not return an image manifest", False),
        (reply("200 OK", b'{"layers": []}', content_type="application/json"),
         "did not return an image manifest", False),
        (reply("200 OK", b'{"manifests": [], "layers": []}', content_type=MANIFEST_TYPES[0]),
         "did not return an image manifest", False),
        (reply("200 OK", b'{"manifests": []}', content_type=INDEX_TYPES[0]), "not built for any Linux", False),
        (reply("200 OK", json.dumps({"manifests": [platform(f"a{n}") for n in range(99)]}).encode(),
              content_type=INDEX_TYPES[0]), "more than 16 platforms", False),
    ],
)  # fmt: skip
async def test_bad_response_yields_a_reason(tmp_path: Path, serve: Serve, sentence: str, may_pass: bool) -> None:
    registry = Registry(serve)
    async with registry.running() as host:
        found = await looked_up(host, tmp_path)
    assert isinstance(found, NoDigests)
    assert sentence in found.reason
    assert found.may_pass is may_pass
    tags = ["v1.30.4-k3s1", "1.30.4-k3s1"] if "has no k/pack" in sentence else ["v1.30.4-k3s1"]
    assert [request.split()[1].rpartition("/")[2] for request in registry.requests] == tags
    assert TOKEN not in found.reason
    assert found.reason.isprintable()


async def test_redirect_is_followed_without_the_token(tmp_path: Path) -> None:
    elsewhere = Registry(reply("200 OK", INDEX, content_type=INDEX_TYPES[0]))
    async with elsewhere.running() as other:
        registry = Registry(reply("302 Found", location=f"https://{other}/v2/k/pack/manifests/v1"))
        async with registry.running() as host:
            assert isinstance(await looked_up(host, tmp_path), Digests)
    assert TOKEN in registry.requests[0]
    assert TOKEN not in elsewhere.requests[0]


@pytest.mark.parametrize("announced", [True, False], ids=["announced", "without end"])
async def test_oversized_body_is_not_read(tmp_path: Path, announced: bool) -> None:
    sent = 0

    async def serve(writer: asyncio.StreamWriter) -> None:
        nonlocal sent
        length = "content-length: 99999999999\r\n" if announced else ""
        writer.write(f"HTTP/1.1 200 OK\r\ncontent-type: {INDEX_TYPES[0]}\r\n{length}connection: close\r\n\r\n".encode())
        while True:
            writer.write(b" " * 65536)
            await writer.drain()
            sent += 65536

    async with Registry(serve).running() as host:
        found = await looked_up(host, tmp_path)
    assert found == NoDigests("127.0.0.1 returned more than the 4,194,304 bytes that are allowed.")
    assert sent < 8 * MAX_MANIFEST_BYTES


@pytest.mark.parametrize("begins", [True, False], ids=["drip by drip", "not at all"])
async def test_slow_registry_times_out(tmp_path: Path, begins: bool) -> None:
    async def serve(writer: asyncio.StreamWriter) -> None:
        if begins:
            writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 1000\r\n\r\n")
        while not writer.is_closing():
            writer.write(b" " if begins else b"")
            await writer.drain()
            await asyncio.sleep(0.05)

    async with Registry(serve).running() as host:
        found = await looked_up(host, tmp_path, timeout=0.5)
    assert found == NoDigests(f"Registry {host} did not respond within 0.5 s.", may_pass=True)


async def test_stalled_tls_handshake_closes_the_connection(tmp_path: Path) -> None:
    held: list[asyncio.StreamReader] = []

    async def mute(reader: asyncio.StreamReader, _: asyncio.StreamWriter) -> None:
        held.append(reader)
        await asyncio.sleep(30)

    async with listening(mute) as host:
        found = await looked_up(host, tmp_path, timeout=0.5)
        why = f"Registry {host} cannot be reached: no connection was made within 0.225 s."
        assert found == NoDigests(why, may_pass=True)
        async with asyncio.timeout(5):
            assert (await held[0].read())[:1] == b"\x16", "it was hung up on in the TLS handshake"


async def test_truncated_response_is_transient(tmp_path: Path) -> None:
    async def serve(writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 1000\r\n\r\n{")

    async with Registry(serve).running() as host:
        found = await looked_up(host, tmp_path)
    assert isinstance(found, NoDigests)
    assert found.may_pass
    assert found.reason.startswith(f"Registry {host} cannot be reached: ")


async def test_refused_connection_is_transient(tmp_path: Path) -> None:
    async with Registry(reply("200 OK")).running() as host:
        pass
    found = await looked_up(host, tmp_path)
    assert isinstance(found, NoDigests)
    assert found.may_pass


async def test_untrusted_registry_gets_no_token(tmp_path: Path) -> None:
    registry = Registry(reply("200 OK", INDEX, content_type=INDEX_TYPES[0]))
    async with registry.running(trustme.CA()) as host:
        found = await looked_up(host, tmp_path)
    assert isinstance(found, NoDigests)
    assert found.reason.startswith(f"The certificate of registry {host} is not trusted: ")
    assert found.reason.endswith("; if it has a private CA, set digests.caFile.")
    assert not found.may_pass
    assert registry.requests == []


async def test_unlisted_registry_is_not_contacted(tmp_path: Path) -> None:
    registry = Registry(reply("200 OK", INDEX, content_type=INDEX_TYPES[0]))
    async with registry.running() as host:
        for hosts in ((), ("registry.example.org",), (host.partition(":")[0],), (f"x{host}",)):
            found = await looked_up(host, tmp_path, hosts=hosts)
            assert found == NoDigests(
                f"registry {host} is not on the allowlist; an administrator must add it to digests.hosts"
            )
    assert registry.requests == []


async def test_plain_http_is_never_used(tmp_path: Path) -> None:
    received = bytearray()

    async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        received.extend(await reader.read(4096))
        writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
        writer.close()

    async with listening(talk) as host:
        found = await looked_up(host, tmp_path)
    assert isinstance(found, NoDigests)
    assert received[:1] == b"\x16", "a TLS handshake and nothing else"
    assert TOKEN.encode() not in received


async def test_non_ascii_token_is_rejected(tmp_path: Path) -> None:
    async with Registry(reply("200 OK")).running() as host:
        found = await looked_up(host, tmp_path, token="ü\u2603")
    assert found == NoDigests(f"The token for registry {host} has invalid characters.")


async def test_hanging_lookup_does_not_block_others(tmp_path: Path) -> None:
    ca = tmp_path / "ca.pem"
    CA.cert_pem.write_to_path(str(ca))

    async def hang(writer: asyncio.StreamWriter) -> None:
        await asyncio.sleep(30)

    good = Registry(reply("200 OK", INDEX, content_type=INDEX_TYPES[0]))
    registry = Registry(hang)
    async with registry.running() as slow, good.running() as quick:
        config = Config(hosts=(slow, quick), ca_file=str(ca))
        async with alone(DigestsModule(config), environment=Environment()) as peers:
            first = asyncio.create_task(
                peers.ask(LookUpDigests(host=slow, token="", image="a/b", version="v1.0.0"), 20)
            )
            found = await peers.ask(LookUpDigests(host=quick, token="", image="a/b", version="v1.0.0"), 3)
            assert isinstance(found, Digests)
            assert not first.done()
            while not registry.requests:  # noqa: ASYNC110 - httpx leaks connections cancelled mid-handshake
                await asyncio.sleep(0.01)
            first.cancel()


# ---- Pure functions -------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("image", "whole"), vector("rule_v1alpha1_image_repo").items())
def test_repository_is_parsed_as_docker_does(image: str, whole: str) -> None:
    """KubeEdge's lookup also drops the image's registry. Beehive queries the registry that the job names."""
    assert parse_repository(image).path == whole.partition("/")[2]


@pytest.mark.parametrize(
    ("image", "expected"),
    [("docker.io/busybox:1", "library/busybox"), ("index.docker.io/busybox", "library/busybox"),
     ("registry-1.docker.io/busybox", "library/busybox"), ("docker.io/a/b", "a/b"), ("r.io/busybox", "busybox")],
)  # fmt: skip
def test_single_name_on_docker_hub_gets_the_library_prefix(image: str, expected: str) -> None:
    assert parse_repository(image).path == expected


@pytest.mark.parametrize(
    ("listed", "asked", "allowed"),
    [
        ("r.io", "R.IO", True),
        ("r.io", "r.io:443", True),
        ("r.io:443", "r.io", True),
        ("r.io", "r.io:5000", False),
        ("r.io", "r.io.evil.example", False),
        ("r.io", "evil.r.io", False),
        ("[::1]:5000", "[::1]:5000", True),
    ],
)
def test_hosts_are_compared_exactly(listed: str, asked: str, allowed: bool) -> None:
    assert Config(hosts=(listed,)).allows(asked) is allowed
    assert address(address(asked)) == address(asked)


@pytest.mark.parametrize("host", ["https://r.io", "r.io/path", "*.r.io", "", "u:p@r.io"])
def test_invalid_host_is_a_config_error(host: str) -> None:
    with pytest.raises(ConfigError, match="hosts"):
        DigestsModule(Config(hosts=(host,)))


@asynccontextmanager
async def serving(registry, tmp_path):
    CA.cert_pem.write_to_path(str(tmp_path / "ca.pem"))
    async with registry.running() as host:
        config = Config(hosts=(host,), ca_file=str(tmp_path / "ca.pem"))
        async with alone(DigestsModule(config), environment=Environment()) as peers:
            yield peers, {"host": host, "token": "", "image": "acme/broker"}


async def test_polled_manifest_is_fetched_only_when_it_has_changed(tmp_path):
    async def serve(writer):
        await reply("200 OK", body, docker_content_digest=sha(body))(writer)

    registry = Registry(serve)
    async with serving(registry, tmp_path) as (peers, about):
        for body in (INDEX, INDEX, MANIFEST):
            answer = await peers.ask(LookUpDigests(**about, version="v1.0.0", polled_tag="1.0.0"), 60)
            assert answer.by_architecture["amd64"] == sha(body)
    assert [request.split()[0] for request in registry.requests] == ["GET", "HEAD", "HEAD", "GET"]
    assert "/manifests/1.0.0 " in registry.requests[0]


@pytest.mark.parametrize(
    ("status", "headers", "delay"), [(429, {"retry_after": "7200"}, 7200), (429, {}, 0), (503, {}, None)]
)
async def test_list_asks_for_large_pages_and_passes_on_a_rate_limit(tmp_path, status, headers, delay):
    registry = Registry(reply(f"{status} No", **headers))
    async with serving(registry, tmp_path) as (peers, about):
        assert (await peers.ask(ListTags(**about), 60)).retry_after == delay
    assert "/tags/list?n=1000 " in registry.requests[0]


async def test_channel_with_a_private_ca_names_its_own_setting(tmp_path):
    async with serving(Registry(reply("302 Found", location="/v1.2.3")), tmp_path) as (_, about):
        urls = {"acme": f"https://{about['host']}"}
        with pytest.raises(UnavailableError, match=r"set rollout\.channelsCaFile"):
            await channels.read(RolloutConfig(channels=urls), "acme")
        assert (
            await channels.read(RolloutConfig(channels=urls, channels_ca_file=str(tmp_path / "ca.pem")), "acme")
            == "v1.2.3"
        )
