"""A test host that systemd-nspawn boots from a mounted disk image, with simulated power loss."""

import contextlib
import os
import shutil
import signal
import subprocess
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.support.hosts import groups, remains
from tests.support.hosts.network import Network
from tests.support.hosts.root import HostsError
from tests.support.servers import secret_leaks
from tests.support.tools.waiting import wait_until

_BOOT = 60.0
_END = 20.0
_ENVIRONMENT = ("/usr/bin/env", "-i", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root")


class Machine:
    """One test host, kept in its own `directory`. `binds` maps paths in the host to read-only local paths."""

    def __init__(
        self, directory: Path, image: Path, binds: Mapping[str, Path] | None = None, *, move: bool = False
    ) -> None:
        self.directory = directory
        self.disk = directory / "disk.img"
        self.root = directory / "root"
        self.binds = dict(binds or {})
        self.shared: dict[str, Path] = {}
        """Writable bind mounts, from paths in the host to local paths. Their content is not on the host's disk."""
        self.network: Network | None = None
        """The host's network namespace, which `remove` closes. If None, the host shares this machine's network."""
        self.options: list[str] = []
        """Additional options for systemd-nspawn, such as a network namespace to boot in."""
        self.name = f"beehive-{uuid.uuid4().hex[:12]}"
        self._nspawn: subprocess.Popen[bytes] | None = None
        self._leader = 0
        directory.mkdir(parents=True, exist_ok=True)
        if move:
            image.replace(self.disk)
        else:
            copy_image(image, self.disk)

    # ---- Disk -------------------------------------------------------------------------------------------------------

    def enlarge(self) -> None:
        """Grow the disk to 4 GiB before it is mounted. The image stays sparse."""
        _do(["resize2fs", "-f", str(self.disk), "4G"])

    def mount(self) -> Path:
        """Mount the disk if necessary and return the mount point."""
        if not os.path.ismount(self.root):
            self.root.mkdir(exist_ok=True)
            # The long commit interval ensures that, during a test, only an fsync commits the journal.
            _do(["mount", "-o", "loop,commit=300", str(self.disk), str(self.root)])
        return self.root

    def sync(self) -> None:
        """Flush the mounted file system to the disk image."""
        _do(["sync", "-f", str(self.root)])

    def unmount(self) -> None:
        """Unmount the disk, which flushes all writes to the image."""
        if os.path.ismount(self.root):
            wait_until(lambda: _works(["umount", str(self.root)]), "its disk is let go", _END)

    # ---- Power ------------------------------------------------------------------------------------------------------

    def boot(self) -> None:
        """Power on and wait until systemd has finished booting."""
        self.power_on()
        wait_until(self.has_booted, f"{self.directory.name} boots", _BOOT, seen=self._console)

    def power_on(self) -> None:
        """Start booting without waiting."""
        self.mount()
        binds = [f"--bind-ro={here}:{there}" for there, here in self.binds.items()]
        binds += [f"--bind={here}:{there}" for there, here in self.shared.items()]
        command = ["systemd-nspawn", "-q", "-D", str(self.root), "--boot", "--register=no", "--keep-unit"]
        enter = ["/bin/sh", "-c", groups.ENTER, "sh"]
        places = " ".join(str(group) for group in groups.make(self.name))
        with (self.directory / "console.log").open("ab") as console:
            self._nspawn = subprocess.Popen(
                [
                    *enter,
                    *self._in_network(),
                    *command,
                    *self.options,
                    "--console=pipe",
                    "-M",
                    self.name,
                    "--link-journal=no",
                    *binds,
                ],
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                env=os.environ | {"GROUPS_OF_HOST": places},
                start_new_session=True,
            )
        self._leader = 0
        self._write_down()

    def has_booted(self) -> bool:
        """Return whether systemd has finished booting. The result is False while systemd is unreachable."""
        assert self._nspawn is not None
        if self._nspawn.poll() is not None:
            raise HostsError(f"systemd-nspawn ended with code {self._nspawn.returncode}: {self._console()}")
        if not self._leader:
            self._leader = _child_of(self._nspawn.pid)
            self._write_down()
        if not self._leader:
            return False
        return self.try_run("systemctl", "is-system-running", "--wait").stdout.strip() in ("running", "degraded")

    def has_gone_down(self) -> bool:
        """Return whether the host has shut itself down since it was booted."""
        return self._nspawn is not None and self._nspawn.poll() is not None

    def until_it_reboots(self, seconds: float = 120.0) -> None:
        """Wait until the host has gone down for a reboot. It stays down until `boot` is called."""
        assert self._nspawn is not None
        wait_until(lambda: self._nspawn.poll() is not None, "the host goes down", seconds, seen=self._console)
        assert self._nspawn.returncode == 133, "systemd-nspawn reports a reboot with this exit code"
        self._leader = 0
        self._kill()

    def _write_down(self) -> None:
        """Record the host's PIDs, so that a later session can stop it if this one is aborted."""
        assert self._nspawn is not None
        ours = [pid for pid in (self._nspawn.pid, self._leader) if pid]
        remains.record_process(self.directory / remains.HOST, *ours, name=self.name)

    def pull_the_plug(self) -> None:
        """Simulate a power loss, discarding all writes that have not reached the disk."""
        self._kill()
        beside = self.directory / "cut.img"
        copy_image(self.disk, beside)  # Copy first, because unmounting would flush the lost writes.
        self.unmount()
        beside.replace(self.disk)

    def snapshot(self, image: Path) -> None:
        """Copy the disk as a power loss would leave it now. The host's processes are stopped during the copy."""
        stopped = self._stop_all()
        try:
            copy_image(self.disk, image)
        finally:
            for pid in stopped:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGCONT)

    def _stop_all(self) -> list[int]:
        """Stop all of the host's processes and return their PIDs. Disk I/O in progress completes first."""
        stopped: list[int] = []
        while running := [pid for pid, state in _processes_of(self._leader) if state not in "TtZX"]:
            for pid in running:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGSTOP)
            stopped += running
        return stopped

    def shut_down(self) -> None:
        """Shut the host down cleanly."""
        if self._leader:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._leader, signal.SIGRTMIN + 4)  # This signal makes systemd power off.
            assert self._nspawn is not None
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._nspawn.wait(_END)
        self._kill()

    def remove(self) -> None:
        """Stop and delete the host. Raises HostsError if one of its secrets appears in its journal or a log."""
        self._kill()
        leaks = self._leaked_secrets()
        self.unmount()
        if self.network:
            self.network.close()
        shutil.rmtree(self.directory)
        if leaks:
            raise HostsError("a secret got into a log:\n  " + "\n  ".join(leaks))

    def _leaked_secrets(self) -> list[str]:
        places = [self.root / place for place in ("etc/beehive", "var/lib/beehive", "root")]
        known = {secret: path for place in places for secret, path in secret_leaks.secrets(place).items()}
        if not known:
            return []
        journal = subprocess.run(["journalctl", "-q", "-o", "cat", "-D", self.root / "var/log/journal"],
                                 capture_output=True, check=False)  # fmt: skip
        texts = [
            ("its journal", journal.stdout),
            *secret_leaks.logs(self.root / "var/log"),
            *secret_leaks.logs(places[1]),
        ]
        return secret_leaks.find_leaks(known, texts)

    def _kill(self) -> None:
        if self._nspawn is None:
            return
        # Kill the host's processes first, because they would survive nspawn and could no longer be found.
        wait_until(self._is_dead, "the host ends", _END)
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._nspawn.wait(_END)  # Let nspawn clean up.
        self._nspawn.kill()
        self._nspawn.wait()
        self._nspawn, self._leader = None, 0
        groups.remove(groups.make(self.name))

    def _is_dead(self) -> bool:
        assert self._nspawn is not None
        inside = _descendants_of(self._nspawn.pid)
        for pid in inside:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        if not inside and not self._leader:  # nspawn has not started the host yet.
            self._nspawn.kill()
        return not inside and (self._leader > 0 or self._nspawn.poll() is not None)

    # ---- Commands inside the host -----------------------------------------------------------------------------------

    def try_run(self, *command: str, timeout: float = 60.0) -> subprocess.CompletedProcess[str]:
        """Run a command in the host as root, and return the completed process."""
        enter = ("nsenter", "-t", str(self._leader), "-m", "-u", "-i", "-p", "-n", "-r", "-w")
        return subprocess.run(
            [*enter, *_ENVIRONMENT, *command],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=timeout,
            check=False,
        )

    def alone(self, *command: str, timeout: float = 120.0) -> subprocess.CompletedProcess[str]:
        """Run a command on the host's disk without booting systemd. The host must be off."""
        self.mount()
        binds = [f"--bind-ro={here}:{there}" for there, here in self.binds.items()]
        nspawn = ["systemd-nspawn", "-q", "-D", str(self.root), "--as-pid2", "--register=no", "--keep-unit"]
        return subprocess.run(
            [*nspawn, "--console=pipe", "-M", self.name, *binds, *command],
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout, check=False,
        )  # fmt: skip

    def begin(self, *command: str) -> subprocess.Popen[bytes]:
        """Start a command in the host. The caller must end it."""
        enter = ("nsenter", "-t", str(self._leader), "-m", "-u", "-i", "-p", "-n", "-r", "-w")
        null = subprocess.DEVNULL
        return subprocess.Popen([*enter, *_ENVIRONMENT, *command], stdin=null, stdout=null, stderr=null)

    def run(self, *command: str, timeout: float = 60.0) -> str:
        """Run a command in the host and return its output. Raises HostsError if it fails."""
        done = self.try_run(*command, timeout=timeout)
        if done.returncode:
            raise HostsError(f"{' '.join(command)} ended with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def show(self, unit: str, *properties: str) -> dict[str, str]:
        """Return the given systemd properties of a unit."""
        text = self.run("systemctl", "show", f"--property={','.join(properties)}", unit)
        return dict(line.split("=", 1) for line in text.splitlines() if "=" in line)

    def path(self, place: str) -> Path:
        """Return the local path of a file in the host. The disk must be mounted."""
        return self.root / place.lstrip("/")

    def kill_main(self, unit: str) -> None:
        """Send SIGKILL to a unit's main process."""
        self.run("systemctl", "kill", "--kill-whom=main", "--signal=SIGKILL", unit)

    def journal(self, *arguments: str) -> str:
        """Return the last 6000 characters of the matching journal output."""
        return self.try_run("journalctl", "--no-pager", "-q", "-o", "short-precise", *arguments).stdout[-6000:]

    def _in_network(self) -> list[str]:
        return ["nsenter", f"--net={self.network.path}"] if self.network else []

    def _console(self) -> str:
        return (self.directory / "console.log").read_text(errors="replace")[-2000:]


def copy_image(source: Path, target: Path) -> None:
    """Copy a disk image, preserving holes."""
    _do(["cp", "--sparse=auto", "--reflink=auto", str(source), str(target)])


def _child_of(pid: int) -> int:
    """Return the PID of the host's systemd, which is a child of nspawn, or 0 if there is none yet."""
    with contextlib.suppress(OSError):
        for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            if Path(f"/proc/{child}/comm").read_text().strip() == "systemd":
                return int(child)
    return 0


def _descendants_of(pid: int) -> list[int]:
    """Return a process's descendants, each before its own children."""
    found: list[int] = []
    with contextlib.suppress(OSError):
        for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            found += [int(child), *_descendants_of(int(child))]
    return found


def _processes_of(leader: int) -> list[tuple[int, str]]:
    """Return the PID and /proc state of every process in the host."""
    space = os.readlink(f"/proc/{leader}/ns/pid")
    found = []
    for place in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if os.readlink(place / "ns/pid") == space:
                found.append((int(place.name), (place / "stat").read_text().rpartition(")")[2].split()[0]))
    return found


def _do(command: Sequence[str]) -> None:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        raise HostsError(f"{' '.join(command)} failed: {done.stderr.strip()}")


def _works(command: Sequence[str]) -> bool:
    return subprocess.run(command, capture_output=True, check=False).returncode == 0
