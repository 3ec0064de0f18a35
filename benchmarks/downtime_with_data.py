"""`make bench NAME=downtime_with_data`: the downtime of a service with data against rsync's, and keadm's memory.

A booted host runs a service with 10,000 files and 1 GB, and rewrites 1 % of the files just before each stop. Downtime
lasts from that stop until the next process is ready. rsync's copy is up to date except for those files.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from benchmarks.measure import Goal, ratio, spread, table, write
from tests.support.hosts.edge import NEW, OLD, PYTHON
from tests.support.hosts.forge import HostFactory
from tests.support.hosts.packages import IMAGES, PROGRAM, DebHost
from tests.support.servers.images import OciLayout
from tests.support.servers.standins import standin
from tests.support.upgrader.broker import SECOND, Broker, put

FILES, SIZE, ROUNDS = 10_000, 100_000, 6
GOAL = Goal("upgrade / rsync", "upgrade", "stop, rsync, start", 1.0, at_least=False)
MEMORY_CASES, MAX_MEMORY = ((10, 100), (10, 100_000_000), (100_000, 100)), 150
"""The number and size of the files for each measurement of memory, and its bound in MB."""
_RSYNC = "rsync -a --fsync /srv/data/ /srv/copy/"
_CHANGE = f"""
import glob, os, random
for path in random.sample(glob.glob("/srv/data/*/*"), {FILES // 100}):
    with open(path, "r+b") as file:
        file.write(os.urandom({SIZE}))
"""
_UNIT = f"""[Unit]
StartLimitIntervalSec=0
[Service]
Type=notify
ExecStart={PROGRAM} --state=/var/lib/broker
ExecStartPost=/bin/sh -c 'date +%%s.%%N > /run/started'
ExecStop={PYTHON} /srv/change.py
ExecStop=/bin/sh -c 'date +%%s.%%N > /run/stopped'
"""


def lay_files(directory: Path, count: int, size: int) -> None:
    """Write files of random bytes, a hundred to a directory."""
    for number in range(count):
        put(directory / str(number // 100) / f"segment-{number:012}.log", os.urandom(size))


def install(host: DebHost, directory: Path) -> None:
    """Boot the host with the service and this machine's rsync. The data and both copies are on this machine's disk."""
    path, rsync = host.machine.path, shutil.which("rsync") or sys.exit("This benchmark needs rsync.")
    for place in ("/srv/data", "/srv/copy", "/etc/kubeedge/targets", "/var/lib/beehive/upgrader"):
        host.machine.shared[place] = directory / Path(place).name
        host.machine.shared[place].mkdir()
    lay_files(directory / "data", FILES, SIZE)
    for file in (rsync, *re.findall(r"=> (/\S+)", subprocess.check_output(["ldd", rsync], text=True))):
        if not os.path.lexists(path(file)):
            shutil.copy(file, path(file))
    shutil.copy(standin(OLD), path(PROGRAM))
    put(path("/srv/change.py"), _CHANGE)
    put(path("/etc/systemd/system/broker.service"), _UNIT)
    images = OciLayout(path(IMAGES))
    for version in (OLD, NEW):
        images.add(version, [{PROGRAM: standin(version)}])
    host.configure(install="file", packages=None, database="/srv/data")
    host.machine.boot()
    host.shell("systemctl start broker")


def downtime(host: DebHost, command: str) -> float:
    """Run a command on the host, and return the seconds for which its service was down."""
    host.shell(f"{_RSYNC}; sync -f /srv/data; sleep 2")
    host.shell(command)
    stopped, started = map(float, host.shell("cat /run/stopped /run/started").split())
    return started - stopped


def measure(directory: Path) -> dict[str, list[float]]:
    """Return the downtime of each round's upgrade, and of its stop, copy and start."""
    host, upgrades, copies = DebHost(HostFactory(directory / "hosts")), [], []
    try:
        install(host, directory)
        for turn in range(ROUNDS):
            upgrades.append(downtime(host, f"beehive keadm upgrade edge --force --toVersion {(NEW, OLD)[turn % 2]}"))
            copies.append(downtime(host, f"systemctl stop broker; {_RSYNC}; systemctl start broker"))
    finally:
        host.machine.remove()
    return {"upgrade": upgrades, "stop, rsync, start": copies}


def peak_memory(count: int, size: int) -> float:
    """Return the peak in MB of a process that runs keadm's attempts on a simulated host with these files."""
    with tempfile.TemporaryDirectory(prefix="beehive-bench-") as root:
        lay_files(Path(root, "srv/data"), count, size)
        code = f"from benchmarks.downtime_with_data import run_attempts; run_attempts({root!r})"
        return int(subprocess.check_output([sys.executable, "-c", code])) * 1024 / 1e6


def run_attempts(root: str) -> None:
    """Roll back a release that deletes all data, and print this process's peak memory in KiB."""
    host = Broker(Path(root), database="/srv/data")
    host.memory.on_crash = lambda: shutil.rmtree(f"{root}/srv/data")
    assert host.upgrade(SECOND, "crash").code == "RolledBack"
    assert SECOND in host.memory.starts
    print(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0])


def main() -> None:
    """Measure, and print the table."""
    with tempfile.TemporaryDirectory(prefix="beehive-bench-") as name:
        seconds = measure(Path(name))
    result = ratio(GOAL, seconds)
    rows = [[f"{case}, seconds", str(spread(values)), ""] for case, values in seconds.items()]
    rows.append([GOAL.text, str(result), f"at most {GOAL.bound}: {'met' if GOAL.reached(result.median) else 'missed'}"])
    for count, size in MEMORY_CASES:
        peak = peak_memory(count, size)
        verdict = f"under {MAX_MEMORY}: {'met' if peak < MAX_MEMORY else 'missed'}"
        rows.append([f"keadm's MB, {count:,} files of {size:,} bytes", f"{peak:.0f}", verdict])
    print(table(["service with data", "median [range]", "goal"], rows))
    write("downtime_with_data", seconds)


if __name__ == "__main__":
    main()
