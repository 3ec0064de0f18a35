"""A host with in-memory services and text files as binaries, fast enough to test thousands of interruptions."""

import math
from collections.abc import Callable
from pathlib import Path

import msgspec

from beehive.config import Duration
from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.attempt.record import Plan, Record
from modules.upgrader.config import Config, Probe, Probing, Target
from modules.upgrader.host.files import Files
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.services.service import Service, Status, Unit
from tests.support.fakes.sqlite_data import migrate

OLD, NEW = "v1.22.0", "v1.23.0"
FILE = Target(probes=(Probe(name="healthz", tcp="memory:1"),))
PROBING = Probing(timeout=Duration(0), period=Duration(0.001), failure_threshold=1)
TREE = Target(
    link="/usr/local/lib/edgecore/current",
    tool_link="/usr/local/lib/edgecore/tool",
    executable="/usr/local/lib/edgecore/current/edgecore",
)

KUBELET = msgspec.structs.replace(FILE, database="")
"""A target without a database, which is replaced while it runs and then restarted."""

K3S = Target(
    executable="/usr/local/bin/k3s",
    image_path="/bin/k3s",
    runs_from=("/var/lib/rancher/k3s/data/*/bin/k3s",),
    config="/etc/rancher/k3s/config.yaml",
    database="",
    service="k3s-agent",
)
"""A target like K3s, which runs from a copy of its binary and whose data Beehive does not back up."""


def data_of(layout: Layout) -> Path:
    """Return the path of the service's data, whether or not Beehive backs it up."""
    return layout.database or layout.root / "var/lib/rancher/k3s/data.db"


def lay_tree(directory: Path, text: str) -> None:
    """Write a program that consists of several files, each of which names its version."""
    (directory / "lib" / "deep").mkdir(parents=True)
    (directory / "edgecore").write_text(text)
    (directory / "edgecore").chmod(0o750)
    (directory / "lib" / "part").write_text(text.split(maxsplit=1)[0])
    (directory / "lib" / "deep" / "part").write_text(text.split(maxsplit=1)[0])
    (directory / "lib" / "same").symlink_to("part")


class Killed(BaseException):
    """Raised to simulate the sudden death of keadm."""


