"""Run one `beehive --mode cloud` process in a directory, against the API server in its configuration."""

import json
import os
import socket
import weakref
from pathlib import Path
from typing import Any

from beehive_demo.children import COMMAND, Child, command, http_get, wait_until


def reserved_port(holder: object) -> int:
    """Reserve a TCP port on 127.0.0.1 for as long as `holder` exists.

    The socket is bound but does not listen. Linux then assigns the port to no one else, but lets a server with
    SO_REUSEADDR listen on it, including after that server is killed and restarted.
    """
    reserved = socket.socket()
    reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reserved.bind(("127.0.0.1", 0))
    port: int = reserved.getsockname()[1]
    weakref.finalize(holder, os.close, reserved.detach())
    return port


class Cloud:
    """The cloud process, its two CloudHub ports, and the operator commands that the demo runs against it."""

    def __init__(self, directory: Path, informer: dict[str, Any], **sections: Any) -> None:
        self.directory = directory
        self.websocket_port = reserved_port(self)
        self.https_port = reserved_port(self)
        self.process: Child | None = None
        directory.mkdir(parents=True, exist_ok=True)
        settings = {**self._settings(), **sections, "informer": informer}
        self.config.touch(mode=0o600)
        self.config.write_text(json.dumps(settings, indent=1), encoding="utf-8")

    @property
    def config(self) -> Path:
        """The path of the configuration file."""
        return self.directory / "cloud.yaml"

    def start(self) -> None:
        """Start the process. This can be called again after `process.kill()`."""
        self.process = Child("the cloud", (*COMMAND, "--mode", "cloud", "--config", str(self.config)), self.log)

    @property
    def log(self) -> Path:
        return self.directory / "cloud.log"

    def wait_until_ready(self, seconds: float = 30, *, needs_etcd: bool = True) -> None:
        """Wait until all modules are ready. Raise RuntimeFailedError with the end of the log on exit or timeout.

        Without `needs_etcd`, the etcdmanager may still be waiting for its members.
        """
        assert self.process is not None
        wait_until(lambda: self._is_ready(needs_etcd=needs_etcd), seconds, "The start of the cloud", self.process)

    def readyz(self) -> str:
        """Return the response of `/readyz?verbose`."""
        return http_get(f"http://{self._admin()}/readyz?verbose").text

    def end(self) -> None:
        """Stop the process."""
        if self.process:
            self.process.end()

    def join_token(self, uses: int = 1) -> str:
        """Run `beehive token create` and return a token with which `uses` hosts may join."""
        return command("token", "create", "--uses", str(uses), "--config", str(self.config)).strip()

    def _admin(self) -> str:
        return (self.directory / "data" / "admin.address").read_text(encoding="utf-8").strip()

    def _is_ready(self, *, needs_etcd: bool) -> bool:
        response = http_get(f"http://{self._admin()}/readyz")
        if response.status_code == 200:
            return True
        # `/readyz` has a line that begins with "[-]" for each module that is not ready.
        waiting = [line.partition(":")[0] for line in response.text.splitlines() if line.startswith("[-]")]
        return not needs_etcd and waiting == ["[-] etcdmanager waits for etcd"]

    def _settings(self) -> dict[str, Any]:
        return {
            "runtime": {"data": str(self.directory / "data"), "admin": {"port": 0}},
            "taskmanager": {"cloud": {"offlineAfter": "2s", "flush": "200ms"}},
            "admission": {"port": 0},
            "cloudhub": {
                "websocket": {"address": "127.0.0.1", "port": self.websocket_port},
                "https": {"address": "127.0.0.1", "port": self.https_port},
            },
        }
