"""A simulated host with a user's own service, whose writes a test supplies. It also runs on the source of 0.5.0."""

import shutil
import uuid
from pathlib import Path

from msgspec.structs import replace

from beehive.api.objects.remarks.codes import RemarkCode
from beehive.config import Duration
from modules.upgrader.attempt.record import all_records
from modules.upgrader.attempt.remarks import ON_PROCESSES, ON_SETTINGS, all_remarks
from modules.upgrader.config import Config, Limits, Target
from modules.upgrader.host.host import Host
from modules.upgrader.host.services.service import Status, Unit
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.versions import planning
from tests.support.fakes.memory_host import PROBING, KillableFiles, MemoryHost, MemoryServices

FIRST, SECOND, THIRD = "v1.0.0", "v1.1.0", "v1.2.0"
UNIT_DIRECTORIES = ("etc/systemd/system.control", "etc/systemd/system", "usr/lib/systemd/system")


def put(path: Path, content: str | bytes = "") -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return path


def last_notes(host) -> list[str]:
    """Return the remarks on paths that the host's last attempt has added to its result."""
    remarks = all_remarks(host.layout, list(all_records(host.layout).values())[-1])
    others = (*ON_PROCESSES, *ON_SETTINGS, RemarkCode.IGNORED_PROBES)
    return [str(remark) for remark in remarks if remark.code not in others]


class BrokerServices(MemoryServices):
    """Calls `on_stop` as a running version stops, and `on_crash` before a bad release exits."""

    on_stop = on_crash = staticmethod(lambda: None)

    def boot(self):
        version, _, manner = self.executable.read_text().partition(" ")
        self.starts.append(version)
        if manner == "crash":
            self.on_crash()
            self._last = Status(exit_code=1, lasted=0.3)
        else:
            self.running, self.serving = version, True

    def stop(self, service):
        if self.running:
            self.on_stop()
        return super().stop(service)

    def unit(self, service):
        places = [self.root / one / f"{service.name}.service" for one in UNIT_DIRECTORIES]
        main = [place for place in places if place.is_file()][:1]
        drop_ins = {one.name: one for place in reversed(places) for one in Path(f"{place}.d").glob("*.conf")}
        files = tuple(f"/{one.relative_to(self.root)}" for one in (*main, *sorted(drop_ins.values())))
        return Unit(files, self.enablement) if main else Unit()


class Broker(MemoryHost):
    """The host. It installs the first version unless there is a program."""

    def __init__(self, root: Path, disk=None, **settings):
        defaults = {"service": "broker", "executable": "/usr/bin/broker", "config": "", "database": "", "probes": ()}
        target = Target(name="broker", **defaults | settings)
        config = Config(
            root=str(root),
            soak=Duration(0),
            start_timeout=Duration(1),
            probing=PROBING,
            target=target,
            limits=Limits(reserve_bytes=1 << 20),
        )
        self.memory = BrokerServices(disk or KillableFiles())
        Host.__init__(self, config, files=disk, services=self.memory)
        self.memory.root, self.memory.executable = root, self.layout.executable
        if not self.layout.executable.exists():
            put(self.layout.executable, f"{FIRST} good").chmod(0o755)
        self.files.directory(self.layout.etc)
        self.memory.boot()

    def stage(self, version, manner="good"):
        """Return the plan of an upgrade to a release that is `good`, or that will `crash`."""
        shutil.rmtree(self.layout.upgrade(version), ignore_errors=True)
        put(self.layout.started(version), f"{version} {manner}").chmod(0o755)
        digest = self.program.digest_of(self.layout.artefact(version))
        return planning.manual_upgrade(self, self._uid(), self.installed(), version, digest)

    def upgrade(self, version=SECOND, manner="good"):
        return run_attempt(self, self.stage(version, manner))

    def roll_back(self, version=FIRST, **of_plan):
        return run_attempt(self, replace(planning.rollback(self, self._uid(), self.installed(), version), **of_plan))

    def _uid(self):
        return uuid.uuid4().hex
