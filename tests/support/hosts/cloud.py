"""A cloud that booted hosts reach on the default ports, so that they join with the documented commands."""

import contextlib
import json

from modules.demo.cluster import Cluster


@contextlib.contextmanager
def cloud_at(directory, address, advertised):
    """Yield a ready cluster whose hub listens on the address and advertises the other name."""
    cluster = Cluster(directory)
    try:
        settings = json.loads(cluster.cloud.config.read_text())
        sockets = {name: {"address": address, "port": port} for name, port in (("websocket", 10000), ("https", 10002))}
        settings["cloudhub"] = {**sockets, "advertise": [advertised]}
        cluster.cloud.config.write_text(json.dumps(settings))
        cluster.cloud.start()
        cluster.cloud.wait_until_ready()
        yield cluster
    finally:
        cluster.end()
