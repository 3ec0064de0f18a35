"""The cluster's network: namespaces joined by a bridge. Nothing connects it to the network of this machine."""

import subprocess
from collections.abc import Mapping
from pathlib import Path

from tests.support.servers.processes import Daemon

GATEWAY = "192.0.2.254"
"""The address of the control plane and of the image registry. Host number N has 192.0.2.N."""
PODS = "10.244.0.0/16"
SERVICES = "10.96.0.0/16"


class Namespace:
    """A network namespace. A sleeping process holds it, so it disappears with the tests however they end."""

    def __init__(self, name: str, directory: Path) -> None:
        self._directory = directory
        self._daemons = [Daemon(f"netns-{name}", ["unshare", "--net", "sleep", "infinity"], directory)]
        holder = self._daemons[0]
        holder.start(lambda: Path(f"/proc/{holder.pid}/comm").read_text() == "sleep\n")
        self.pid = holder.pid
        self.path = Path(f"/proc/{self.pid}/ns/net")
        assert self.path.readlink() != Path("/proc/self/ns/net").readlink()
        self.enter = ("nsenter", f"--net={self.path}")
        self.shell("ip link set lo up; echo 1 > /proc/sys/net/ipv4/ip_forward")

    def run(
        self, *argv: str | Path, stdin: str = "", environment: Mapping[str, str] | None = None, timeout: float = 330
    ) -> subprocess.CompletedProcess[str]:
        """Run a command in the namespace with a clean environment: no proxy setting of this machine applies."""
        clean = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": str(self._directory), "GOGC": "400"}
        clean |= environment or {}
        return subprocess.run(
            [*self.enter, *argv], input=stdin, env=clean, capture_output=True, text=True, timeout=timeout, check=False
        )

    def shell(self, script: str) -> None:
        """Run a shell script that must succeed."""
        done = self.run("sh", "-ec", script)
        assert done.returncode == 0, f"{script}: {done.stderr}"

    def start(self, name: str, *argv: str | Path) -> Daemon:
        """Start a server in the namespace; it is stopped by `close`."""
        clean = ("env", "-i", "GOGC=400", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", f"HOME={self._directory}")
        daemon = Daemon(name, [*self.enter, *clean, *argv], self._directory)
        self._daemons.append(daemon)
        daemon.start()
        return daemon

    def close(self) -> None:
        """Kill every server that was started here, and release the namespace."""
        for daemon in reversed(self._daemons):
            daemon.kill()


class Network(Namespace):
    """The namespace of the control plane, which holds the bridge and routes between the nodes' Pod networks."""

    def __init__(self, directory: Path) -> None:
        super().__init__("site", directory)
        self.shell(f"ip link add lan type bridge; ip address add {GATEWAY}/24 dev lan; ip link set lan up")
        self._hosts: list[Namespace] = []

    def add_host(self, name: str) -> tuple[int, Namespace]:
        """Connect a new namespace to the bridge, and return its number with it."""
        host = Namespace(name, self._directory)
        self._hosts.append(host)
        number = len(self._hosts)
        self.shell(
            f"ip link add host{number} type veth peer name eth0 netns {host.pid};"
            f"ip link set host{number} master lan up; ip route add 10.244.{number}.0/24 via 192.0.2.{number}"
        )
        host.shell(
            f"ip address add 192.0.2.{number}/24 dev eth0; ip link set eth0 up; ip route add default via {GATEWAY}"
        )
        return number, host

    def close(self) -> None:
        for host in self._hosts:
            host.close()
        super().close()
