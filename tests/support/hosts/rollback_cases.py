"""Generates cases in which something happens to a booted host between the backup and the rollback.

The service comes from a file or from debs. rsync judges the host after the rollback, and again after a second boot.
Volumes are bind mounts of directories in `VOLUMES`, so they last through a boot and can be seen from outside.
"""

import json
import random
import shutil

from tests.support.hosts.edge import NEW, OLD
from tests.support.hosts.packages import IMAGES, PROGRAM, REPOSITORY
from tests.support.servers.images import OciLayout
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.broker import put
from tests.support.upgrader.generated_hosts import differences, run

OLDEST, USER = "v1.21.0", 4242
HOME = "/srv/case"
"""The directory that rsync judges, together with `CONFFILES`."""
DATA, SPOOL, VOLUMES, OF_ROOT = (f"{HOME}/{name}" for name in ("data", "spool", "volumes", "of-root"))
CONFFILES = "/etc/broker.d"
_CONTROL = "/srv/control"
_IMAGE = "registry.example/broker"
_START = f"""#!/bin/sh
if [ -e {_CONTROL}/release ] && {PROGRAM} --version | grep -q {NEW}; then
  mv {_CONTROL}/release {_CONTROL}/released
  . {_CONTROL}/released
fi
exec {PROGRAM} --state=/var/lib/broker
"""
_UNIT = f"""[Service]
ExecStart={_CONTROL}/start
KillMode=process
[Install]
WantedBy=multi-user.target
"""
_AS_NOBODY = ("runuser", "-u", "nobody", "--")
_PROBE = f"test ! -e {_CONTROL}/away || {PROGRAM} --version | grep -q {OLDEST}"
"""Only the oldest release does without the dependency."""

EVENTS = (
    "volume_comes",
    "worker_outlives_the_stop",
    "user_links_the_program",
    "conffile_leaves_its_directory",
    "dependency_goes_away",
    "path_leaves_the_target",
    "volume_goes",
    "user_links_its_data",
)
_FIRST_IF_REQUESTED = {"path_leaves_the_target", "user_links_the_program"}
"""These lead a case with a requested rollback, in which a new keadm reads the settings and resolves the program."""
_ONLY_AUTOMATIC = {"dependency_goes_away", "worker_outlives_the_stop"}


