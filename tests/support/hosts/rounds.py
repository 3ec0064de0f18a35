"""Helpers for running consecutive upgrades on one booted host, each as a separate attempt."""

import os
from pathlib import Path

from modules.clients.file_digests import digest_of
from modules.upgrader.attempt.record import open_records
from tests.support.hosts.database import damage
from tests.support.hosts.edge import NEW, OLD, Edge
from tests.support.servers.standins import standin
from tests.support.tools.waiting import wait_until

BLOCK = 4096


class Rounds:
    """A series of upgrades that alternates between `OLD` and `NEW`."""

    def __init__(self, host: Edge) -> None:
        self.host = host
        self.number = 0

    @property
    def next(self) -> str:
        """Return the version that is not currently running."""
        return NEW if self.host.running() == OLD else OLD

    def ask(self, program: Path | None = None, version: str = "") -> str:
        """Request the next version, by default with a working binary, and return that version."""
        version = version or self.next
        program, host, self.number = program or standin(version), self.host, self.number + 1
        host.offer(program, version)
        uid = f"{self.number:08x}-0000-4000-8000-000000000000"
        host.ask(program, uid=uid, old_version=host.running(), version=version)
        return version

    def upgrade(self) -> None:
        """Upgrade to the next version and assert that it succeeds."""
        version = self.ask()
        self.host.upgrade()
        record = self.host.until_result()
        assert record.result
        assert (record.result.step, record.result.ok) == ("Upgrade", True), f"{record} {self.host.explain()}"
        assert self.host.running() == version


def is_idle(host: Edge) -> bool:
    """Return whether neither keadm nor recovery is running. The attempt may still have no result."""
    busy = {"active", "activating", "deactivating"}
    return not {host.state(host.unit), host.state("beehive-recover.service")} & busy


def host_problems(host: Edge) -> str:
    """Describe the problems of an idle host, or return an empty string if it runs an intact version."""
    wait_until(host.running, "the target runs", 20, seen=host.explain)
    runs, layout = host.running(), host.layout
    places = (layout.executable.parent, layout.records, layout.etc, layout.backups, layout.upgrades)
    left = [path.name for place in places if place.is_dir() for path in place.glob(".*")]
    problems = [
        "" if digest_of(layout.executable) == digest_of(standin(runs)) else f"{runs} runs, another lies on the disk",
        "a lock is left" if layout.lock.exists() else "",
        damage(layout.database),
        f"left behind: {left}" if left else "",
        f"open: {list(open_records(layout))}" if open_records(layout) else "",
    ]
    return "; ".join(problem for problem in problems if problem)


def unit_list(host: Edge) -> set[str]:
    """Return the names of all service, timer and path units. Other unit types come and go by themselves."""
    listed = host.machine.run("systemctl", "list-units", "--all", "--plain", "--no-legend").splitlines()
    return {name for line in listed if (name := line.split()[0]).partition(".")[2] in ("service", "timer", "path")}


def fill(host: Edge, leave: int) -> Path:
    """Fill the disk with one file, leaving `leave` blocks free. It allocates until failure, as statistics are
    inexact.
    """
    filler = host.machine.path("/filler")
    with filler.open("wb") as file:
        step = 1 << 13
        while step:
            try:
                os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, step * BLOCK)
            except OSError:
                step //= 2
        os.truncate(file.fileno(), max(0, os.fstat(file.fileno()).st_size - leave * BLOCK))
    return filler
