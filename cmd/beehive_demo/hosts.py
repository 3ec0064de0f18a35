"""The demo's edge hosts. Each is a directory with its own program, agent, journal, identity and processes."""

import contextlib
import json
import os
import signal
import subprocess
import time
import uuid
from pathlib import Path
from typing import Any

from beehive.config import Source, load
from beehive.errors import BeehiveError
from beehive_demo.children import COMMAND, Child, command, http_get
from beehive_demo.cloud import Cloud
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host as UpgraderHost
from modules.upgrader.host.process_supervisor import start_ticks
from modules.upgrader.host.services.simulated import BOOT_ID, REBOOT_REQUEST

EXECUTABLE = "usr/local/bin/edgecore"
STATE = "var/lib/kubeedge"
CONFIG = "etc/kubeedge/config/edgecore.yaml"
_REBOOT_REQUIRED = "run/reboot-required"
SETTINGS = "modules:\n  edgeHub:\n    heartbeat: 15  # seconds\n"
_PROGRAM = """#!/bin/sh
# A stand-in for EdgeCore: it prints its version, logs each start and runs until SIGTERM.
if [ "$1" = --version ]; then echo {version}; exit 0; fi
state=$2
echo "{version} pid $$ at $(date +%s)" >> "$state/starts.log"
read -r schema < "$state/schema"
if [ "$schema" -gt {schema} ]; then
    sleep 0.2
    echo "cannot open database: schema $schema" >&2
    exit 1
fi
if grep -qs 'heartbeat: 0' "$state/../../../{config}"; then
    sleep 0.2
    echo "invalid configuration: the heartbeat must be positive" >&2
    exit 1
fi
trap 'exit 0' TERM
while :; do sleep 1 & wait $!; done
"""


def program(version: str, newest_schema: int) -> bytes:
    """Return the stand-in for EdgeCore. It takes `--state DIRECTORY` and fails on a schema above `newest_schema`.

    It also fails if its configuration has a heartbeat of 0.

    It is a POSIX shell script, because a host queries a new binary's version as an unprivileged user, who may be unable
    to read this installation's Python.
    """
    return _PROGRAM.format(version=version, schema=newest_schema, config=CONFIG).encode()


