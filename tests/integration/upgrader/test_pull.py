"""The host's side of an ImagePrePullJob, with a real containerd and real registries."""

import asyncio

import pytest

from beehive.environment import Environment
from beehive.messages.host import Inspect, StepDone, StepProgress, StopStep
from beehive.messages.logins import GiveLogins, RegistryLogin
from modules.upgrader.config import Limits
from modules.upgrader.host.kubernetes.cri import PIN_LABEL
from modules.upgrader.module import Upgrader
from tests.support.fakes.peers import alone
from tests.support.servers import containerd
from tests.support.servers.images import OciLayout
from tests.support.servers.registry import PASSWORD, USER
from tests.support.upgrader.fake_registry import FakeRegistry, FakeResponse
from tests.support.upgrader.pulls import UID, done, hosts_file, runtime, settings, step

pytestmark = pytest.mark.root(reason="containerd's CRI needs root")


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    return tmp_path_factory.mktemp("p")


@pytest.fixture(scope="module")
def real(root):
    with runtime(root) as running:
        yield running


def upgrader(root, **more):
    return alone(Upgrader(settings(root, **more), Environment()))


def listed(real, image):
    return "".join(real.ctr("images", "list", f'name=="{image}"').splitlines()[1:])


async def test_each_image_has_its_own_result_and_only_always_fetches_a_moved_tag(root, real, registry):
    image, absent = f"{registry.address}/pull/app:v1", f"{registry.address}/pull/app:absent"
    first = registry.push("pull/app", "v1", [{"/a": b"1"}])
    async with upgrader(root) as peers:
        assert (await done(peers, "Check", image)).ok
        ended = await done(peers, "Pull", absent, "Not A Name", image)
        assert (ended.code, [one.status for one in ended.images]) == ("PullFailed", ["False", "False", "True"])
        assert ended.images[0].reason == f"{absent}: not found"
        assert "is not the name of an image" in ended.images[1].reason
        assert ended.reason.startswith(f"2 of 3 images failed; {absent}: ")
        assert [one.status for one in peers.all_of(StepProgress)[-1].images] == ["False", "False", "Unknown"]

        second = registry.push("pull/app", "v1", [{"/a": b"2"}])
        assert (await done(peers, "Pull", image)).ok
        assert first in listed(real, image)
        assert (await done(peers, "Pull", image, pull_policy="Always")).ok
        assert second in listed(real, image)
        assert PIN_LABEL not in listed(real, image)


async def test_pinned_image_has_the_label_and_an_old_containerd_is_named(root, real, registry):
    image = f"{registry.address}/pull/pinned:latest"
    registry.push("pull/pinned", "latest", [{"/a": b"pinned"}])
    is_old = containerd.version().startswith("1.6.")
    async with upgrader(root) as peers:
        (result,) = (await done(peers, "Pull", image.removesuffix(":latest"), pin=True)).images
    assert f"{PIN_LABEL}=pinned" in listed(real, image)
    assert "io.cri-containerd.image=managed" in listed(real, image)
    assert (result.status, result.reason.partition(":")[0]) == ("True", "not pinned" if is_old else "")


async def test_pins_of_a_tag_and_of_a_digest_outlast_the_pull_of_another_job(root, real, registry):
    digest = registry.push("pull/kept", "v1", [{"/a": b"kept"}])
    names = (f"{registry.address}/pull/kept:v1", f"{registry.address}/pull/kept@{digest}")
    async with upgrader(root) as peers:
        assert (await done(peers, "Pull", *names, pin=True)).ok
        for content in (b"kept", b"moved"):
            registry.push("pull/kept", "v1", [{"/a": content}])
            assert (await done(peers, "Pull", names[0], pull_policy="Always")).ok
            assert all(f"{PIN_LABEL}=pinned" in listed(real, name) for name in names)
        real.ctr("images", "label", names[0], f"{PIN_LABEL}=")
        assert (await done(peers, "Pull", names[0], pull_policy="Always")).ok
    assert f"{PIN_LABEL}=pinned" not in listed(real, names[0])


async def test_image_of_another_architecture_fails_until_its_tag_is_corrected(root, real, registry, tmp_path):
    image, layout = f"{registry.address}/pull/foreign:v1", OciLayout(tmp_path)
    layout.add("v1", [{"/a": b"foreign"}], "s390x")
    registry.push_layout(layout, "pull/foreign", "v1")
    async with upgrader(root) as peers:
        for _ in ("absent", "present"):
            ended = await done(peers, "Pull", image, pin=True)
            assert (ended.code, ended.images[0].status) == ("PullFailed", "False")
            assert "built for linux/s390x, and this node is linux/amd64" in ended.reason
        assert PIN_LABEL not in listed(real, image)
        registry.push("pull/foreign", "v1", [{"/a": b"native"}])
        assert [(one.status, one.reason) for one in (await done(peers, "Pull", image)).images] == [("True", "")]


