"""Run keadm's command line on a host in a directory."""

import json

from modules.upgrader.keadm import main
from tests.support.fakes.edge_host import EdgeHost


def settings(host: EdgeHost) -> str:
    """Write an agent configuration file that also has another module's section, and return its path."""
    path = host.root / "edge.yaml"
    start = json.dumps(list(host.config.target.start))
    path.write_text(
        f"edgehub: {{nodeName: edge-1}}\nupgrader:\n  root: {host.root}\n  serviceManager: process\n"
        f"  soak: 100ms\n  stopTimeout: 2s\n  target: {{format: any, start: {start}}}\n"
        f"  images: {{layout: {host.images.directory}, registry: false}}\n"
    )
    return str(path)


def keadm(host: EdgeHost, *arguments: str) -> int:
    return main([*arguments, "--settings", settings(host)])
