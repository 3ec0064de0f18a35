"""Tests reading registry credentials in the formats that Docker, Podman and Kubernetes write."""

import base64
import json
from pathlib import Path

import pytest

from beehive.errors import RejectedError
from modules.clients.oci.credentials import credentials_for, parse

AUTH = base64.b64encode(b"bee:hi:ve").decode()


@pytest.mark.parametrize(
    ("key", "address"),
    [
        ("registry.example:5000", "registry.example:5000"),
        ("Registry.example", "registry.example"),
        ("https://registry.example/v2/", "registry.example"),
        ("https://index.docker.io/v1/", "registry-1.docker.io"),
        ("docker.io", "registry-1.docker.io"),
        ("registry.example:443", "registry.example"),
        ("quay.io/one-team", "quay.io/one-team"),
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
    assert parse(b'{"auths": {"r.example": {}}, "credsStore": "pass"}') == {}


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


def test_each_project_of_a_registry_has_the_login_of_its_url(tmp_path):
    auths = {f"https://a.example/{name}": {"username": name, "password": "x"} for name in ("shop", "team")}
    (file := tmp_path / "config.json").write_text(json.dumps({"auths": auths}))
    assert [credentials_for("a.example", file, f"{name}/app").username for name in ("shop", "team")] == ["shop", "team"]