class RollbackCase:
    """One case on a `DebHost` that is yet to be booted. Consecutive seeds take turns with the first event."""

    def __init__(self, host, directory, seed):
        self.host = host
        self.directory = directory
        chance = random.Random(seed)
        first = EVENTS[seed % len(EVENTS)]
        self.is_requested = first in _FIRST_IF_REQUESTED or (first not in _ONLY_AUTOMATIC and chance.random() < 0.5)
        self.has_packages = first == "conffile_leaves_its_directory" or chance.random() < 0.4
        if first == "dependency_goes_away":  # Only a program that is a file can fall back to an older backup.
            self.has_packages = False
        possible = [event for event in EVENTS if event != first and self._is_possible(event, first)]
        self.events = [first, *chance.sample(possible, chance.randrange(2))]
        self.target = {"database": DATA, "files": [f"{SPOOL}/*"]}
        self.left = []
        """The paths below `HOME` that the rollback must not change."""
        self.is_incomplete = False

    def __str__(self):
        kind = "requested" if self.is_requested else "automatic"
        return ", ".join((kind, "packages" if self.has_packages else "file", *self.events))

    def _is_possible(self, event, first):
        if {event, first} == {"path_leaves_the_target", "user_links_its_data"}:
            return False
        if event == "conffile_leaves_its_directory":
            return self.has_packages
        if event == "path_leaves_the_target":
            return self.is_requested
        return not (self.is_requested and event in _ONLY_AUTOMATIC)

    # ---- The events, each of which returns its shell commands --------------------------------------------------------

    def volume_comes(self):
        self.left.append("volumes/new")
        return f"""mkdir {VOLUMES}/new; echo recorded > {VOLUMES}/new/video
            echo '{VOLUMES}/new {DATA}/archive none bind' >> /etc/fstab; mount {DATA}/archive"""

    def volume_goes(self):
        self.left.append("volumes/logs")
        self.is_incomplete = True
        return f"sed -i /logs/d /etc/fstab; umount {DATA}/logs"

    def path_leaves_the_target(self):
        self.left.append("spool")
        self.target["files"] = []
        return f"echo 'of another service' > {SPOOL}/2"

    def user_links_the_program(self):
        return f"(sleep 0.3; ln -sf {OF_ROOT}/broker {PROGRAM}; chown -h {USER} {PROGRAM}) &"

    def user_links_its_data(self):
        return f"ln -sf {OF_ROOT}/broker {SPOOL}/1; chown -h {USER} {SPOOL}/1"

    def conffile_leaves_its_directory(self):
        return ":"  # The new package does that.

    def dependency_goes_away(self):
        self.is_incomplete = True
        return f"touch {_CONTROL}/away"

    def worker_outlives_the_stop(self):
        return f"(cd {DATA}; exec 3< queue; while sleep 0.2; do echo 'of the worker' > queue; done) &"

    # ---- The host ----------------------------------------------------------------------------------------------------

    def _configure(self):
        install = {"packages": ["broker"]} if self.has_packages else {"install": "file", "packages": None}
        self.host.configure(
            probes=[{"name": "ready", "command": [*_AS_NOBODY, "/bin/sh", "-c", _PROBE]}], **self.target, **install
        )
        path = self.host.machine.path("/etc/beehive/edge.yaml")
        settings = json.loads(path.read_text())
        settings["upgrader"] |= {"soak": "3s", "probing": {"timeout": "4s", "period": "1s"}}
        path.write_text(json.dumps(settings))

    def _publish(self, version, variant):
        if not self.has_packages:
            OciLayout(self.host.machine.path(IMAGES)).add(version, [{PROGRAM: standin(version, variant)}])
            return
        number = version.removeprefix("v")
        conffile = f"{CONFFILES}/secret.conf"
        tree = self.host.machine.path("/srv/tree")
        shutil.rmtree(tree, ignore_errors=True)
        if version == NEW and "conffile_leaves_its_directory" in self.events:
            move = f'#!/bin/sh -e\ndpkg-maintscript-helper mv_conffile {conffile} /etc/secret.conf {number}~ -- "$@"\n'
            put(tree / "DEBIAN/preinst", move).chmod(0o755)
            put(tree / "DEBIAN/postinst", f"{move}rmdir {CONFFILES} || true\n").chmod(0o755)
            conffile = "/etc/secret.conf"
        put(tree / conffile[1:], "default")
        shutil.copy(standin(version, variant), put(tree / PROGRAM[1:]))
        put(tree / "DEBIAN/conffiles", f"{conffile}\n")
        control = f"Package: broker\nVersion: {number}-1\nArchitecture: all\nMaintainer: nobody\nDescription: a test\n"
        put(tree / "DEBIAN/control", control)
        self.host.shell(f"chmod -R u=rwX,go=rX /srv/tree; dpkg-deb -Znone --build /srv/tree {REPOSITORY}")
        self.host.index()

    def _upgrade(self, version, variant=Variant.GOOD):
        self._publish(version, variant)
        return self.host.upgrade(version, *(() if self.has_packages else ("--image", _IMAGE)))

    def prepare(self):
        """Run the old version with its data, and leave an older rollback point with older data."""
        host = self.host
        host.machine.boot()
        put(host.machine.path(f"{_CONTROL}/start"), _START).chmod(0o755)
        host.machine.path(_CONTROL).chmod(0o755)
        put(host.machine.path("/etc/systemd/system/broker.service"), _UNIT)
        shutil.copy(standin(OLDEST), put(host.machine.path(f"{OF_ROOT}/broker")))
        host.shell(f"""mkdir -p {DATA}/archive {DATA}/logs {SPOOL} {VOLUMES}/logs {CONFFILES}
            echo '{VOLUMES}/logs {DATA}/logs none bind' >> /etc/fstab; mount {DATA}/logs
            for name in {DATA}/queue {DATA}/logs/1 {SPOOL}/1; do echo {OLDEST} > $name; done
            chown -R {USER} {DATA} {SPOOL}; chmod 700 {OF_ROOT} {OF_ROOT}/broker""")
        if self.has_packages:
            self._publish(OLDEST, Variant.GOOD)
            host.install("broker", OLDEST)
            host.shell(f"echo password > {CONFFILES}/secret.conf; chgrp {USER} {CONFFILES}; chmod 750 {CONFFILES}")
        else:
            shutil.copy(standin(OLDEST), host.machine.path(PROGRAM))
            host.shell(f"chown {USER} {PROGRAM}")
        host.shell("systemctl daemon-reload; systemctl enable --now broker")
        self._configure()
        code, output = self._upgrade(OLD)
        assert code == 0, output
        host.shell(f"for name in {DATA}/queue {DATA}/logs/1 {SPOOL}/1; do echo {OLD} > $name; done")
        for name, place in (("backup", HOME), ("conffiles", CONFFILES)):
            run("cp", "-a", host.machine.path(place), self.directory / name)

    def play(self):
        """Upgrade, let the events happen, roll back, and judge. Raises AssertionError."""
        host = self.host
        self.prepare()
        migration = f"for name in {DATA}/queue {DATA}/logs/1 {SPOOL}/1; do echo {NEW} > $name; done"
        events = [getattr(self, event)() for event in self.events]
        script = "\n".join((migration, *events, "sleep 0.6", f"cp -a {HOME} {_CONTROL}/latest"))
        if self.is_requested:
            code, output = self._upgrade(NEW)
            assert code == 0, output
            host.shell(f"systemctl stop broker\n{script}" if self.is_incomplete else script)
            self._configure()
            code, output = host.keadm("rollback", "edge", "--historical-version", OLD, "--restore-data")
            assert (code == 0) != self.is_incomplete, f"exit code {code}: {output}"
        else:
            put(host.machine.path(f"{_CONTROL}/release"), script)
            _, output = self._upgrade(NEW, Variant.CRASHING)
            assert ("rollback failed" in output) == self.is_incomplete, f"wrong result: {output}"
        self._judge(output)
        for event, name in (("volume_comes", "archive"), ("volume_goes", "logs"), ("path_leaves_the_target", "spool")):
            assert event not in self.events or name in output or "…" in output, f"left without a word: {output}"
        host.machine.shut_down()
        host.machine.boot()
        wait_until(lambda: host.edge.state("broker.service") == "active", "the service starts", 60, seen=host.explain)
        self._judge("after the second boot")

    def _judge(self, context):
        host = self.host
        home = host.machine.path(HOME)
        host.shell("sleep 1")  # A worker that is still there writes again.
        for name in (*self.left, "of-root"):
            changed = differences(host.machine.path(f"{_CONTROL}/latest/{name}"), home / name)
            assert not changed, f"changed what it had to leave: {changed}\n{context}"
        assert host.running() == OLD, f"another version runs\n{context}"
        changed = differences(self.directory / "backup", home, *(f"/{name}" for name in self.left))
        changed += differences(self.directory / "conffiles", host.machine.path(CONFFILES))
        assert not changed, f"did not restore the rest: {changed}\n{context}"
        assert not host.machine.path(PROGRAM).is_symlink(), context