async def test_private_image_waits_for_its_logins_and_no_mirror_sees_them(root, real, secure_registry, tmp_path):
    repository = f"{secure_registry.address}/pull/private"
    secure_registry.push("pull/private", "v1", [{"/a": b"private"}])
    wrong, right = (RegistryLogin(repository=repository, username=USER, password=one) for one in ("wrong", PASSWORD))
    other = RegistryLogin(repository=f"{repository}-2", username=USER, password=PASSWORD)
    OciLayout(tmp_path).add("other", [{}])
    async with FakeRegistry(tmp_path).running() as mirror, upgrader(root) as peers:
        mirror.change = lambda *_: FakeResponse(401, {"WWW-Authenticate": "Basic"})
        text = f'server = "https://{secure_registry.address}"\nca = "{secure_registry.ca_file}"\n[host."http://{mirror.address}"]\n'
        hosts_file(root, secure_registry.address, text)
        await peers.send(GiveLogins(uid=UID, attempt=0, logins=(wrong, other)))
        refused = await done(peers, "Pull", f"{repository}:v1", image_secrets="a/b")
        assert "401" in refused.reason or "authorization failed" in refused.reason

        await peers.send(step("Pull", f"{repository}:v1", image_secrets="a/b"))
        while "waiting for the cloud" not in (await peers.receive(StepProgress)).text:
            pass
        await peers.send(GiveLogins(uid=UID, attempt=0, logins=(wrong, right)))
        assert (await peers.receive(StepDone, 120)).ok
    assert listed(real, f"{repository}:v1")
    assert mirror.asked
    assert not any("authorization" in request.headers for request in mirror.asked)


async def test_failed_images_are_tried_again_retry_times(root, real, tmp_path):
    OciLayout(tmp_path).add("app:v1", [{"/a": b"flaky"}])
    async with FakeRegistry(tmp_path, "app").running() as flaky, upgrader(root) as peers:

        def pulls():
            return sum(one.text.startswith("pulling") for one in peers.all_of(StepProgress))

        flaky.change = lambda _, answer: answer if pulls() > 3 else FakeResponse(404)
        assert not (await done(peers, "Pull", f"{flaky.address}/app:v1", retry_times=1)).ok
        assert pulls() == 2
        assert (await done(peers, "Pull", f"{flaky.address}/app:v1", retry_times=5)).ok
        assert pulls() == 4


@pytest.mark.parametrize("how", ["cancel", "timeout"])
async def test_cancel_and_timeout_end_the_runtimes_connection(root, real, how):
    connected, closed = asyncio.Event(), asyncio.Event()

    async def silent(reader, writer):
        connected.set()
        await reader.read()
        closed.set()
        writer.close()

    async with await asyncio.start_server(silent, "127.0.0.1", 0) as server, upgrader(root) as peers:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        hosts_file(root, address, f'[host."http://{address}"]\n')
        await peers.send(step("Pull", f"{address}/app:v1", timeout=200 if how == "cancel" else 3))
        await connected.wait()
        if how == "cancel":
            await peers.send(StopStep(uid=UID, attempt=0))
        ended = await peers.receive(StepDone)
        await closed.wait()
        assert how == "cancel" or peers.all_of(StepProgress)[-1].text.endswith("(1 of 1) for 2 s")
    expected = ("Aborted", "stopped because") if how == "cancel" else ("PullFailed", "stopped after 3")
    assert (ended.code, ended.images[0].reason[:15], ended.images[0].status) == (*expected, "False")


async def test_check_measures_the_image_file_system(root, real):
    place = f"{root}/var/lib/containerd/io.containerd.snapshotter.v1."
    async with upgrader(root, limits=Limits(disk_percent=0)) as peers:
        assert (await done(peers, "Check", items=("disk",))).reason.startswith(f"disk {place}")
        assert (await done(peers, "Check")).ok
        assert "'gpu' is not supported" in (await done(peers, "Check", items=("gpu",))).reason
    async with upgrader(root, limits=Limits(reserve_bytes=2**60), default_target="kubelet") as peers:
        assert f"free on {place}" in (await done(peers, "Check")).reason
        work = step("Pull").spec.work
        assert not (await peers.ask(Inspect(uid=UID, attempt=0, version="", work=work))).unit_runs


async def test_runtime_that_is_down_is_named_and_no_other_is_used(tmp_path):
    (tmp_path / "usr/local/bin").mkdir(parents=True)
    async with upgrader(tmp_path) as peers:
        assert "has no EdgeCore, kubelet, K3s or RKE2" in (await done(peers, "Check")).reason
        (tmp_path / "usr/local/bin/k3s").touch()
        ended = await done(peers, "Check")
    assert ended.code == "CheckFailed"
    assert "/run/k3s/containerd/containerd.sock (which k3s uses) cannot be reached" in ended.reason
