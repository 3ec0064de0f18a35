"""A host directory with a real containerd, and the upgrader module's pull steps on it."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from beehive.api.objects.kind_specs import Pull
from beehive.messages.host import RunStep, StepDone
from beehive.messages.tasks import TaskSpec
from modules.upgrader.config import Config
from tests.support.fakes.peers import Peers
from tests.support.servers.containerd import Containerd, containerd, for_this_version

UID = "6b1f2c34-0000-4000-8000-000000000000"
_CONFIG = """version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
containerd.snapshotter = "native"
cni.conf_dir = "{root}/cni"
registry.config_path = "{root}/certs.d"
"""


@contextlib.contextmanager
def runtime(root: Path) -> Iterator[Containerd]:
    """Run containerd with its CRI below `root`."""
    (config := root / "containerd.toml").write_text(for_this_version(_CONFIG.format(root=root)))
    with containerd(root, config) as running:
        yield running


def hosts_file(root: Path, registry: str, text: str) -> None:
    """Write containerd's `hosts.toml` for a registry. It is read for each pull."""
    (root / "certs.d" / registry).mkdir(parents=True, exist_ok=True)
    (root / "certs.d" / registry / "hosts.toml").write_text(text)


def settings(root: Path, **more) -> Config:
    """Return the settings of a host that has no target installed."""
    return Config(root=str(root), service_manager="process", **more)


def step(name: str, *images: str, timeout: int = 120, items: tuple[str, ...] = (), **work) -> RunStep:
    spec = TaskSpec(version="", image="", timeout_seconds=timeout, check_items=items, work=Pull(images=images, **work))
    return RunStep(job="north", uid=UID, attempt=0, step=name, spec=spec)


async def done(peers: Peers, name: str, *images: str, **more) -> StepDone:
    await peers.send(step(name, *images, **more))
    return await peers.receive(StepDone, 200)