class Host:
    """One edge host in a directory. `upgrader` overrides settings of its section, such as the image sources."""

    def __init__(self, name: str, directory: Path, cloud: Cloud, upgrader: dict[str, Any]) -> None:
        self.name = name
        self.directory = directory
        self.agent: Child | None = None
        self._cloud = cloud
        self._upgrader = upgrader
        self._wrapper: tuple[str, ...] = ()

    def run_beside(self, line: str) -> None:
        """Have each start of the program run this shell line first. The first call must precede `install`."""
        self._write("start.sh", f'{line}\nexec "$@"\n')
        self._wrapper = ("/bin/sh", "{root}/start.sh")

    def install(self, program: bytes, schema: int) -> None:
        """Write the program, its data and the agent's configuration to the host's directory."""
        executable = self.directory / EXECUTABLE
        executable.parent.mkdir(parents=True)
        executable.write_bytes(program)
        executable.chmod(0o755)
        self._write(f"{STATE}/schema", f"{schema}\n")
        self._write(CONFIG, SETTINGS)
        self._write("edge.yaml", json.dumps(self.settings(), indent=1))

    def settings(self) -> dict[str, Any]:
        """Return the agent's configuration."""
        return {
            "runtime": {"data": str(self.directory / "var/lib/beehive"), "admin": {"port": 0}},
            "edgehub": {
                "servers": [f"127.0.0.1:{self._cloud.websocket_port}"],
                "maxBackoff": "1s",
                "identity": str(self.directory / "etc/beehive/pki"),
            },
            "upgrader": {
                "root": str(self.directory),
                "serviceManager": "process",
                "soak": "1s",
                "target": {
                    "format": "any",
                    "database": f"/{STATE}/schema",
                    "start": [*self._wrapper, "{executable}", "--state", f"{{root}}/{STATE}"],
                    **self._upgrader.get("target", {}),
                },
                **{key: value for key, value in self._upgrader.items() if key != "target"},
            },
        }

    # ---- lifecycle --------------------------------------------------------------------------------------------------

    def start_program(self) -> None:
        """Start the program, as the service manager does at boot."""
        host = self._upgrader_host()
        host.services.start(host.service)

    def stop_program(self) -> None:
        """Stop the program. The agent keeps running."""
        host = self._upgrader_host()
        host.services.stop(host.service)

    def join(self, token_file: Path) -> None:
        """Run `beehive edge join` to obtain a certificate from the cloud's CA."""
        url = f"https://127.0.0.1:{self._cloud.https_port}"
        command(
            "edge",
            "join",
            "--cloud",
            url,
            "--node",
            self.name,
            "--token-file",
            str(token_file),
            "--config",
            self._config_file(),
        )

    def start_agent(self) -> None:
        """Start `beehive --mode edge`. This can be called again after `agent.kill()`."""
        arguments = (*COMMAND, "--mode", "edge", "--config", self._config_file())
        self.agent = Child(self.name, arguments, self.directory / "agent.log")

    def end(self) -> None:
        """Stop the agent, the program, and keadm if it is still running."""
        if self.agent:
            self.agent.end()
        self._kill_services()

    def boot(self) -> None:
        """Simulate a boot by starting the program, if possible, and the agent."""
        with contextlib.suppress(BeehiveError):
            self.start_program()
        self.start_agent()

    def begin_boot(self) -> None:
        """Give the host a new boot ID, and clear what a boot clears. Only a host with such an ID can be rebooted."""
        for name in (_REBOOT_REQUIRED, REBOOT_REQUEST):
            (self.directory / name).unlink(missing_ok=True)
        self._write(BOOT_ID, str(uuid.uuid4()))

    def require_reboot(self) -> None:
        """Ask for a reboot, as Debian's kernel packages do."""
        self._write(_REBOOT_REQUIRED, "")

    def cut_power(self) -> None:
        """Simulate a power loss by killing the agent, keadm, the program and their supervisors."""
        if self.agent:
            self.agent.kill()
        self._kill_services()

    def processes(self) -> list[int]:
        """Return the IDs of the processes that this host's service manager started, with their descendants."""
        return _session_members(self._sessions())

    def _sessions(self) -> set[int]:
        """Return the sessions of the supervisors and services in the service manager's state files.

        Each supervisor starts a session of its own. The recorded start time shows whether an ID has been reused.
        """
        sessions = set()
        for file in self._upgrader_host().layout.running.glob("*.json"):
            with contextlib.suppress(OSError, ValueError):
                state = json.loads(file.read_bytes())
                for pid, ticks in ((state["keeper"], state["keeper_ticks"]), (state.get("pid"), state.get("ticks"))):
                    if pid and ticks and start_ticks(pid) == ticks:
                        sessions.add(os.getsid(pid))
        return sessions

    def _kill_services(self) -> None:
        """Kill the host's services. Repeat until none is left, because one may have been starting another."""
        sessions: set[int] = set()
        for _ in range(100):
            sessions |= self._sessions()
            pids = _session_members(sessions)
            if not pids:
                return
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            time.sleep(0.05)

    # ---- observed state ---------------------------------------------------------------------------------------------

    def reported_version(self) -> str:
        """Return the program's `--version` output, or an empty string if that fails."""
        executable = self.directory / EXECUTABLE
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            done = subprocess.run((executable, "--version"), capture_output=True, text=True, timeout=10, check=True)
            return done.stdout.strip()
        return ""

    def configuration(self) -> str:
        """Return the content of the program's configuration file."""
        return (self.directory / CONFIG).read_text(encoding="utf-8")

    def starts(self) -> list[str]:
        """Return the version of each start of the program, in order, from its log."""
        with contextlib.suppress(FileNotFoundError):
            text = (self.directory / STATE / "starts.log").read_text(encoding="utf-8")
            return [line.split()[0] for line in text.splitlines()]
        return []

    def is_connected(self) -> bool:
        """Return whether the agent has a session with the cloud."""
        address = (self.directory / "var/lib/beehive/admin.address").read_text(encoding="utf-8").strip()
        return http_get(f"http://{address}/readyz", timeout=5).status_code == 200

    def is_upgrading(self) -> bool:
        """Return whether keadm has a record without a result, meaning that it is replacing or verifying the binary."""
        for path in (self.directory / "var/lib/beehive/upgrader/records").glob("*.json"):
            with contextlib.suppress(OSError, ValueError):
                if json.loads(path.read_bytes()).get("verdict") is None:
                    return True
        return False

    def is_rebooting(self) -> bool:
        """Return whether keadm has asked for the host to be shut down and booted again."""
        return (self.directory / REBOOT_REQUEST).exists()

    def runs(self) -> bool:
        """Return whether the service manager reports the program as active."""
        host = self._upgrader_host()
        return host.services.status(host.service).active

    # ---- internals --------------------------------------------------------------------------------------------------

    def _upgrader_host(self) -> UpgraderHost:
        text = json.dumps({"upgrader": self.settings()["upgrader"]})
        return UpgraderHost(load({"upgrader": Config}, Source(self.name, text))["upgrader"])

    def _config_file(self) -> str:
        return str(self.directory / "edge.yaml")

    def _write(self, name: str, text: str) -> None:
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")


def _session_members(sessions: set[int]) -> list[int]:
    """Return the IDs of the live processes in these sessions."""
    pids = []
    for pid in (int(entry.name) for entry in Path("/proc").iterdir() if entry.name.isdigit()):
        with contextlib.suppress(OSError):
            if os.getsid(pid) in sessions and start_ticks(pid):
                pids.append(pid)
    return pids
