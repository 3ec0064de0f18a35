"""A real registry with the referrers API: zot without its extensions, on loopback."""

import contextlib
import json
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from tests.support.servers.build import ZOT, build
from tests.support.servers.processes import Daemon, free_ports


@contextlib.contextmanager
def zot(directory: Path) -> Iterator[str]:
    """Run zot over plain HTTP, and yield its address. Each OCI layout below `directory / "images"` is a repository."""
    (port,) = free_ports(1)
    storage = {"rootDirectory": str(directory / "images"), "gc": False, "dedupe": False}
    settings = {"storage": storage, "http": {"address": "127.0.0.1", "port": str(port)}}
    (directory / "zot.json").write_text(json.dumps(settings))
    daemon = Daemon("zot", [build(ZOT), "serve", directory / "zot.json"], directory)

    def is_ready() -> bool:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/v2/", timeout=2):
            return True

    daemon.start(is_ready)
    try:
        yield f"127.0.0.1:{port}"
    finally:
        daemon.stop()
