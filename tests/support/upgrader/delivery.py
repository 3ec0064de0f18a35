"""Hosts and images for the tests of deltas and signatures. The programs are scripts with a large, random comment."""

import json
import random
from collections import Counter
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from beehive_cli.errors import run_command
from beehive_cli.image.command import image
from modules.clients.images import ImageRequest, host_architecture
from modules.upgrader.host.host import Host
from modules.upgrader.staging import stager
from modules.upgrader.staging.download import Download
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost, program
from tests.support.servers.images import Files, OciLayout

ARCHITECTURE = host_architecture()
OTHER_ARCHITECTURE = "s390x"
BASE: Files = {"/usr/lib/libc.so": random.Random(1).randbytes(300_000)}


def edgecore(version: str, seed: int = 2) -> bytes:
    """Return a program of 400 kB, of which only the version differs between releases."""
    return program(version) + b"# " + random.Random(seed).randbytes(200_000).hex().encode() + b"\n"


def keadm(version: str) -> bytes:
    """Return a keadm that shares half of its content with EdgeCore."""
    return version.encode() + edgecore(version)[-200_000:] + random.Random(3).randbytes(100_000)


def layers(version: str, seed: int = 2) -> list[Files]:
    """Return an image in the shape of KubeEdge's: a base, a layer with EdgeCore, and above it one with keadm."""
    return [BASE, {"/usr/local/bin/edgecore": edgecore(version, seed)}, {"/usr/local/bin/keadm": keadm(version)}]


def releases(layout: OciLayout) -> str:
    """Add both versions for two architectures, and return the digest of the new index."""
    layout.add_index(OLD, {ARCHITECTURE: layers(OLD), OTHER_ARCHITECTURE: layers(OLD, 5)})
    return layout.add_index(NEW, {ARCHITECTURE: layers(NEW), OTHER_ARCHITECTURE: layers(NEW, 5)})


def platform_digest(layout: OciLayout, index: str) -> str:
    """Return the digest of this machine's manifest in an index that `releases` added."""
    return str(document(layout.directory, index)["manifests"][0]["digest"])


def document(layout: Path, reference: str) -> dict[str, Any]:
    """Read the index or manifest with this tag or digest from a layout."""
    if not reference.startswith("sha256:"):
        entries = json.loads((layout / "index.json").read_text())["manifests"]
        reference = next(one["digest"] for one in entries if reference in one["annotations"].values())
    return dict(json.loads(blob_file(layout, reference).read_text()))


def blob_file(layout: Path, digest: str) -> Path:
    """Return the file of a blob in a layout."""
    return layout / "blobs" / digest.replace(":", "/")


def image_command(*arguments: str) -> int:
    """Run `beehive image` in this process, and return its exit code. It starts an event loop of its own."""
    return run_command(image, arguments, "beehive image")


def old_host(root: Path, *, with_keadm: bool = True) -> EdgeHost:
    """Return a host that has the old version installed, and does not run it."""
    host = EdgeHost(root)
    host.install(edgecore(OLD))
    if with_keadm:
        host.layout.keadm.write_bytes(keadm(OLD))
    return host


def configured(host: EdgeHost, **images: Any) -> Host:
    """Return the host with these `upgrader.images` settings, and with no other source."""
    settings = {"layout": "", "containerd": False, "allow": ("*/**",), "attempts": 1, **images}
    return Host(replace(host.config, images=replace(host.config.images, **settings)))


async def download(
    host: Host, name: str = "", pin: str = "", timeout: float = 1
) -> tuple[stager.Extracted, Counter[str]]:
    """Stage the new version as a job does. Also return the bytes by source, and the deltas by result."""
    counted: Counter[str] = Counter()
    request = ImageRequest(image=name, version=NEW, architecture=ARCHITECTURE, pin=pin)
    staged = await Download(host, timeout, lambda _text: None, counted).run(request)
    assert isinstance(staged, stager.Extracted), staged
    return staged, counted
