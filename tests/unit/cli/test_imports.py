"""A command imports only what it needs, because operators wait for those imports each time."""

import json
import os
import socket
import subprocess
import sys

_LIST = """
import sys
from beehive_cli.root import run
imported = set()
sys.addaudithook(lambda event, arguments: event == "import" and imported.add(arguments[0]))
run(["job", "list", "--kubeconfig", sys.argv[1]])
print(*imported, *sys.modules)
import kubernetes_asyncio
assert kubernetes_asyncio.config.kube_config.ApiClient is kubernetes_asyncio.client.api_client.ApiClient
"""


def test_job_list_imports_no_models_and_leaves_the_library_whole(tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith("BEEHIVE_")]:
        monkeypatch.delenv(name)  # Any such variable may be a setting, so the command would load all modules' settings.
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        kubeconfig = {
            "current-context": "a",
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
            "clusters": [{"name": "a", "cluster": {"server": f"http://127.0.0.1:{closed.getsockname()[1]}"}}],
            "users": [{"name": "a", "user": {"token": "x"}}],
        }
        (path := tmp_path / "config").write_text(json.dumps(kubeconfig))
        done = subprocess.run([sys.executable, "-c", _LIST, path], capture_output=True, text=True, check=True)
    assert "connection refused" in done.stderr
    imported = set(done.stdout.split())
    assert "kubernetes_asyncio.config.kube_config" in imported
    assert not imported & {
        "kubernetes_asyncio.client.models",
        "urllib3",
        "rich",
        "beehive.runtime.admin",
        "httpx",
        "grpc",
    }
    assert "modules.registry" not in imported
    assert not imported & {"beehive_cli.job.logs", "beehive_cli.job.rollback"}
