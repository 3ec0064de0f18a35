"""Generates applications, has `--add` propose their targets, and takes them through releases and rollbacks.

`python -m tests.support.upgrader.generated_applications DIRECTORY FIRST COUNT` prints a line for each seed that fails,
and counts the steps and the refusals on stderr. It also runs on the source of 0.6.0. The images, the staging, keadm and
SQLite are real. The service, and what `--add` would read from its process, are simulated.
"""

import argparse
import asyncio
import itertools
import logging
import os
import random
import re
import shutil
import sys
import time
from collections import Counter
from pathlib import Path

from msgspec.structs import asdict, replace

from beehive.api.objects.remarks.status import remarks_of
from beehive.errors import RejectedError
from modules.clients.images import host_architecture
from modules.clients.oci import RELEASE_IN_IMAGE
from modules.upgrader.config import Images
from modules.upgrader.host.system import shared_files
from modules.upgrader.keadm import commands, dry_run
from modules.upgrader.keadm.adding import command, own_paths, proposal
from modules.upgrader.keadm.adding.findings import Report
from modules.upgrader.keadm.adding.running import RunningService
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.versions import planning
from tests.support.upgrader import application_judge as judge
from tests.support.upgrader import image_builder
from tests.support.upgrader.application_judge import CODE, LOGS, is_below
from tests.support.upgrader.broker import FIRST, Broker, put
from tests.support.upgrader.generated_hosts import differences, run
from tests.support.upgrader.job_status import job_after

IMAGE = "registry.example/broker"
DIRECTORIES = ("src", "lib", "db", "web", "conf", "é x")
PROGRAM = "bin/broker"
SHAPES = {
    "directory": ("opt/shop", "opt/shop"),
    "link": ("opt/shop/current", "opt/shop/current"),
    "companions": ("opt/shop", "opt/shop/lib/python3/site-packages"),
}
"""The directory that has the program, and the one that has the other files."""


