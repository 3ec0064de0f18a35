"""`make bench NAME=delivery`: compare the bytes that a host transfers for a signed release with `skopeo copy`.

The images are in a real registry, and `beehive image delta` makes their deltas. A relay counts the TCP payload in both
directions, including HTTP headers, manifests and the signature. The EdgeCore cases need `KUBEEDGE_BIN`, a directory
with `edgecore` and `keadm` below `v1.23.0` and `v1.23.1`. No program of an image is run. `delivery_mirror` then
measures the hub.
"""

import asyncio
import contextlib
import os
import shutil
import socket
import socketserver
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from benchmarks import delivery_mirror
from benchmarks.measure import table, write
from modules.clients.file_digests import digest_of
from modules.clients.images import ImageRequest, host_architecture
from modules.upgrader.config import Config, Images, Target
from modules.upgrader.host.host import Host
from modules.upgrader.staging import stager
from tests.support.servers.build import build, kubernetes
from tests.support.servers.cosign import Cosign
from tests.support.servers.images import OciLayout
from tests.support.servers.registry import Registry
from tests.support.upgrader.delivery import image_command

GOAL = 0.1
LIMIT = 500_000
"""The `maxBytesPerSecond` of the run that measures the limit."""
_EDGECORE, _KEADM, _KUBELET = (f"/usr/local/bin/{name}" for name in ("edgecore", "keadm", "kubelet"))
_BASE = {"/bin/sh": Path("/bin/sh")}
"""A nearly empty base image. A host with a delta skips the base, so a real one would only improve the ratio."""


class Release(NamedTuple):
    """Two versions of an image. Each has one layer for each of its programs, in this order, above the base."""

    repository: str
    old: str
    new: str
    programs: Mapping[str, Mapping[str, Path]]
    """The files by version and by their path in the image."""
    hosts: Mapping[str, Sequence[str]]
    """The programs that a host has installed, by the name of the case. The first one is its target."""


