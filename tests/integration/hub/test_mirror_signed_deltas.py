"""A signed release with a delta reaches a host through the hub: from a registry, and from the docs' air-gapped copy."""

import asyncio
import json
import subprocess

import pytest

from beehive.messages.uplink import CloudReached
from modules.upgrader.staging import hub_mirror
from tests.support.fakes.edge_host import NEW, OLD
from tests.support.hub.channel import anyio_backend
from tests.support.hub.loopback import edge
from tests.support.hub.mirror import job, mirror_hub
from tests.support.manual.docs import blocks, output
from tests.support.servers.cosign import Cosign
from tests.support.servers.images import OciLayout
from tests.support.upgrader.delivery import configured, download, edgecore, image_command, old_host, releases

__all__ = ["anyio_backend"]


def publish(registry, directory, name, format_):
    """Convert Docker manifest lists as the docs say, make the delta and sign. Return the public key."""
    layout, insecure = OciLayout(directory / "built"), ("--src-tls-verify=false", "--dest-tls-verify=false")
    releases(layout)
    for version in (OLD, NEW):
        docker, converted = f"docker://{name}-docker:{version}", f"docker://{name}:{version}"
        registry.skopeo("copy", "--all", "--format", "v2s2", *insecure, f"oci:{layout.directory}:{version}", docker)
        registry.skopeo("copy", "--all", "--format", "oci", *insecure, docker, converted)
    assert image_command("delta", name, "--from", OLD, "--to", NEW, "--plain-http") == 0
    cosign = Cosign(directory / "cosign")
    cosign.sign(name, json.loads(registry.skopeo("inspect", "--tls-verify=false", converted))["Digest"], format_)
    return cosign.public_key


def copy_as_documented(registry, directory, name):
    settings = directory / ".config/containers/registries.conf"
    settings.parent.mkdir(parents=True)
    settings.write_text(f'[[registry]]\nlocation = "{registry.address}"\ninsecure = true\n')
    script = blocks("production.md", "Carry a release in")[0]
    script = script.replace("registry.example/kubelet", name).replace("v1.34.3", NEW)
    environment = {"HOME": str(directory), "PATH": "/usr/bin:/bin"}
    shell = ["bash", "-euo", "pipefail", "-c", script]
    printed = subprocess.check_output(shell, cwd=directory, env=environment, text=True, timeout=200)
    return printed.replace(name, "registry.example/kubelet").replace(NEW, "v1.34.3").splitlines()


@pytest.mark.exhaustive
@pytest.mark.timeout(600)
@pytest.mark.parametrize("format_", ["bundle", "simple"])
async def test_host_gets_the_signature_and_only_the_patches_from_the_hub(registry, tmp_path, format_):
    name = f"{registry.address}/mirror/signed-{format_}"
    key = await asyncio.to_thread(publish, registry, tmp_path, name, format_)
    printed = await asyncio.to_thread(copy_as_documented, registry, tmp_path, name)
    listed = sorted(line.removesuffix(".sig") for line in printed if line.startswith("registry.example/"))
    assert listed == output("production.md", "Carry a release in")
    sources = {
        "registry": {"allow": (name,), "insecure_hosts": (registry.address,)},
        "air-gapped": {"layout": str(tmp_path / "layout")},
    }
    for source, settings in sources.items():
        async with mirror_hub(tmp_path / source, **settings) as cloud:
            cloud.jobs = [job(name, {"edge-a": "Pending"}, version=NEW)]
            machine = old_host(tmp_path / source / "host")
            host = configured(machine, registry=False, signatures={name: (str(key),)})
            async with edge(await cloud.node("edge-a"), cloud.hub.server) as (_, peers):
                hub_mirror.remember(host.config, (await peers.receive(CloudReached)).mirror)
            _, counted = await download(host, name, timeout=60)
            assert (counted["applied"], 0 < counted["hub"] < 2000) == (1, True), source
            assert machine.layout.artefact(NEW).read_bytes() == edgecore(NEW)