class Case:
    def __init__(self, directory, seed, counts):
        self.random, self.directory, self.root = random.Random(seed), directory, directory / "host"
        self.counts, self.numbers = counts, itertools.count()
        self.shape = self.random.choice(("directory", *SHAPES))
        self.history = [self.shape]
        self.home, self.top = (self.root / place for place in SHAPES[self.shape])
        self.releases, self.published, self.left = {}, set(), {}
        self.stores, self.waived, self.told, self.edited = [], set(), [], set()

    def chance(self, share):
        return self.random.random() < share

    def token(self, author):
        return f"{author} {next(self.numbers)}"

    def new_path(self, *suffixes):
        parents = self.random.choices(DIRECTORIES, k=self.random.randrange(4))
        return "/".join((*parents, f"f{next(self.numbers)}{self.random.choice(suffixes)}"))

    def view(self):
        return {path: content for path, content in judge.view_of(self.top).items() if path != PROGRAM}

    # ---- The maker --------------------------------------------------------------------------------------------------

    def make_release(self, version, base):
        files = {path: self.token("maker") if self.chance(0.3) else content for path, content in base.items()}
        for path in base:
            if self.chance(0.1):
                del files[path]
                if self.chance(0.2):  # A file becomes a directory.
                    files[f"{path}/index.js"] = self.token("maker")
        for _ in range(self.random.randrange(3) if base else 12):
            files[self.new_path(*CODE, ".html", ".json")] = self.token("maker")
        own = [path for path, content in self.view().items() if re.fullmatch(r"user \d+", content)]
        for path in own:
            if self.chance(0.02) and not any(is_below(other, [path]) or is_below(path, [other]) for other in files):
                files[path] = self.token("maker")
        self.releases[version] = files

    def publish(self, version, manner="good"):
        prefix = "site-packages/" if self.shape == "companions" else ""
        files = {prefix + path: content for path, content in self.releases[version].items()}
        files[PROGRAM] = f"{version} {manner}"
        layer = image_builder.tar(
            *(image_builder.file(f"{RELEASE_IN_IMAGE[1:]}/{path}", data.encode()) for path, data in files.items())
        )
        self.images.name(self.images.index(self.images.manifest([layer], host_architecture())), f"{IMAGE}:{version}")
        self.published.add(version)

    # ---- The host ---------------------------------------------------------------------------------------------------

    def build(self):
        self.images = image_builder.Layout(self.directory / "images")
        if self.shape == "link":
            (self.root / "opt/shop/releases/1").mkdir(parents=True)
            self.home.symlink_to("releases/1")
        elif self.shape == "companions":
            put(self.home / "pyvenv.cfg")
        self.make_release(FIRST, {})
        self.releases[FIRST] |= {name: self.token("maker") for name in ("package.json", "settings.json")}
        for path, content in self.releases[FIRST].items():
            put(self.top / path, content)
        put(self.home / PROGRAM, f"{FIRST} good").chmod(0o755)
        for _ in range(self.random.randrange(3)):
            self.stores.append(self.random.choice((self.new_path(".db"), "orders.db", "var/orders.db")))
        self.use()
        self.add()
        if self.chance(0.7):
            self.publish(FIRST)

    def add(self):
        """Take the target from `--add`, and remember which paths it has called configuration."""
        written = [Path(f"{self.top.resolve()}/{store}{suffix}") for store in self.stores for suffix in ("", *LOGS)]
        words = (str(put(self.root / "usr/bin/python3")), str(self.home / PROGRAM))
        service = RunningService(
            name="broker",
            binary=Path(words[0]),
            command=words,
            process_command=words,
            directories=(self.home,),
            written=tuple(written) if self.chance(0.8) else (),
        )
        shared_files._COMMON_DIRECTORIES |= {str(path) for path in (self.root / "opt/shop").parents}
        report = Report()
        entry = proposal.propose(service, report)
        if self.shape == "companions":  # Releases up to 0.7.0 have proposed and saved this form.
            entry = replace(entry, directory=None, companions=(str(self.top),))
            service = replace(service, written=())
        called = (line.partition(" is configuration: ") for line in report.statements)
        self.configuration = [os.path.relpath(path, self.top) for path, found, _ in called if found]
        flags = argparse.Namespace(data=self.chance(0.7), yes=True)
        entry = command._with_data(Broker(self.directory / "scratch"), service, entry, flags, report)
        assert getattr(entry, self.shape), entry
        on_host = lambda value: value.removeprefix(str(self.root))  # noqa: E731
        self.settings = {
            name: on_host(value) if isinstance(value, str) else tuple(map(on_host, value))
            for name, value in asdict(entry).items()
            if value
        }
        self.configure()

    def configure(self):
        self.host = host = Broker(self.root, image_path=self.settings["executable"], **self.settings)
        images = Images(layout=str(self.images.directory), registry=False, containerd=False, allow=(IMAGE,))
        host._settings = replace(host._settings, images=images)
        host.refresh()
        host.version_of = lambda program, _staged="": program.read_text().split()[0]

    def absolute(self, path):
        return f"/{SHAPES[self.shape][1]}/{path}"

    def named(self, *settings):
        values = (self.settings.get(setting, ()) for setting in settings)
        paths = (path for value in values for path in ([value] if isinstance(value, str) else value))
        return [path.removeprefix(self.absolute("")) for path in paths if path]

    # ---- The user, the service and a bad release --------------------------------------------------------------------

    def write_store(self, store, statement):
        """Write as a process does that is then killed, so that the log stays."""
        path = self.top / store
        path.parent.mkdir(parents=True, exist_ok=True)
        with judge.opened_copy(path) as (database, copy):
            database.execute("pragma journal_mode = wal")
            if self.chance(0.5):
                database.execute("pragma wal_checkpoint(truncate)")
            database.execute("create table if not exists orders (number)")
            database.execute(statement)
            for suffix in ("", *LOGS):
                shutil.copyfile(copy + suffix, f"{path}{suffix}")

    def serve(self):
        for store in self.stores:
            self.write_store(store, f"insert into orders values ({next(self.numbers)})")
        if self.chance(0.3):
            put(self.top / self.new_path(".png"), self.token("user"))

    def plain_files(self):
        return sorted(path for path, content in self.view().items() if re.fullmatch(r"\w+ \d+", content))

    def use(self):
        self.serve()
        for action in self.random.choices(("add", "edit", "settings", "delete", "link", "cache"), k=3):
            path = self.random.choice(self.plain_files())
            if action == "add":
                put(self.top / self.new_path(".py", ".png", ".json"), self.token("user"))
            elif action == "edit":
                put(self.top / path, self.token("user"))
            elif action == "settings" and not (self.top / "settings.json").is_dir():
                put(self.top / "settings.json", self.token("user"))
            elif action == "delete" and path != "package.json":
                if (self.top / path).read_text().startswith("maker") or any(
                    path in one for one in self.releases.values()
                ):
                    self.waived.add(path)
                (self.top / path).unlink()
            elif action == "link" and not path.endswith(CODE) and not is_below(path, self.holders()):
                shared = put(self.root / f"opt/shared/{next(self.numbers)}", self.token("user"))
                (self.top / path).unlink()
                (self.top / path).symlink_to(os.path.relpath(shared, (self.top / path).parent.resolve()))
            elif action == "cache":
                put((self.top / path).parent / "__pycache__/module.pyc", "cache")

    def arrange(self):
        """Change what no file's content shows: an ACL, an empty directory, and a second name of a file."""
        for directory in self.top.glob("empty-*"):
            directory.rmdir()
        (self.top / f"empty-{len(self.history)}").mkdir()
        for name in ("first-name", "second-name"):
            (self.top / name).unlink(missing_ok=True)
        (self.top / "second-name").hardlink_to(put(self.top / "first-name", "user with two names"))
        self.guarded = [self.top / name for name in DIRECTORIES if (self.top / name).is_dir()]
        for directory in self.guarded:
            judge.shut_out(directory, judge.ACCESS_ACL)

    def judge_arrangement(self, step):
        empty = [directory.name for directory in self.top.glob("empty-*")]
        assert empty == [f"empty-{len(self.history)}"], f"wrong directories: {empty}"
        assert (self.top / "first-name").samefile(self.top / "second-name"), "a hard link has become a copy"
        for directory in filter(Path.is_dir, self.guarded if step == "good" else ()):
            assert judge.ACCESS_ACL in os.listxattr(directory), f"lost its ACL: {directory}"

    def holders(self):
        """Return the directories with a store. A symlink out of one is refused for another reason."""
        return [store.partition("/")[0] for store in self.stores]

    def crash(self):
        for store in self.stores:
            self.write_store(store, "delete from orders")
        for path in self.random.sample(self.plain_files(), 2):
            if self.chance(0.5):
                (self.top / path).unlink()
            else:
                put(self.top / path, self.token("crash"))
        if self.chance(0.3):
            (self.top / ".beehive-release").unlink(missing_ok=True)
        self.damaged = self.view()

    def follow_advice(self, reason, *, has_returned):
        """Do what a refusal says, knowing only its text and whose the files are. If it returns, try its last option."""
        match = re.search(rf"{self.absolute('')}(.*?)(?: and \d+ more)?(?::| holds| is a)", reason)
        assert match, f"no way past: {reason}"
        path, installed = match[1], self.host.installed()
        original = self.releases[installed].get(path)
        if f"publish {installed}" in reason and installed not in self.published:
            self.publish(installed)
        elif "name only the data" in reason and not has_returned:
            self.narrow(path)
        elif re.search("put back|undo that", reason) and original and self.chance(0.7):
            (self.top / path).unlink()
            put(self.top / path, original)
        elif "move it away" in reason and self.chance(0.7):
            (self.top / path).rename(self.directory / self.token("moved"))
        else:
            assert re.search(r"\.exclude|or this file itself", reason), f"no way past: {reason}"
            self.settings["exclude"] = (*self.settings.get("exclude", ()), self.absolute(path))
            self.waived.add(path)
        self.configure()

    def narrow(self, code):
        """Name the stores instead of the directory that also has this code."""
        for setting in ("config", "database", "files", "exclude"):
            for directory in [named for named in self.named(setting) if is_below(code, [named])]:
                if setting in ("config", "database"):
                    del self.settings[setting]
                else:
                    self.settings[setting] = tuple(set(self.settings[setting]) - {self.absolute(directory)})
                stores = (self.absolute(store) for store in self.stores if is_below(store, [directory]))
                into = "exclude" if setting == "exclude" else "files"
                self.settings[into] = (*self.settings.get(into, ()), *stores)
        # The settings are rejected unless each entry of `configFiles` is also in `files`.
        files = self.settings.get("files", ())
        self.settings["config_files"] = tuple(path for path in self.settings.get("config_files", ()) if path in files)

    # ---- The steps --------------------------------------------------------------------------------------------------

    def upgrade(self, version):
        host = self.host
        digest = asyncio.run(commands._stage(host, version, IMAGE, ""))
        return run_attempt(host, planning.manual_upgrade(host, host._uid(), host.installed(), version, digest))

    def roll_back(self, version, keeps_data):
        try:
            dry_run.rollback(self.host, version, keeps_data=keeps_data)  # The command and a job check this first.
        except RejectedError as refusal:
            if "roll back a second time" not in refusal.reason:
                return refusal
            assert not self.host.roll_back(version, keeps_data=keeps_data).ok
        return self.host.roll_back(version, keeps_data=keeps_data)

    def attempt(self, action, failing):
        """Run an action until it is not refused. The version `failing` damages the application and exits."""
        reasons = set()
        for tries in range(30):
            memory = self.host.memory
            self.before, self.damaged = None, {}

            def stop():
                self.serve()
                self.before = self.view()

            def boot(memory=memory):
                type(memory).boot(memory)
                if memory.running == failing:
                    self.crash()
                    memory.running = ""

            memory.on_stop, memory.boot = stop, boot
            run("rsync", "-aHAXI", "--delete", f"{self.root}/opt/", self.directory / "copy")
            time.sleep(0.03 * self.chance(0.5))  # Otherwise each file would be too new for its times to be trusted.
            result = action()
            if self.before is not None:
                self.counts.update(steps=1, refused=int(tries > 0))
                return result
            changed = differences(self.directory / "copy", self.root / "opt")
            assert not changed, f"changed by a refusal: {changed}"
            if not tries:
                self.counts[re.sub(r"v1\.\d+\.0", "V", result.reason.rpartition(": ")[2].partition(";")[0])] += 1
            self.follow_advice(result.reason, has_returned=result.reason in reasons)
            reasons.add(result.reason)
        raise AssertionError(f"the advice does not work: {result.reason}")

    def play(self):
        way_back, verified = None, {}
        for number in range(1, self.random.randrange(4, 8)):
            step = self.random.choice(
                ("good", "good", "crash", *(("rollback", "keep", "way back") if way_back else ()))
            )
            self.history.append(step)
            self.arrange()
            old = self.host.installed()
            new = f"v1.{number}.0" if step in ("good", "crash") else way_back
            fails = step in ("crash", "way back")
            if step in ("good", "crash"):
                self.make_release(new, self.releases[old])
                self.publish(new)
                result = self.attempt(lambda new=new: self.upgrade(new), fails and new)
            else:
                keeps = step != "rollback"
                result = self.attempt(lambda new=new, keeps=keeps: self.roll_back(new, keeps), fails and new)
                # The service also writes files while it stops for the rollback, which is after the verification too.
                self.edited |= {path for path, _ in verified.items() ^ self.before.items()}
            self.left[old] = self.before
            running = old if fails else new
            assert (result.ok, self.host.memory.running) == (True, running), f"wrong result: {result.reason}"
            self.judge(step, running)
            self.judge_arrangement(step)
            way_back = way_back if fails else old
            verified = self.view()
            self.use()
            self.edited |= {path for path, _ in verified.items() ^ self.view().items()}

    def judge(self, step, running):
        view = self.view()
        remarks = remarks_of(job_after(self.host).status.node_status[0])
        saved = self.named("config", "database", "files")
        rewound = {"good": [], "keep": [path for path in self.configuration if path in saved]}.get(step, saved)
        excluded = self.named("exclude")
        staying = (*excluded, *self.stores) if step == "keep" else excluded
        # A requested rollback may keep what the user has changed in the settings since an upgrade.
        edits = (path for path in self.edited if is_below(path, self.configuration) and step in ("rollback", "keep"))
        staying = (*staying, *(path for path in edits if view.get(path) == self.before.get(path)))
        is_rewound = lambda path: is_below(path, rewound) and not is_below(path, staying)  # noqa: E731
        for path in filter(is_rewound, {*view, *self.left.get(running, ())}):
            assert view.get(path) == self.left[running].get(path), f"not rewound: {path} has {view.get(path)!r}"
        if self.damaged:  # Nobody has promised to save what is excluded, but the directory that `link` has left has it.
            deleted = (path for path in self.before if is_below(path, excluded) and path not in self.damaged)
            lost = {path for path in deleted if view.get(path) != self.before[path]}
            self.waived |= lost
            self.before = {path: content for path, content in self.before.items() if path not in lost}
            for path, content in self.releases[running].items():
                if self.before.get(path) == content and path.endswith(CODE) and not is_below(path, excluded):
                    assert view.get(path) == content, f"wrong code: {path} has {view.get(path)!r} after a failure"
        self.told += remarks  # A leftover that has been named once need not be named in each later step.
        judge.judge_release(view, self.releases[running], self.told, waived=self.waived, own=(*saved, *excluded))
        others = [{path: one[path] for path in one if not is_rewound(path)} for one in (view, self.before)]
        judge.judge_users_bytes(*others, self.damaged, remarks, self.root)


def main(directory, first, count):
    logging.disable()
    os.fsync = lambda _: None  # The power-cut sweeps cover durability.
    own_paths._NOT_DATA = ()  # It has the temporary directory.
    command._say = lambda *_: None
    counts = Counter()
    for seed in range(first, first + count):
        case = Case(directory / str(seed), seed, counts)
        try:
            case.build()
            case.play()
        except Exception as error:
            sys.stdout.write(f"seed {seed}, after {', '.join(case.history)}: {error!a:.600}\n")
            sys.stdout.flush()
        else:
            shutil.rmtree(case.directory)
    sys.stderr.write("".join(f"{number:6} {what}\n" for what, number in counts.most_common()))


if __name__ == "__main__":
    main(Path(sys.argv[1]), *map(int, sys.argv[2:]))
