"""A host downloads with its own settings and architecture, and keeps trying until the job's timeout."""

import base64
import json
import platform
from collections.abc import Callable
from pathlib import Path

import anyio
import pytest
from msgspec.structs import replace

from beehive.api.nodes.installed_release import Installation
from beehive.errors import RejectedError, UnavailableError
from modules.clients.images import architecture_of, host_architecture
from modules.clients.oci.registry import RegistryUnavailableError
from modules.upgrader.host.host import Host
from modules.upgrader.staging import stager
from modules.upgrader.staging.download import Download
from tests.support.fakes.edge_host import NEW, EdgeHost
from tests.support.fakes.peers import alone
from tests.support.upgrader.driver import done, upgrader
from tests.support.upgrader.fake_registry import FakeRegistry, FakeResponse
from tests.support.upgrader.image_builder import REPOSITORY, Layout

AUTH = base64.b64encode(b"bee:hi:ve").decode()


async def test_host_uses_the_configured_auth_file(edge: Callable[..., EdgeHost], tmp_path: Path) -> None:
    layout = Layout(tmp_path / "layout")
    layout.name(layout.manifest([], architecture_of(platform.machine())), f"{REPOSITORY}:{NEW}")
    async with FakeRegistry(layout.directory).running() as registry:
        registry.change = lambda asked, answer: (
            answer
            if asked.headers.get("authorization") == f"Basic {AUTH}"
            else FakeResponse(401, {"WWW-Authenticate": 'Basic realm="private"'})
        )
        file = tmp_path / "registries.json"
        file.write_text(json.dumps({"auths": {registry.address: {"auth": AUTH}}}))
        config, image = edge().config, f"{registry.address}/{REPOSITORY}"
        images = replace(config.images, layout="", registry=True, insecure_hosts=(registry.address,))
        request = stager.image_request(image, NEW, None)
        with pytest.raises(RejectedError, match=r"name a file with a login for it in upgrader.images.authFile"):
            await stager.resolve_image(Host(replace(config, images=images)), request)
        private = Host(replace(config, images=replace(images, auth_file=str(file))))
        assert (await stager.resolve_image(private, request)).reference == f"{image}:{NEW}"


@pytest.mark.virtual_time
async def test_download_keeps_trying_reports_and_gives_up_after_the_timeout_without_progress(edge, monkeypatch):
    started, tries, reports = anyio.current_time(), [], []

    async def unavailable(_host, _request, access, _builds):
        tries.append(anyio.current_time() - started)
        if len(tries) == 7:
            access.on_progress(2_500_000, 63_000_000)
        raise RegistryUnavailableError("Registry r.example is temporarily unavailable (HTTP 503).")

    monkeypatch.setattr(stager, "ensure_staged", unavailable)
    with pytest.raises(UnavailableError, match=r"gave up at 2.5 of 63.0 MB after try \d+: Registry r.example"):
        await Download(Host(edge().config), 300, reports.append).run(stager.image_request("", NEW, None))
    assert 240 <= tries[-1] - tries[6] <= 300
    assert reports[0] == "try 1 failed, next try in 5 s: Registry r.example is temporarily unavailable (HTTP 503)."
    assert reports[6] == "downloading: 2.5 of 63.0 MB (try 7)"
    assert reports[7].startswith("try 7 failed at 2.5 of 63.0 MB, next try in 60 s")


@pytest.mark.parametrize(
    ("is_rollout", "has_bad_copy", "is_temporary"), [(True, False, True), (True, True, False), (False, False, False)]
)
async def test_outage_is_a_temporary_fault_for_a_rollout_unless_a_source_has_a_bad_image(
    edge, tmp_path, is_rollout, has_bad_copy, is_temporary
):
    remote = Layout(tmp_path / "remote")
    remote.name(remote.manifest([], architecture_of(platform.machine())), f"{REPOSITORY}:{NEW}")
    async with FakeRegistry(remote.directory).running() as registry:
        registry.change = lambda _asked, _answer: FakeResponse(503, {})
        image, copy = f"{registry.address}/{REPOSITORY}", Layout(tmp_path / "copy")
        copy.name(copy.manifest([], architecture_of(platform.machine())), f"{image}:{NEW if has_bad_copy else 'v0'}")
        for blob in copy.directory.glob("blobs/sha256/*"):
            blob.write_bytes(blob.read_bytes().replace(b"{", b"["))
        host = edge()
        sources = {"layout": str(copy.directory), "registry": True, "insecure_hosts": (registry.address,)}
        images = replace(host.config.images, allow=(image,), attempts=1, **sources)
        origin = Installation(rollout="north") if is_rollout else None
        async with alone(upgrader(host, images=images)) as peers:
            ended = await done(peers, "Check", image=image, origin=origin, timeout_seconds=1)
    assert "unavailable" in ended.reason
    assert ended.code == ("TemporaryFailure" if is_temporary else "CheckFailed")


@pytest.mark.parametrize(("bits", "number", "expected"), [(1, 40, "arm/v7"), (2, 183, "arm64")])
def test_architecture_is_that_of_the_userland(tmp_path, monkeypatch, bits, number, expected):
    monkeypatch.setattr(platform, "machine", lambda: "aarch64")
    (tmp_path / "sh").write_bytes(b"\x7fELF" + bytes([bits, 1, 1, *bytes(9), 3, 0, number, 0]))
    assert host_architecture(tmp_path / "sh") == expected
    assert host_architecture(tmp_path / "absent") == "arm64"
