"""Generates hosts, takes them through releases and rollbacks, and lets rsync judge their whole file system.

`unshare --mount python -m tests.support.upgrader.generated_hosts DIRECTORY FIRST COUNT` needs root, and prints a line
for each seed that fails. It also runs on the source of 0.5.0.
"""

import contextlib
import importlib
import logging
import mmap
import os
import random
import shutil
import struct
import subprocess
import sys
import time
from pathlib import Path

from tests.support.upgrader.broker import FIRST, UNIT_DIRECTORIES, Broker, put

CAPABILITY = struct.pack("<5I", 0x02000001, 1 << 10, 0, 0, 0)
"""cap_net_bind_service=ep"""
_ACL_ENTRIES = ((1, 7, -1), (2, 5, 4321), (4, 5, -1), (0x10, 5, -1), (0x20, 0, -1))
ACL = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in _ACL_ENTRIES)
NAMES = (
    "broker",
    "manifest.json",
    "copies",
    "db",
    "db-wal",
    "db.failed",
    ".db.new",
    "a b\n%41",
    "é[*]",
    "\udcff",
    "n" * 255,
)
OWN = ("/etc/kubeedge", "/var/lib/beehive", "/var/log/kubeedge", "v1.[1-9].0-" + "[0-9a-f]" * 12)
"""Beehive's own directories. The last are the versions that it installs beside a link."""


def run(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True, errors="replace").stdout


def differences(copy, directory, *excluded):
    """Return what rsync would change to make the directory like the copy."""
    return run("rsync", "-aHAXOnci", "--delete", *(f"--exclude={one}" for one in excluded), f"{copy}/", f"{directory}/")


def below(path):
    """Return a path and all that it holds, without following symlinks."""
    inside = sorted(path.iterdir()) if path.is_dir() and not path.is_symlink() else ()
    return [path, *(one for child in inside for one in below(child))] if os.path.lexists(path) else []


def is_file(path):
    return path.is_file() and not path.is_symlink()


