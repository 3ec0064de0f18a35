"""Tests reading registry credentials in the formats that Docker, Podman and Kubernetes write."""

import base64
import json
import platform
from collections.abc import Callable
from pathlib import Path

import pytest
from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.upgrader import staging
from modules.upgrader.host.host import Host
from modules.upgrader.images import architecture_of
from modules.upgrader.images.credentials import credentials_for, parse
from tests.support.fakes.edge_host import NEW, EdgeHost
from tests.support.upgrader.fake_registry import Answer, FakeRegistry
from tests.support.upgrader.image_builder import REPOSITORY, Layout

AUTH = base64.b64encode(b"bee:hi:ve").decode()


@pytest.mark.parametrize(
    ("key", "address"),
    [
        ("registry.example:5000", "registry.example:5000"),
        ("Registry.example", "registry.example"),
        ("https://registry.example/v2/", "registry.example"),
        ("https://index.docker.io/v1/", "registry-1.docker.io"),
        ("docker.io", "registry-1.docker.io"),
        ("quay.io/one-team", None),
    ],
)
def test_key_maps_to_a_registry_address(key: str, address: str | None) -> None:
    found = parse(json.dumps({"auths": {key: {"auth": AUTH}}, "credsStore": "desktop"}).encode())
    assert list(found) == ([address] if address else [])
    assert all((one.username, one.password) == ("bee", "hi:ve") for one in found.values())


def test_separate_username_and_password_are_read() -> None:
    found = parse(b'{"auths": {"r.example": {"username": "bee", "password": "hive", "email": "b@h"}}}')
    assert (found["r.example"].username, found["r.example"].password) == ("bee", "hive")
    assert "hive" not in repr(found)


def test_credential_helper_entries_are_skipped() -> None:
    assert parse(b'{"auths": {"r.example": {}, "s.example": {"identitytoken": "x"}}, "credsStore": "pass"}') == {}


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (None, "cannot be read: No such file"),
        (b"bee:hunter2", "is not in the format of Docker's config.json"),
        (b'{"auths": {"r.example": {"auth": 5, "password": "hunter2"}}}', "is not in the format"),
        (b'{"auths": {"r.example": {"auth": "hunter2!"}}}', "'auth' in it is not a name and a password in base64"),
        (b'{"auths": {"r.example": {"auth": "/////w=="}}}', "'auth' in it is not a name"),
    ],
)
def test_error_names_the_file_without_its_content(tmp_path: Path, content: bytes | None, reason: str) -> None:
    file = tmp_path / "registries.json"
    if content is not None:
        file.write_bytes(content)
    with pytest.raises(RejectedError, match=reason) as caught:
        credentials_for("r.example", file)
    assert str(file) in caught.value.reason
    assert "upgrader.images.authFile" in caught.value.reason
    assert "hunter2" not in caught.value.reason


async def test_host_uses_the_configured_auth_file(edge: Callable[..., EdgeHost], tmp_path: Path) -> None:
    layout = Layout(tmp_path / "layout")
    layout.name(layout.manifest([], architecture_of(platform.machine())), f"{REPOSITORY}:{NEW}")
    async with FakeRegistry(layout.directory).running() as registry:
        registry.change = lambda asked, answer: (
            answer
            if asked.headers.get("authorization") == f"Basic {AUTH}"
            else Answer(401, {"WWW-Authenticate": 'Basic realm="private"'})
        )
        file = tmp_path / "registries.json"
        file.write_text(json.dumps({"auths": {registry.address: {"auth": AUTH}}}))
        config, image = edge().config, f"{registry.address}/{REPOSITORY}"
        images = replace(config.images, layout="", registry=True, insecure_hosts=(registry.address,))
        request = staging.image_request(image, NEW, None)
        with pytest.raises(RejectedError, match=r"name a file with a login for it in upgrader.images.authFile"):
            await staging.resolve_image(Host(replace(config, images=images)), request)
        private = Host(replace(config, images=replace(images, auth_file=str(file))))
        assert (await staging.resolve_image(private, request)).reference == f"{image}:{NEW}"
