"""A real containerd that keeps all of its files below one directory, laid out like a host."""

import contextlib
import functools
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import grpc

from tests.support.servers.processes import Daemon

_WITHOUT_CRI = 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n'


@functools.cache
def version() -> str:
    """Return the version of the containerd on the PATH."""
    return subprocess.check_output(["containerd", "--version"], text=True).split()[2].removeprefix("v")


def for_this_version(config: str) -> str:
    """Return a configuration file of version 2 as it is, or for containerd 2 in version 3."""
    if version().startswith("1."):
        return config
    runtime = "".join(re.findall(r"(?m)^cni\..*\n", config))
    text = config.replace(runtime, "").replace("version = 2", "version = 3").replace("\ncontainerd.", "\n")
    text = text.replace('plugins."io.containerd.grpc.v1.cri"', 'plugins."io.containerd.cri.v1.images"')
    text += f'\n[plugins."io.containerd.cri.v1.runtime"]\n{runtime}'
    text += '[[plugins."io.containerd.transfer.v1.local".unpack_config]]\n'
    text += 'platform = "linux"\nsnapshotter = "native"\n'
    return f'{text}[plugins."io.containerd.nri.v1.nri"]\ndisable = true\n'


class Containerd:
    """The clients of a running containerd."""

    def __init__(self, socket: Path) -> None:
        self.socket = socket

    def ctr(self, *arguments: str) -> str:
        """Run `ctr` in the kubelet's namespace, and return its output."""
        command = ["ctr", f"--address={self.socket}", "--namespace=k8s.io", *arguments]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=90)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def pull(self, image: str) -> str:
        """Pull an image through the CRI, as the kubelet does. Return the error, or an empty string."""
        assert len(image) < 126, "each length is encoded in one byte"
        spec = bytes((0x0A, len(image))) + image.encode()
        return self._call("PullImage", bytes((0x0A, len(spec))) + spec)

    def serves_cri(self) -> bool:
        """Return whether the CRI answers, which it does only some time after containerd has logged its start."""
        return not self._call("ListImages", b"")

    def _call(self, method: str, request: bytes) -> str:
        with grpc.insecure_channel(f"unix://{self.socket}") as channel:
            try:
                channel.unary_unary(f"/runtime.v1.ImageService/{method}")(request, timeout=90)
            except grpc.RpcError as error:
                return str(error.details())
        return ""


@contextlib.contextmanager
def containerd(root: Path, config: Path | None = None) -> Iterator[Containerd]:
    """Run containerd below `root`. Without a `config`, it has no CRI."""
    ready = "containerd successfully booted"
    has_cri = config is not None
    if config is None:
        (config := root / "containerd.toml").write_text(for_this_version(_WITHOUT_CRI))
    socket = root / "run/containerd/containerd.sock"
    places = (f"--root={root}/var/lib/containerd", f"--state={socket.parent}", f"--address={socket}")
    daemon = Daemon("containerd", ["containerd", f"--config={config}", *places], root)
    running = Containerd(socket)
    daemon.start(lambda: ready in daemon.log.read_text() and (not has_cri or running.serves_cri()), 90)
    try:
        yield running
    finally:
        daemon.stop()
