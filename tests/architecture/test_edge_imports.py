"""An edge process must start quickly and stay small, so it imports none of the cloud's libraries."""

import json
import subprocess
import sys

FORBIDDEN = {
    "kubernetes_asyncio",
    "aiohttp",
    "grpc",
    "aetcd",
    "starlette",
    "uvicorn",
    "nacl",
    "nats",
    "picows",
    "prometheus_client",
    "rich",
    "cel",
    "ruamel",
}
_PROBE = """
import json, sys
from pathlib import Path
from beehive.journal import Journal
from beehive.environment import Environment
from modules.registry import MODULES
made = [spec.edge(spec.config(), Environment(), Journal(Path("/nonexistent"))) for spec in MODULES if spec.edge]
print(json.dumps({"modules": sorted({name.partition(".")[0] for name in sys.modules}), "made": len(made)}))
"""


def test_edge_process_imports_no_cloud_libraries() -> None:
    done = subprocess.run((sys.executable, "-c", _PROBE), capture_output=True, text=True, check=True, timeout=60)
    seen = json.loads(done.stdout)
    assert seen["made"] == 4
    assert FORBIDDEN & set(seen["modules"]) == set()
