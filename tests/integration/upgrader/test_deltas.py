"""`beehive image delta` against docker-registry and a layout that skopeo wrote, and a host that uses its result."""

import base64
import functools
import json
import subprocess
from pathlib import Path

import anyio.to_thread
import pytest

from tests.support.fakes.edge_host import NEW, OLD
from tests.support.manual.typed_docs import blocks
from tests.support.servers.cosign import Cosign, Format
from tests.support.servers.images import OciLayout
from tests.support.servers.registry import PASSWORD, USER, Registry
from tests.support.upgrader.delivery import (
    ARCHITECTURE,
    OTHER_ARCHITECTURE,
    configured,
    download,
    edgecore,
    image_command,
    keadm,
    old_host,
    platform_digest,
    releases,
)


async def delta(name: str, *more: str) -> int:
    return await anyio.to_thread.run_sync(image_command, "delta", name, "--from", OLD, "--to", NEW, *more)


def publish(registry: Registry, repository: str, directory: Path) -> tuple[str, str]:
    layout = OciLayout(directory)
    index = releases(layout)
    for version in (OLD, NEW):
        registry.push_layout(layout, repository, version)
    return index, platform_digest(layout, index)


def copy_as_documented(name: str, directory: Path) -> Path:
    """Type the commands of docs/tasks/delivery.md for an air-gapped cluster, and return the layout that they make."""
    script = blocks("production.md", "Carry a release in")[0].replace("registry.example/kubelet", name)
    script = script.replace("v1.34.3", NEW).replace("list-tags", "list-tags --tls-verify=false")
    script = script.replace("skopeo copy", "skopeo --insecure-policy copy --src-tls-verify=false")
    environment = {"PATH": "/usr/bin:/bin", "HOME": str(directory)}
    done = subprocess.run(
        ["bash", "-euc", script], cwd=directory, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return directory / "layout"


@pytest.mark.timeout(300)
@pytest.mark.parametrize("format_", ["bundle", pytest.param("simple", marks=pytest.mark.exhaustive)])
async def test_host_downloads_only_patches_of_a_signed_image_from_a_registry_and_from_a_copy_of_it(
    registry: Registry, tmp_path: Path, capsys: pytest.CaptureFixture[str], format_: Format
) -> None:
    index, pin = publish(registry, f"deltas/{format_}", tmp_path / "built")
    name = f"{registry.address}/deltas/{format_}"
    key = Cosign(tmp_path / "key")
    key.sign(name, index, format_)
    assert await delta(name, "--plain-http", "-o", "json") == 0
    patches = json.loads(capsys.readouterr().out)["patches"]
    assert {one["architecture"] for one in patches} == {ARCHITECTURE, OTHER_ARCHITECTURE}
    assert patches[0]["tag"] == f"{pin.replace(':', '-')}.delta"

    sources = {
        "registry": {"registry": True, "insecure_hosts": (registry.address,)},
        "local": {"layout": str(copy_as_documented(name, tmp_path))},
    }
    for source, settings in sources.items():
        host = old_host(tmp_path / source)
        staged, counted = await download(
            configured(host, signatures={name: (str(key.public_key),)}, **settings), name, pin
        )
        assert (counted["applied"], staged.fallback) == (1, "")
        assert 0 < counted[source] < 2000
        assert host.layout.artefact(NEW).read_bytes() == edgecore(NEW)
        assert (host.layout.upgrade(NEW) / "keadm").read_bytes() == keadm(NEW)


@pytest.mark.exhaustive
async def test_delta_is_pushed_with_a_login_over_tls(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    registry = await anyio.to_thread.run_sync(functools.partial(Registry.started, tmp_path, secure=True))
    try:
        publish(registry, "private", tmp_path / "built")
        name, logins = f"{registry.address}/private", tmp_path / "logins.json"
        options = ("--arch", ARCHITECTURE, "--ca-file", str(registry.ca_file), "--auth-file", str(logins))
        logins.write_text("{}")
        assert await delta(name, *options) == 1
        assert "requires authentication; log in with docker or skopeo" in capsys.readouterr().err
        auth = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
        logins.write_text(json.dumps({"auths": {registry.address: {"auth": auth}}}))
        assert await delta(name, *options) == 0
        settings = {"registry": True, "ca_file": str(registry.ca_file), "auth_file": str(logins)}
        _, counted = await download(configured(old_host(tmp_path / "host"), **settings), name)
        assert counted["applied"] == 1
    finally:
        registry.remove()