class Case:
    """One host. `data` has the places that its service may change, and `patterns` those whose content it owns."""

    has_hard_links = True

    def __init__(self, directory, seed):
        self.random, self.directory, self.root = random.Random(seed), directory, directory / "host"
        self.data, self.patterns, self.units, self.mounts, self.maps, self.history = [], [], [], [], [], []
        self.linked_outside = set()

    def chance(self, share):
        return self.random.random() < share

    # ---- The host ---------------------------------------------------------------------------------------------------

    def build(self):
        for name in ("etc/kubeedge", "var/lib/beehive", "var/log/kubeedge", *UNIT_DIRECTORIES):
            (self.root / name).mkdir(parents=True)
        for name in ("srv/other/db", "var/lib/db.failed", "var/lib/.db.new", "etc/default/.broker.new", "opt/.app.new"):
            put(self.root / name, "a neighbour")
        for name in ("etc/kubeedge", "var/lib/beehive"):
            if self.chance(0.2):
                self.mount(self.root / name, "-t", "tmpfs", "none")
        settings = self.program()
        if self.chance(0.8):
            settings["config"] = self.named(
                self.random.choice(("/etc/default/broker", "/etc/manifest.json", "/etc/db"))
            )
        self.configuration = list(self.data)
        if self.chance(0.7):
            settings["database"] = self.named(self.random.choice(("/var/lib/db", "/var/lib/broker")))
            if not self.data[-1].exists():  # The upgrade would be refused for a mistyped path.
                self.file(self.data[-1])
        files = [self.named(f"/srv/{number}/broker") for number in range(self.random.randrange(3))]
        if self.chance(0.5):
            self.patterns.append(self.tree(self.root / "var/spool/broker"))
            files.append("/var/spool/broker/*")
        if "database" in settings and self.chance(0.2):
            files.append(settings["database"] + self.random.choice(("", "/*", "/db")))
        self.unit()
        if self.has_hard_links:
            self.hard_links()
        self.settings = {**settings, "files": tuple(files)}
        self.host = Broker(self.root, **self.settings)

    def program(self):
        shapes = (("opt/broker", "broker-1"), ("opt/app/current", "releases/1"), ("opt/app/current", "../../srv/app"))
        if self.chance(0.6):
            self.replaced = self.random.choice(("/usr/bin/broker", "/usr/bin/broker-1"))
            self.decorate(put(self.root / self.replaced[1:], f"{FIRST} good"))
            if self.replaced.endswith("1"):
                (self.root / "usr/bin/broker").symlink_to("broker-1")
            return {}
        link, text = self.random.choice(shapes)
        home, self.replaced = (self.root / link).parent, f"/{link}"
        for name in ("broker-test", "v0.9.0-0123456789ab", "v0.8.0", text):
            self.decorate(put(home / name / "bin/broker", f"{FIRST} good"))
        (self.root / link).symlink_to(text)
        return {"link": f"/{link}", "executable": f"/{link}/bin/broker"}

    def unit(self):
        self.units.append(self.file(self.root / self.random.choice(UNIT_DIRECTORIES[1:]) / "broker.service"))
        for place in UNIT_DIRECTORIES:
            if self.chance(0.25):
                self.units.append(
                    self.file(self.root / place / "broker.service.d" / self.random.choice(("a.conf", "b.conf")))
                )

    def named(self, name):
        path = self.root / name[1:]
        path.parent.mkdir(parents=True, exist_ok=True)
        self.data.append(path)
        if self.chance(0.25):
            real = self.root / "mnt" / str(len(self.data))
            real.parent.mkdir(exist_ok=True)
            path.symlink_to(real if self.chance(0.5) else os.path.relpath(real, path.parent))
            self.data.append(path := real)
        if self.chance(0.45):
            self.tree(path)
        elif self.chance(0.85):
            self.file(path)
            if self.chance(0.15):
                self.mount(path, "--bind", self.file(self.directory / f"bound-{len(self.mounts)}"))
        return name

    def mount(self, path, *arguments):
        run("mount", *arguments, path)
        self.mounts.append(path)

    def tree(self, path, depth=2, may_mount=True):
        path.mkdir(parents=True)
        if may_mount and self.chance(0.2):
            self.mount(path, "-t", "tmpfs", "none")
        for name in self.random.sample(NAMES, self.random.randrange(6)):
            self.anything(path / name, depth - 1, may_mount)
        return self.decorate(path)

    def anything(self, path, depth=1, may_mount=False):
        if depth and self.chance(0.3):
            self.tree(path, depth, may_mount)
        elif self.chance(0.15):
            path.symlink_to("nowhere")
        elif self.chance(0.07) and path.name != "db":
            os.mkfifo(path)
        else:
            self.file(path)

    def file(self, path):
        put(path, self.random.randbytes(self.random.choice((0, 10, 10, 9000))))
        if self.chance(0.1):
            os.truncate(path, 1 << 20)
        return self.decorate(path)

    def decorate(self, path):
        if self.chance(0.4):
            os.chown(path, self.random.randrange(3) * 1000, self.random.randrange(3) * 1000)
        path.chmod(self.random.choice((0o755, 0o700, 0o550, 0o2770, 0o4755)))
        special = {"system.posix_acl_default": ACL} if path.is_dir() else {"security.capability": CAPABILITY}
        for name, value in {
            "trusted.note": self.random.randbytes(3),
            "system.posix_acl_access": ACL,
            **special,
        }.items():
            if self.chance(0.2):
                os.setxattr(path, name, value)
            elif name in os.listxattr(path):
                os.removexattr(path, name)
        return path

    def paths(self):
        inside = (one for place in self.patterns for one in below(place)[1:])
        return [*(one for place in self.data for one in below(place)), *inside]

    def written_paths(self):
        """Return what a healthy service changes. A change of its settings would be an edit, which a rollback keeps."""
        return [path for path in self.paths() if not any(map(path.is_relative_to, self.configuration))]

    def hard_links(self):
        for number, path in enumerate(filter(is_file, self.paths())):
            with contextlib.suppress(OSError):  # The other name may be on another file system.
                if path not in self.data and self.chance(0.2):
                    os.link(path, path.with_name(f"link-{number}"))
                if self.chance(0.1):
                    os.link(path, self.root / f"srv/other/link-{number}")
                    self.linked_outside.add((path.stat().st_dev, path.stat().st_ino))

    # ---- The service ------------------------------------------------------------------------------------------------

    def change(self, *, is_bad):
        """Change the data at random. Only a bad release changes a named path's type, its unit, or links to others."""
        changed = self.paths if is_bad else self.written_paths
        for _ in range(self.random.randrange(1, 8)):
            path = self.random.choice([*changed(), *self.patterns, *(self.data if is_bad else ()), None])
            if path is None:
                continue
            if path not in self.patterns and (is_bad or path not in self.data) and self.chance(0.4):
                self.replace(path, is_bad)
            elif is_file(path):
                self.random.choice((self.file, self.decorate, self.overwrite))(path)
            elif path.is_dir() and not path.is_symlink():
                self.anything(path / f"new-{self.random.getrandbits(32)}")
                if path not in self.patterns:
                    self.decorate(path)
        if is_bad and self.chance(0.4):
            self.file(self.random.choice(self.units))
            put(self.root / self.random.choice(UNIT_DIRECTORIES) / "broker.service.d/z.conf")

    def replace(self, path, is_bad):
        """Nothing could join a deleted file with its name outside the target again, so such files stay."""
        if any(
            one in self.mounts or (one.lstat().st_dev, one.lstat().st_ino) in self.linked_outside for one in below(path)
        ):
            return
        for one in reversed(below(path)):
            (os.rmdir if one.is_dir() and not one.is_symlink() else os.unlink)(one)
        if is_bad and self.chance(0.2):
            path.symlink_to(self.root / self.random.choice(("srv/other", "srv/other/db")))
        elif self.has_hard_links and self.chance(0.2):
            with contextlib.suppress(OSError, IndexError):
                os.link(self.random.choice(list(filter(is_file, self.written_paths()))), path)
        elif self.chance(0.6):
            self.anything(path)

    def overwrite(self, path):
        """Change the content, but neither the size nor the modification time."""
        before = path.stat()
        with path.open("r+b") as file:
            file.write(self.random.randbytes(min(before.st_size, 8)))
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))

    def serve(self):
        """Work for a while, and leave dirty pages mapped. A further write to those changes none of the file's times."""
        self.change(is_bad=False)
        for path in filter(is_file, self.written_paths()):
            if path.stat().st_size and self.chance(0.3):
                with path.open("r+b") as file:
                    self.maps.append(mmap.mmap(file.fileno(), 0))
                self.maps[-1][0] ^= 1
        time.sleep(0.03)

    def stop(self, copy):
        while self.maps:
            with self.maps.pop() as mapped:
                mapped[:4] = self.random.randbytes(4)
        self.change(is_bad=False)
        self.snapshot(copy, self.replaced, "/usr/bin/.broker*")

    def snapshot(self, copy, *excluded):
        run("rsync", "-aHAXI", "--delete", *(f"--exclude={one}" for one in (*OWN, *excluded)), f"{self.root}/", copy)

    # ---- The releases -----------------------------------------------------------------------------------------------

    def play(self):
        host, way_back = self.host, None
        host.memory.on_crash = lambda: self.change(is_bad=True)
        for number in range(1, self.random.randrange(3, 7)):
            step = self.random.choice(("good", "crash", *(("rollback",) * 2 if way_back else ())))
            self.history.append(step)
            before, copy = host.installed(), self.directory / f"copy-{number}"
            copy.mkdir()
            run("rsync", "-aAXR", f"{self.root}/.{self.replaced}", copy)
            self.serve()
            host.memory.on_stop = lambda copy=copy: self.stop(copy)
            if step == "rollback":
                (version, expected), way_back = way_back, (before, copy)
                result = host.roll_back(version)
            else:
                version, expected = f"v1.{number}.0" if step == "good" else before, copy
                result = host.upgrade(f"v1.{number}.0", step)
                way_back = (before, copy) if step == "good" else way_back
            assert (result.ok, host.memory.running) == (True, version), result.reason
            assert "nothing was changed" not in result.reason, result.reason
            found = differences(expected, self.root, *OWN, *([self.replaced] if step == "good" else ()))
            assert not found, found

    def close(self):
        for mapped in self.maps:
            mapped.close()
        for path in reversed(self.mounts):
            subprocess.run(["umount", "--lazy", path], check=False)
        shutil.rmtree(self.directory, ignore_errors=True)


def main(kind, directory, first, count):
    logging.disable()
    os.fsync = lambda _: None  # The power-cut sweeps cover durability.
    with contextlib.suppress(ImportError):  # Otherwise every file would be too new for its times to be trusted.
        importlib.import_module("modules.upgrader.host.pathset.save").SETTLED_NS = 20_000_000
    for seed in range(first, first + count):
        with contextlib.closing(kind(directory / str(seed), seed)) as case:
            case.build()
            try:
                case.play()
            except Exception as error:
                sys.stdout.write(f"seed {seed}, after {', '.join(case.history)}: {error!a:.600}\n")
                sys.stdout.flush()


if __name__ == "__main__":
    main(Case, Path(sys.argv[1]), *map(int, sys.argv[2:]))
