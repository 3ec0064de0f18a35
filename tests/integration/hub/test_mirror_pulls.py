"""An ImagePrePullJob on a host whose containerd has no login for the registry: the images come through the hub."""

import base64
import json

import httpx
import pytest
from msgspec.structs import replace

from beehive.api.objects.kind_specs import Pull, TaskJobSpec
from beehive.environment import Environment
from beehive.messages.uplink import CloudReached
from modules.upgrader.kinds.pull.through_hub import work_directory
from modules.upgrader.module import Upgrader
from modules.upgrader.staging import hub_mirror
from tests.support.fakes.peers import alone
from tests.support.hub.channel import anyio_backend
from tests.support.hub.loopback import edge
from tests.support.hub.mirror import job, mirror_hub
from tests.support.servers.images import OciLayout
from tests.support.servers.registry import PASSWORD, USER
from tests.support.upgrader.pulls import done, runtime, settings

__all__ = ["anyio_backend"]


def pull_job(*images):
    return replace(job("", {"edge-a": "InProgress"}), spec=TaskJobSpec(work=Pull(images=images)))


@pytest.mark.root(reason="containerd's CRI needs root")
async def test_images_keep_their_names_and_digests_and_the_hubs_login_needs_consent(secure_registry, tmp_path_factory):
    root, address = tmp_path_factory.mktemp("h"), secure_registry.address
    layout = OciLayout(root / "layout")
    index = layout.add_index("v1", {name: [{"/a": name.encode()}] for name in ("arm64", "amd64")})
    secure_registry.push_layout(layout, "shared/tagged", "v1")
    digest = secure_registry.push("shared/by-digest", "v1", [{"/b": b"b"}])
    secure_registry.push("private/app", "v1", [{"/c": b"c"}])
    images = (f"{address}/shared/tagged:v1", f"{address}/shared/by-digest@{digest}", f"{address}/private/app:v1")
    login = {"auth": base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()}
    (root / "auth.json").write_text(json.dumps({"auths": {address: login}}))
    mirror = {"allow": (f"{address}/**",), "shared_with_pulls": (f"{address}/shared/*",)}
    files = {"auth_file": str(root / "auth.json"), "ca_file": str(secure_registry.ca_file)}
    config = settings(root)
    async with mirror_hub(root / "hub", **mirror, **files) as cloud:
        cloud.jobs = [pull_job(*images)]
        async with edge(await cloud.node("edge-a"), cloud.hub.server) as (_, peers):
            hub_mirror.remember(config, (await peers.receive(CloudReached)).mirror)
        with runtime(root) as real:
            async with alone(Upgrader(config, Environment())) as peers:
                ended = await done(peers, "Pull", *images, f"{address}/shared/tagged:v2")
            checked = {line.split()[0]: line for line in real.ctr("images", "check").splitlines()}
    assert [one.status for one in ended.images] == ["True", "True", "False", "False"], ended
    assert "mirror.sharedWithPulls" in ended.images[2].reason
    assert "does not belong to an image" in ended.images[3].reason
    for name, expected in {images[0]: index, f"{address}/shared/tagged@{index}": index, images[1]: digest}.items():
        assert (expected in checked[name].split()[1:], " complete " in checked[name]) == (True, True), checked
    assert not work_directory(config).exists()


@pytest.mark.parametrize(("shared", "status"), [((), 403), (("docker.io/library/*",), 200)])
async def test_layout_serves_a_pull_only_what_is_shared(tmp_path, shared, status):
    OciLayout(tmp_path / "layout").add("docker.io/library/app:latest", [{"/a": b"a"}])
    async with mirror_hub(tmp_path / "hub", layout=str(tmp_path / "layout"), shared_with_pulls=shared) as cloud:
        cloud.jobs = [pull_job("app")]
        async with cloud.client(await cloud.node("edge-a")) as client:
            response: httpx.Response = await client.get("/v2/library/app/manifests/latest")
    assert response.status_code == status, response.text
