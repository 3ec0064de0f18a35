"""Generates hosts on which something happens between the backup and the rollback, and lets rsync judge the result.

`unshare --mount python -m tests.support.upgrader.changing_hosts DIRECTORY FIRST COUNT` needs root, and prints a line
for each seed that fails. It also runs on the source of 0.5.0. `hosts/rollback_cases.py` has the events that need
systemd or a package manager.

Each event says which paths the rollback must leave as it finds them. All others must be as the old version left them.
"""

import os
import sys
from pathlib import Path

from beehive.errors import UnavailableError
from modules.upgrader.config import Probe
from tests.support.upgrader.broker import SECOND, THIRD, Broker, last_notes, put
from tests.support.upgrader.generated_hosts import OWN, Case, below, differences, is_file, main, run

USER = 4242
OF_ROOT = "srv/of-root/broker"


def is_directory(path):
    return path.is_dir() and not path.is_symlink()


def hide(path):
    """Return rsync's pattern for exactly this path."""
    text = os.fsdecode(path)
    has_wildcard = any(character in text for character in "*?[")
    return "".join(f"\\{character}" if has_wildcard and character in "*?[\\" else character for character in text)


class ChangingCase(Case):
    """One host, one release, the events, and a rollback."""

    has_hard_links = False  # A file cannot be both restored under one name and left under another.

    def __init__(self, directory, seed):
        super().__init__(directory, seed)
        self.is_requested = self.chance(0.6)
        self.backup = directory / "at-the-backup"
        self.latest = directory / "before-the-rollback"
        self.left = []
        """The paths that the rollback must not change."""
        self.to_name = []
        """Those of them that its message must name."""
        self.may_refuse = False
        self.lacks_dependency = False

    # ---- The events -------------------------------------------------------------------------------------------------

    def saved(self, path):
        return self.backup / path.relative_to(self.root)

    def is_free(self, path):
        """Return whether no earlier event concerns the path, and no symlink leads to it."""
        is_apart = not any(path.is_relative_to(other) or other.is_relative_to(path) for other in self.left)
        return (
            is_apart
            and path.parent.resolve() == path.parent
            and self.saved(path).parent.resolve() == self.saved(path).parent
        )

    def choose(self, paths):
        candidates = [path for path in paths if self.is_free(path)]
        return self.random.choice(candidates) if candidates else None

    def saved_directories(self):
        return [
            path for path in (*self.paths(), *self.patterns) if is_directory(path) and is_directory(self.saved(path))
        ]

    def has_mount(self, path):
        return any(mount.is_relative_to(path) for mount in self.mounts)

    def leave(self, path, *, is_named):
        self.left.append(path)
        if is_named:
            self.to_name.append(path)
        return True

    def mount_volume(self, path):
        self.mount(path, "-t", "tmpfs", "none")
        os.utime(put(path / "recording", self.random.randbytes(5000)), (1, 1))  # rsync compares whole seconds.
        self.may_refuse = True

    def volume_comes(self):
        directory = self.choose(path for path in self.saved_directories() if not self.has_mount(path))
        if directory is None:
            return False
        is_new_path = self.chance(0.3)
        if is_new_path:
            directory = directory / "volume"
            directory.mkdir()
        self.mount_volume(directory)
        return self.leave(directory, is_named=True)

    def unmount_volume(self):
        volumes = (path for path in self.saved_directories() if path in self.mounts and any(self.saved(path).iterdir()))
        volume = self.choose(volumes)
        if volume:
            run("umount", "--lazy", volume)
            self.mounts = [mount for mount in self.mounts if not mount.is_relative_to(volume)]
            self.may_refuse = True
        return volume

    def volume_goes(self):
        volume = self.unmount_volume()
        return volume and self.leave(volume, is_named=True)

    def volume_is_exchanged(self):
        volume = self.unmount_volume()
        if volume:
            self.mount_volume(volume)
        return volume and self.leave(volume, is_named=True)

    def path_leaves_the_target(self):
        """Only a requested rollback has other settings than its backup."""
        named = [self.settings.get("config"), self.settings.get("database"), *self.settings["files"]]
        named = [name for name in named if name]
        alone = [
            name for name in named if sum(other.startswith(name) or name.startswith(other) for other in named) == 1
        ]
        by_path = {self.root / name[1:].removesuffix("/*"): name for name in alone}
        path = self.choose(path for path in by_path if path.exists() and self.is_free(path.resolve()))
        if path is None or not self.is_requested or path.resolve().is_relative_to((self.root / OF_ROOT).parent):
            return False
        name = by_path[path]
        self.settings = {key: "" if value == name else value for key, value in self.settings.items()}
        self.settings["files"] = tuple(other for other in self.settings["files"] if other != name)
        real = path.resolve()
        put(real / "of-another-service" if real.is_dir() else real, "written by another service")
        self.leave(path, is_named=False)
        return self.leave(real, is_named=not name.endswith("*"))

    def path_joins_the_target(self):
        path = self.root / "srv/added"
        if not self.is_requested or path.exists():
            return False
        self.tree(path, may_mount=False)
        self.settings["files"] = (*self.settings["files"], "/srv/added")
        return self.leave(path, is_named=True)

    def link_as_user(self, path, destination):
        for inner in reversed(below(path)):
            (os.rmdir if is_directory(inner) else os.unlink)(inner)
        path.symlink_to(destination)
        os.lchown(path, USER, USER)
        return True

    def user_links_the_program(self):
        if "link" in self.settings:
            return False
        return self.link_as_user(
            self.root / self.random.choice(("usr/bin/broker", self.replaced[1:])), self.root / OF_ROOT
        )

    def user_links_its_data(self):
        path = self.choose(path for path in self.paths() if not self.has_mount(path))
        destination = self.random.choice((self.root / OF_ROOT, (self.root / OF_ROOT).parent))
        return path and self.link_as_user(path, destination)

    def root_edits_a_file_that_the_user_has_linked(self):
        if not self.patterns or not self.is_free(self.root / "srv/linked"):
            return False
        put(self.root / "srv/linked", "changed by root")
        return self.leave(self.root / "srv/linked", is_named=False)

    def parent_moves(self):
        parents = [path.parent for path in self.data if path.parent.parent.name == "srv" and is_file(self.saved(path))]
        parent = self.choose(path for path in parents if not self.has_mount(path))
        if parent is None:
            return False
        moved = parent.rename(parent.with_name(f"moved-{parent.name}"))
        if self.chance(0.5):
            parent.symlink_to(moved.name)
        else:
            self.link_as_user(parent, (self.root / OF_ROOT).parent)
        self.may_refuse = True
        self.leave(moved, is_named=False)
        return self.leave(parent, is_named=True)

    def dependency_goes_away(self):
        """Something that the probe needs is away while both the new and the restored version are verified."""
        if self.is_requested:
            return False
        self.lacks_dependency = True
        self.host.prober = lambda _status: self.failing_probe
        return True

    def failing_probe(self, _probe):
        if self.host.memory.running != self.first_version:  # An older release would come up, since it needs nothing.
            raise UnavailableError("Connection refused")

    def happen(self):
        events = [
            self.volume_comes,
            self.volume_goes,
            self.volume_is_exchanged,
            self.path_leaves_the_target,
            self.path_joins_the_target,
            self.user_links_the_program,
            self.user_links_its_data,
            self.root_edits_a_file_that_the_user_has_linked,
            self.parent_moves,
            self.dependency_goes_away,
        ]
        self.random.shuffle(events)
        wanted = len(self.history) + self.random.randrange(1, 4)
        for event in events:
            if len(self.history) < wanted and event():
                self.history.append(event.__name__)
        self.snapshot(self.latest)

    # ---- The release ------------------------------------------------------------------------------------------------

    def prepare(self):
        """Give the host files of root, a probe, and an older rollback point with older data."""
        put(self.root / OF_ROOT, f"{THIRD} good, and root's").chmod(0o600)
        put(self.root / "srv/linked", "root's")
        for spool in self.patterns:
            self.link_as_user(spool / "linked", self.root / "srv/linked")
        self.settings["probes"] = (Probe(name="ready", tcp="memory:1"),)
        self.host = Broker(self.root, **self.settings)
        self.first_version = self.host.installed()
        assert self.host.upgrade(SECOND).step == "Upgrade"

    def play(self):
        self.history.append("requested" if self.is_requested else "automatic")
        self.prepare()
        self.backup.mkdir()
        self.serve()
        self.host.memory.on_stop = self.stop_old_version
        self.host.memory.on_crash = self.run_failing_release
        result = self.host.upgrade(THIRD, "good" if self.is_requested else "crash")
        if self.is_requested:
            assert result.step == "Upgrade", result.reason
            self.change(is_bad=False)
            self.happen()
            self.host = Broker(self.root, **self.settings)
            if self.chance(0.4):
                self.history.append("release is down")
                self.host.memory.running = ""
            result = self.host.roll_back(SECOND)
            if "roll back a second time" in result.reason:
                result = self.host.roll_back(SECOND)
        self.judge(result)

    def run_failing_release(self):
        self.host.memory.on_crash = lambda: None
        self.change(is_bad=False)
        self.happen()

    def stop_old_version(self):
        self.host.memory.on_stop = lambda: None
        self.stop(self.backup)

    # ---- The verdict ------------------------------------------------------------------------------------------------

    def judge(self, result):
        message = "; ".join((result.reason, *last_notes(self.host)))
        if self.host.memory.starts == [THIRD]:  # The rollback was refused before the stop.
            assert self.may_refuse, f"refused without a cause: {message}"
            assert "release is down" not in self.history, f"the failed release stays: {message}"
            changed = differences(self.latest, self.root, *OWN)
            assert not changed, f"changed despite the refusal: {changed}"
            return
        for path in (*self.left, (self.root / OF_ROOT).parent):
            changed = self.changes_of(path)
            assert not changed, f"changed what it had to leave: {changed}"
        assert self.host.memory.running == SECOND, f"another version runs: {message}"
        assert not self.host.layout.executable.is_symlink() or self.host.layout.executable.lstat().st_uid != USER
        left = (hide(f"/{path.relative_to(self.root)}") for path in self.left)
        changed = differences(self.backup, self.root, *OWN, self.replaced, *left)
        assert not changed, f"did not restore the rest: {changed}"
        assert result.ok != self.lacks_dependency or (self.may_refuse and not result.ok), f"wrong result: {result}"
        if self.to_name:
            names = (os.fsencode(path.name).decode(errors="backslashreplace")[:20].split()[0] for path in self.to_name)
            assert any(name in message for name in names) or not result.ok, f"left without a word: {message}"

    def changes_of(self, path):
        before = self.latest / path.relative_to(self.root)
        return run("rsync", "-aAXOnci", "--delete", before, f"{path.parent}/") if os.path.lexists(before) else ""


if __name__ == "__main__":
    main(ChangingCase, Path(sys.argv[1]), *map(int, sys.argv[2:]))