class KillableFiles(Files):
    """A `Files` that counts the steps that change the disk, and raises Killed before step `kill_before`."""

    def __init__(self) -> None:
        self.steps: list[str] = []
        self.kill_before = -1

    def _step(self, what: str) -> None:
        if len(self.steps) == self.kill_before:
            self.kill_before = -1
            raise Killed(what)
        self.steps.append(what)

    def write(self, path: Path, data: bytes, mode: int) -> None:
        self._step(f"begin write {path.name}")
        path.write_bytes(data[: len(data) // 2])
        self._step(f"write {path.name}")
        super().write(path, data, mode)

    def copy(self, source: Path, target: Path, like: Path | None = None) -> None:
        self._step(f"begin copy {target.name}")
        target.write_bytes(source.read_bytes()[:3])
        self._step(f"copy {target.name}")
        super().copy(source, target, like)

    def make(self, path: Path, build: Callable[[Path], None]) -> None:
        self._step(f"make {path.name}")
        super().make(path, build)

    def link(self, path: Path, target: str) -> None:
        self._step(f"link {path.name}")
        super().link(path, target)

    def hard_link(self, source: Path, path: Path) -> None:
        self._step(f"link {path.name}")
        super().hard_link(source, path)

    def rename(self, source: Path, target: Path) -> None:
        self._step(f"rename {target.name}")
        super().rename(source, target)

    def sync(self, directory: Path) -> None:
        self._step(f"sync {directory.name}")
        super().sync(directory)

    def sync_all(self) -> None:
        self._step("sync all")
        super().sync_all()

    def remove(self, path: Path) -> None:
        self._step(f"remove {path.name}")
        super().remove(path)


class MemoryServices:
    """A fake manager of one service. The service runs the text that its binary had at start, and fails on `crash`."""

    def __init__(self, files: KillableFiles) -> None:
        self._files = files
        self.root = Path()
        self.enablement = "enabled"
        self.executable = Path()
        self.database = Path()
        self.running = ""
        self.starts: list[str] = []
        self.launched: list[str] = []
        self.in_vain: list[str] = []
        """The versions whose next start fails before changing anything, as when a port is still in use."""
        self.serving = False
        """Whether the running version passes its probes. One whose manner is `deaf` runs but never does."""
        self.dependent = ""
        """The state of a unit that requires the service: `running`, `stopped`, or empty if there is none."""
        self.reboots = 0
        self._last = Status()

    def start(self, service: Service) -> None:
        self._files._step(f"start {service.name}")
        if not self.running:
            self.boot()

    def launch(self, service: Service) -> None:
        self.launched.append(service.name)

    def boot(self) -> None:
        """Start the service, as the host does at boot."""
        version, _, manner = self.executable.read_text().partition(" ")
        self.starts.append(version)
        if version in self.in_vain:
            self.in_vain.remove(version)
            self._last = Status(exit_code=1, lasted=0.2)
            return
        if manner == "crash":
            self._last = Status(exit_code=1, lasted=0.3)
        else:
            self.running, self.serving = version, manner != "deaf"
        if manner != "good":  # even a version that crashes migrates the data first
            migrate(self.database, version)

    def stop(self, service: Service) -> Status:
        self._files._step(f"stop {service.name}")
        self.running = ""
        self.dependent = self.dependent and "stopped"
        return self.status(service)

    def restart(self, service: Service) -> None:
        self.stop(service)
        self.start(service)

    def dependents(self, service: Service) -> tuple[str, ...]:
        del service
        return ("dependent.service",) if self.dependent == "running" else ()

    def launch_units(self, names) -> None:
        assert names == ("dependent.service",)
        self._files._step("start dependent")
        self.dependent = "running"

    def status(self, service: Service) -> Status:
        del service
        status = Status(active=True, pid=1) if self.running else self._last
        return msgspec.structs.replace(status, run=str(len(self.starts)))

    def ends(self, service: Service, boot=None):
        del service
        return ()

    def log_tail(self, service: Service, lines: int) -> list[str]:
        del service, lines
        return ["cannot open database: schema 9"]

    def forget(self, service: Service) -> None:
        del service

    def unit(self, service: Service) -> Unit:
        """Return the unit's files from systemd's directory, and its enablement."""
        place = self.root / "etc/systemd/system" / f"{service.name}.service"
        found = [place, *sorted(place.with_name(f"{place.name}.d").glob("*.conf"))] if place.is_file() else []
        return Unit(tuple(f"/{file.relative_to(self.root)}" for file in found), self.enablement if found else "")

    def reload(self) -> None:
        self._files._step("reload")

    def enable(self, service: Service, *, at_boot: bool) -> None:
        self._files._step(f"{'enable' if at_boot else 'disable'} {service.name}")
        self.enablement = "enabled" if at_boot else "disabled"

    def starts_at_boot(self, service: Service) -> bool:
        return self.enablement == "enabled"

    def reboot_blockers(self) -> list[str]:
        """Return the lines of the file `inhibitors`, which a hook can write."""
        path = self.root / "inhibitors"
        return path.read_text().splitlines() if path.exists() else []

    def reboot(self) -> None:
        """End keadm and the service. The test then boots the host."""
        self._files._step("reboot")
        self.reboots += 1
        self.running = ""
        raise Killed("reboot")

    def is_shutting_down(self) -> bool:
        return False


class MemoryHost(Host):
    """A host whose binary is a text file. The first word of the text is its version."""

    power_cuts = 0

    def __init__(
        self,
        root: Path,
        new: str = f"{NEW} good",
        database: str | None = "data of the owner",
        target: Target = FILE,
    ) -> None:
        self.disk = KillableFiles()
        self.memory = MemoryServices(self.disk)
        config = Config(root=str(root), soak=Duration(0), start_timeout=Duration(1), probing=PROBING, target=target)
        super().__init__(config, files=self.disk, services=self.memory)
        assert self.layout.config
        data = data_of(self.layout)
        artefact = self.layout.started(NEW)
        if self.layout.link:
            lay_tree(self.layout.link.with_name("0-installed"), f"{OLD} good")
            for link in (self.layout.link, self.layout.tool_link):
                assert link
                link.symlink_to("0-installed")
            lay_tree(self.layout.artefact(NEW), new)
        for path in (self.layout.executable, self.layout.config, data, artefact):
            path.parent.mkdir(parents=True, exist_ok=True)
        self.layout.executable.write_text(f"{OLD} good")
        self.layout.executable.chmod(0o750)
        self.layout.config.write_text("kind: EdgeCore\n")
        if database is not None:
            data.write_text(database)
        artefact.write_text(new)
        self.memory.root = root
        self.memory.executable, self.memory.database = self.layout.executable, data
        self.memory.boot()

    def boot(self) -> str:
        return f"boot {self.memory.reboots + self.power_cuts}"

    def installed(self) -> str:
        return self.layout.executable.read_text().split()[0]

    def running(self, status: Status) -> str:
        if not self.runs_program(status):
            raise RejectedError("another program runs")
        return self.memory.running

    def runs_program(self, status: Status) -> bool:
        if self.layout.runs_from:  # the process runs a copy, whose file does not show its version
            return bool(self.memory.running)
        return self.memory.running == self.installed()

    def runs_installed(self, status: Status) -> bool:
        return status.active and self.memory.running == self.installed()

    def age(self, status: Status) -> float:
        return math.inf

    def prober(self, status: Status):
        def run(_probe):
            if not (self.memory.running and self.memory.serving):
                raise UnavailableError("Connection refused")

        return run

    def plan(self) -> Plan:
        """Build the plan for an upgrade from the old version to the new one."""
        return Plan(
            job="north",
            uid="6b1f",
            attempt=0,
            from_version=OLD,
            to_version=NEW,
            old_digest=self.program.digest(),
            new_digest=self.program.digest_of(self.layout.artefact(NEW)),
            backup=OLD,
        )

    def record(self) -> Record:
        """Build the record with which keadm's first run starts."""
        return Record(plan=self.plan())