class Relay(socketserver.ThreadingTCPServer):
    """Forwards connections to `upstream`, and counts their bytes."""

    daemon_threads = True

    def __init__(self, upstream: str) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self._upstream = ("127.0.0.1", int(upstream.rpartition(":")[2]))
        self._sizes: list[int] = []

    def finish_request(self, request: socket.socket, _address: object) -> None:
        with socket.create_connection(self._upstream) as server:
            back = threading.Thread(target=self._copy, args=(server, request))
            back.start()
            self._copy(request, server)
            back.join()

    def _copy(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                self._sizes.append(len(data))
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def take(self) -> int:
        """Return the bytes since the last call."""
        sizes, self._sizes = self._sizes, []
        return sum(sizes)


def releases() -> Iterator[Release]:
    """Yield the releases whose programs are available."""
    directory, versions = os.environ.get("KUBEEDGE_BIN"), ("v1.23.0", "v1.23.1")
    files = {
        one: {path: Path(directory or "", one, Path(path).name) for path in (_EDGECORE, _KEADM)} for one in versions
    }
    if not directory:
        print("KUBEEDGE_BIN is not set, so EdgeCore and its goal are not measured.", file=sys.stderr)
    elif missing := [str(file) for one in files.values() for file in one.values() if not file.is_file()]:
        sys.exit(f"KUBEEDGE_BIN lacks {', '.join(missing)}.")
    else:
        hosts = {"EdgeCore and keadm": (_EDGECORE, _KEADM), "EdgeCore, host without KubeEdge's keadm": (_EDGECORE,)}
        yield Release("kubeedge/installation-package", *versions, files, hosts)
    kubelets = {f"v{one}": {_KUBELET: build(kubernetes("kubelet", one))} for one in ("1.34.0", "1.34.3")}
    yield Release("kubelet", *kubelets, kubelets, {"kubelet": (_KUBELET,)})


def publish(release: Release, registry: Registry, key: Cosign, directory: Path) -> float:
    """Push both versions, sign the new one and make its delta. Return the CPU seconds that the delta took."""
    layout, name = OciLayout(directory, gzip_level=6), f"{registry.address}/{release.repository}"
    for version, programs in release.programs.items():
        layers = [_BASE, *({path: file} for path, file in programs.items())]
        digest = layout.add_index(version, {host_architecture(): layers})
        registry.push_layout(layout, release.repository, version)
    key.sign(name, digest)
    before = time.process_time()
    with contextlib.redirect_stdout(sys.stderr):
        if code := image_command("delta", name, "--plain-http", "--from", release.old, "--to", release.new):
            sys.exit(code)
    return time.process_time() - before


def download(release: Release, installed: Sequence[str], relay: Relay, images: Images, root: Path) -> float:
    """Stage the new version on a new host as the check of a job does. Return the rate of its layers and patches."""
    target = Target(executable=installed[0], image_path=installed[0])
    host = Host(Config(root=str(root), service_manager="process", target=target, images=images))
    for path in installed:
        host.layout.below(path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(release.programs[release.old][path], host.layout.below(path))
    name = f"{relay.address}/{release.repository}"
    request = ImageRequest(image=name, version=release.new, architecture=host_architecture())
    reads: list[tuple[float, int]] = []
    access = replace(stager.access_of(host.config), on_read=lambda _, size: reads.append((time.monotonic(), size)))

    async def check() -> stager.Extracted:
        await stager.find(host, request, access)
        return await stager.stage(host, request, access)

    staged = asyncio.run(check())
    assert staged.program == digest_of(release.programs[release.new][installed[0]])
    assert not staged.fallback, staged.fallback
    shutil.rmtree(root)
    return sum(size for _, size in reads[1:]) / max(1e-9, reads[-1][0] - reads[0][0])


def measure(directory: Path) -> dict[str, dict[str, float]]:
    """Return the figures of each case."""
    results: dict[str, dict[str, float]] = {}
    registry, key = Registry.started(directory), Cosign(directory / "key")
    with contextlib.ExitStack() as stack:
        stack.callback(registry.remove)
        relay = stack.enter_context(Relay(registry.address))
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        stack.callback(relay.shutdown)
        images = Images(insecure_hosts=(relay.address,), signatures={"**": (str(key.public_key),)})
        for release in releases():
            making = publish(release, registry, key, directory / "built" / release.repository)
            source = f"docker://{relay.address}/{release.repository}:{release.new}"
            registry.skopeo("copy", "--src-tls-verify=false", source, f"dir:{tempfile.mkdtemp(dir=directory)}")
            skopeo = relay.take()
            for case, installed in release.hosts.items():
                results[case] = {"skopeo": skopeo, "cpuToMake": making}
                for how, settings in (("delta", images), ("full", replace(images, deltas=False))):
                    download(release, installed, relay, settings, directory / "host")
                    results[case][how] = relay.take()
        limited = replace(images, max_bytes_per_second=LIMIT)
        results[case]["limitedRate"] = download(release, installed, relay, limited, directory / "host")
    return results


def main() -> None:
    """Measure, print the tables and write `.bench/delivery.json`."""
    with tempfile.TemporaryDirectory(prefix="beehive-bench-") as directory:
        results = measure(Path(directory))
    rows = [
        (case, *(f"{one[how] / 1e6:.2f}" for how in ("skopeo", "full", "delta")), f"{one['delta'] / one['skopeo']:.3f}",
         f"{one['cpuToMake']:.0f}")
        for case, one in results.items()
    ]  # fmt: skip
    print(table(("case", "skopeo MB", "no delta MB", "delta MB", "delta / skopeo", "CPU s to make"), rows))
    if first := results.get("EdgeCore and keadm"):
        verdict = "reached" if first["delta"] <= GOAL * first["skopeo"] else "missed"
        print(f"The goal of at most {GOAL} for EdgeCore and keadm is {verdict}.")
    print(f"With maxBytesPerSecond {LIMIT:,}, the kubelet's patch arrived at {results['kubelet']['limitedRate']:,.0f}.")
    print(flush=True)
    print(write("delivery", {**results, "mirror": delivery_mirror.run()}))


if __name__ == "__main__":
    main()
