"""A host that reaches only the hub: it gets its further images there, and does not wait when the hub refuses."""

import asyncio
import json
from collections import Counter

import pytest
from msgspec.structs import replace

from beehive.errors import RejectedError
from beehive.messages.uplink import CloudReached
from modules.clients.images import pace
from modules.clients.oci.registry import RegistryUnavailableError
from modules.upgrader.host.host import Host
from modules.upgrader.staging import further_images, hub_mirror
from modules.upgrader.staging.download import Download
from tests.support.fakes.edge_host import NEW
from tests.support.hub.channel import anyio_backend
from tests.support.hub.loopback import edge
from tests.support.hub.mirror import job, mirror_hub
from tests.support.servers.containerd import containerd
from tests.support.servers.images import OciLayout
from tests.support.upgrader.delivery import BASE, configured, download, layers, old_host
from tests.support.upgrader.fake_registry import FakeRegistry, FakeResponse

__all__ = ["anyio_backend"]


async def connected(cloud, root, **images):
    host = configured(old_host(root), **images)
    async with edge(await cloud.node("edge-a"), cloud.hub.server) as (_, peers):
        hub_mirror.remember(host.config, (await peers.receive(CloudReached)).mirror)
    return host


def with_target(host, **target):
    return Host(replace(host.config, target=replace(host.config.target, **target)))


async def test_runtime_image_is_paced_and_real_programs_load_it(registry, tmp_path_factory, monkeypatch):
    root, taken, counted = tmp_path_factory.mktemp("h"), [], Counter()
    runtime, take = f"{registry.address}/rancher/rke2-runtime", pace.Pace.take
    monkeypatch.setattr(pace.Pace, "take", lambda self, size: taken.append(size) or take(self, size))
    digest = registry.push("rancher/rke2-runtime", NEW, [BASE, {"/bin/containerd": b"a program"}])
    registry.push("rancher/other", NEW, [BASE])
    async with mirror_hub(root / "hub", allow=(f"{registry.address}/**",), insecure_hosts=(registry.address,)) as cloud:
        cloud.jobs = [job(f"{registry.address}/rancher/rke2-upgrade", {"edge-a": "Pending"}, version=NEW)]
        plain = await connected(cloud, root / "a", registry=False, max_bytes_per_second=10_000_000)
        host = with_target(plain, images=(f"{runtime}:{{tag}}",), images_dir="/images")
        assert await Download(host, 60, lambda _text: None, counted).run_further(NEW) is None
        assert counted["hub"] == sum(taken) > 300_000

        other = with_target(plain, images=(f"{registry.address}/rancher/other:{{tag}}",), images_dir="/images")
        with pytest.raises(RejectedError, match=r"needs \S+/other.* no unfinished job names .*cloudhub.mirror.images"):
            await Download(other, 60, lambda _text: None).run_further(NEW)

        def load():
            further_images.install(host, NEW, 60)
            (archive,) = host.layout.images_dir.iterdir()
            for form in ("docker-archive", "oci-archive"):  # skopeo verifies each layer while it copies.
                registry.skopeo("copy", f"{form}:{archive}:{runtime}:{NEW}", f"dir:{root}/{form}")
            assert json.loads(registry.skopeo("inspect", f"oci-archive:{archive}"))["Digest"] == digest

        await asyncio.to_thread(load)
        with containerd(root / "a") as real:
            imported = with_target(host, images_dir="")
            await Download(imported, 60, lambda _text: None).run_further(NEW)
            await asyncio.to_thread(further_images.install, imported, NEW, 60)
            (line,) = real.ctr("images", "check").splitlines()[1:]
            assert (line.split()[0], digest in line, " complete (3/3)" in line) == (f"{runtime}:{NEW}", True, True), (
                line
            )
            assert not further_images.missing_images(imported, NEW)
            real.ctr("images", "remove", f"{runtime}:{NEW}")
            assert further_images.missing_images(imported, NEW)


async def test_refusal_of_the_hub_is_final_unless_a_registry_answers(tmp_path):
    (tmp_path / "index.json").write_text('{"manifests": []}')
    async with mirror_hub(tmp_path / "hub") as cloud:
        async with FakeRegistry(tmp_path).running() as origin:
            name, origin.change = f"{origin.address}/kubelet", lambda _asked, _answer: FakeResponse(503)
            cloud.jobs = [job(name, {"edge-a": "Pending"}, version=NEW)]
            host = await connected(cloud, tmp_path / "host", registry=True, insecure_hosts=(origin.address,))
            with pytest.raises(RegistryUnavailableError, match="gave up after try"):
                await download(host, name)
        with pytest.raises(
            RejectedError, match=r"^The hub at \S+ says: \S+ is not in cloudhub.mirror.allow.* be reached"
        ):
            await download(host, name, timeout=3600)


async def test_staged_image_is_used_although_the_hub_refuses_and_the_registry_is_away(tmp_path):
    layout = OciLayout(tmp_path / "layout")
    layout.add(NEW, layers(NEW))
    async with FakeRegistry(layout.directory).running() as gone:
        name = f"{gone.address}/kubelet"
    async with mirror_hub(tmp_path / "hub") as cloud:
        cloud.jobs = [job(name, {"edge-a": "Pending"}, version=NEW)]
        host = await connected(cloud, tmp_path / "host", registry=True, layout=str(layout.directory))
        staged, _ = await download(host, name)
        host = Host(replace(host.config, images=replace(host.config.images, layout="")))
        assert await download(host, name) == (staged, {})
