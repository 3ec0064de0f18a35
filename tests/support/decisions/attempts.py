"""The rows for hooks, reboots and backups, which are decided on an in-memory host."""

import os
import shutil
from pathlib import Path
from unittest import mock

import anyio
from msgspec.structs import replace

from beehive.api.objects.kind_specs import Reboot
from beehive.config import Duration
from beehive.errors import UnavailableError
from modules.upgrader.agent.steps import StepRunner
from modules.upgrader.attempt.kind import Step
from modules.upgrader.config import Hook, Hooks
from modules.upgrader.host.backups import restorable
from modules.upgrader.host.backups.backup import load_backup
from modules.upgrader.host.pathset.disk import Disk
from modules.upgrader.host.services.logind import read_blockers
from modules.upgrader.host.services.service import Status
from modules.upgrader.host.system import reboots
from modules.upgrader.versions.restore_plan import Occasion, preview_rollback
from tests.support.decisions.table import LOCAL, lay, row, with_directory
from tests.support.fakes.memory_host import FILE, NEW, OLD, TREE, MemoryHost
from tests.support.upgrader.application import Shop
from tests.support.upgrader.booting import KEY, reboot_job, run
from tests.support.upgrader.broker import FIRST, SECOND
from tests.support.upgrader.driver import run_step

QUERY, LOCK, DATA = "usr/bin/needs-restarting", "var/lib/dpkg/lock", "srv/app/data/rows"
RECORD = "etc/kubeedge/targets/broker/releases/published"
WITH_DATA = replace(FILE, files=("/srv/app/data",))


def a_host(root, target=FILE, files=None, services=None, **settings):
    host = MemoryHost(root, target=target)
    host.config = replace(host.config, **settings)
    lay(root, files)
    vars(host.memory).update(services or {})
    return host


def unanswered(method):
    """Return the faults in which systemd refuses this question, or does not answer it."""
    errors = {"refused": "Access denied", "late": "timed out"}
    return {name: {"services": {method: mock.Mock(side_effect=UnavailableError(why))}} for name, why in errors.items()}


@with_directory
def run_hook(root, point, script="#!/bin/sh\n", timeout=60):
    lay(root, {"hook": script})
    hooks = Hooks(**{point: (Hook(run=(str(root / "hook"),), timeout=Duration(timeout)),)})
    manner, code = ("crash", "RolledBack") if point == "after_rollback" else ("good", "")
    result = run(MemoryHost(root, f"{NEW} {manner}", target=replace(FILE, hooks=hooks)))
    return "" if result.code == code else result.reason


@with_directory
def check_reboot(root, allow_reboot=True, **given):
    host = a_host(root, allow_reboot=allow_reboot, **given)
    step = Step(host, run_step("Check", version="", image="", work=Reboot()), lambda _: None)
    return anyio.run(StepRunner(step, lambda: {"edgecore": host}).run).reason


@with_directory
def omit_reboot(root, script="#!/bin/sh\n", timeout=60):
    host = a_host(root, replace(FILE, reboot="IfRequired"), {"var/lib/rpm/Packages": "", QUERY: script})
    with mock.patch.object(reboots, "_TIMEOUT", timeout):
        return reboots.is_wanted(host) and reboots.is_pending(host)


@with_directory
def find_obstacle(root, reply="a(ssssuu) 0", files=None, services=None):
    services = services or {"reboot_blockers": lambda: read_blockers(reply)}
    return reboots.obstacle(a_host(root, files=files, services=services))


@with_directory
def reboot(root, boot=None, fails_to_start=(), **given):
    host = a_host(root, start_timeout=Duration(0), reboot_timeout=Duration(0), **given)
    host.boot, host.memory.in_vain = boot or host.boot, list(fails_to_start)
    return reboot_job(host).reason


@with_directory
def check_paths(root, target=WITH_DATA, files=None):
    host = a_host(root, target, {DATA: "1"} if files is None else files)
    restorable.check_paths(host)
    return "; ".join(map(str, restorable.path_remarks(host)))


@with_directory
def find_database(root, files=None):
    target = replace(FILE, service="app", executable="/srv/app/program", database="/srv/rows/app.db")
    host = a_host(root, target)
    shutil.rmtree(root / "srv/rows")
    lay(root, {"srv/rows/app.db": "1"} if files is None else files)
    restorable.check_database_exists(host)


@with_directory
def check_server(root, files=None):
    """Check the paths of an etcd server's target, in the order of a job."""
    host = a_host(root, WITH_DATA, files or {DATA: "1"})
    restorable.check_no_member_data(host)
    restorable.check_paths(host)


@with_directory
def check_share(root, error=None):
    host = a_host(root, WITH_DATA, {DATA: "1"})
    (root / DATA).chmod(0o600)
    with mock.patch.object(Disk, "file_system", return_value="nfs4"), mock.patch("os.chown", side_effect=error):
        restorable.check_paths(host)


@with_directory
def check_database(root, leads_to):
    host = a_host(root, files={"srv/other": "1"})
    host.layout.database.unlink()
    lay(host.layout.database, {"rows": "1", "log": Path(leads_to)})
    restorable.check_paths(host)


@with_directory
def leave_tree(root, mode="r", files=None, services=None):
    """This process stands for the service, and has a file of the installed version open."""
    host = a_host(root, TREE, files, services or {"status": lambda _: Status(active=True, pid=os.getpid())})
    host.layout.tool_link = None  # Only the agent has one.
    restorable.check_paths(host)
    with (host.layout.link / "lib/part").open(mode):
        return restorable.check_left_behind(host, NEW)


@with_directory
def compare_release(root, files=None, free_blocks=1 << 20):
    shop = Shop(root)
    shop.lay({"old.js": "1"})
    shop.publish(FIRST, {"old.js": "1"})
    shop.stage_release(SECOND, {"new.js": "2"})
    lay(root, files)
    with mock.patch("os.statvfs", return_value=mock.Mock(f_blocks=1 << 20, f_frsize=4096, f_bavail=free_blocks)):
        return "; ".join(map(str, restorable.check_release(shop, SECOND)))


def damaged_backup(root, name, content):
    host = a_host(root, WITH_DATA, {DATA: "the rows"})
    host.back_up(OLD, attempt=KEY)
    files = [one for one in host.layout.backup(OLD).rglob("*") if one.is_file()]
    if name:
        (path,) = (one for one in files if name in (one.name, one.read_text(errors="replace")))
        lay(root, {path: Path(path.name) if isinstance(content, Path) else content})
    return host


@with_directory
def trust_backup(root, name="", content=None, moved_to=""):
    """Check a backup as a requested rollback does."""
    host = damaged_backup(root, name, content)
    if moved_to:
        (root / "srv/app").rename(root / "srv" / moved_to)
        lay(root, {"srv/app": Path(moved_to)})
    preview_rollback(host, load_backup(host.layout, OLD), Occasion.REQUEST)


@with_directory
def reuse_backup(root, name="", content=None):
    """Upgrade after the job's BackUp step. keadm need not refuse a damaged backup if it makes a sound one instead."""
    host = damaged_backup(root, name, content)
    place, stop, at_stop = host.layout.backup(OLD), host.memory.stop, []
    before = place.stat().st_ino
    host.memory.stop = lambda service: at_stop.append(place.stat().st_ino) or stop(service)
    result = run(host)
    if not at_stop:
        return result.reason
    return "it was made again" if at_stop[0] != before else ""


def damages(name):
    contents = {"missing": None, "empty": "", "stale": '{"version": "v1.0.0", "files": []}', "refused": Path()}
    return {fault: {"name": name, "content": content} for fault, content in contents.items()}


PROGRAM_FAULTS = {
    "missing": {"script": None}, "empty": {"script": ""}, "refused": {"script": "#!/bin/sh\nexit 1"},
    "late": {"script": "#!/bin/sh\nexec sleep 60", "timeout": 0.05},
}  # fmt: skip
PARTS = {"manifest": "manifest.json", "program": "edgecore", "data": "the rows"}

ROWS = [
    *(
        row(f"hooks.{point}", "the hook's result", run_hook, {"point": point}, LOCAL, **PROGRAM_FAULTS)
        for point in ("before_stop", "after_install", "after_start", "after_rollback")
    ),
    row(
        "reboot.check reboot.check_host reboots.check_possible", "the settings", check_reboot, {}, LOCAL,
        missing={"allow_reboot": False}, refused={"service_manager": "process"},
    ),
    row("reboots.check_return", "the service's status", check_reboot, {}, LOCAL, **unanswered("status")),
    row(
        "reboots.check_return", "the unit's enablement", check_reboot, {}, LOCAL,
        empty={"services": {"enablement": ""}}, **unanswered("starts_at_boot"),
    ),
    row("reboots.is_pending reboots.is_wanted", "needs-restarting", omit_reboot, {}, LOCAL, **PROGRAM_FAULTS),
    row(
        "reboots.inhibitor", "logind's list", find_obstacle, {}, LOCAL,
        missing={"reply": "a(ssssuu) 1"}, empty={"reply": ""}, **unanswered("reboot_blockers"),
    ),
    *(
        row(
            "reboots.obstacle", f"/{place}", find_obstacle, {"files": {place: ""}},
            f"a lock without a holder is free, and {LOCAL}", refused={"files": {place: Path(Path(place).name)}},
        )
        for place in (LOCK, "run/unattended-upgrades.lock", "var/lib/dnf/rpmdb_lock.pid")
    ),
    row(
        "reboots.reboot reboots.check_rebooted", "the reboot", reboot, {},
        missing={"services": {"reboot": lambda: None}}, empty={"boot": lambda: ""}, stale={"boot": lambda: "the same"},
        **unanswered("reboot"),
    ),
    row(
        "reboot.verify", "a target's health", reboot, {}, missing={"services": {"running": ""}},
        empty={"services": {"serving": False}}, stale={"fails_to_start": [OLD]}, **unanswered("status"),
    ),
    row(
        "restorable.check_share", "the server's answer", check_share, {}, "it only allows or denies",
        refused={"error": PermissionError(1, "Operation not permitted")},
        late={"error": TimeoutError(110, "Timed out")},
    ),
    row(
        "restorable.check_paths restorable.check_contents restorable.check_flags restorable.check_symlinks",
        "a named path", check_paths, {},
        LOCAL, missing={"files": {}}, empty={"target": replace(FILE, files=("/srv/app/*.db",))},
        stale={"files": {"srv/app/data": Path("gone")}}, refused={"files": {"srv/app/data": Path("data")}},
    ),
    row(
        "restorable.check_database_exists", "the database's path", find_database, {},
        "an empty directory is that of a service that has stored nothing yet",
        missing={"files": {}}, stale={"files": {"srv/rows": Path("gone")}},
    ),
    row(
        "restorable.check_no_member_data", "a named path of an etcd server", check_server, {},
        "a path that is missing or empty holds no member's log",
        stale={"files": {"srv/app/data/member/wal/0.wal": "1"}}, refused={"files": {"srv/app/data": Path("data")}},
    ),
    row(
        "restorable.check_companion restorable.check_owners", "a companion", check_paths,
        {"target": replace(FILE, service="app", executable="/srv/app/program", companions=("/srv/app/data",))}, LOCAL,
        missing={"files": {}}, refused={"files": {"srv/app/data": Path("data")}},
        stale={"files": {"srv/app/data": Path()}},
    ),
    row(
        "restorable.check_directory", "the application's directory", check_paths,
        {"target": replace(FILE, service="app", executable="/srv/app/data/program", directory="/srv/app/data"),
         "files": {"srv/app/data/program": ""}}, LOCAL,
        empty={"files": {"srv/app/data": ""}}, refused={"files": {"srv/app/data": Path("data")}},
        stale={"files": {"srv/app/data/program": Path("../other"), "srv/app/other": ""}},
    ),
    row(
        "restorable.check_link_in_database", "a symlink", check_database, {"leads_to": "rows"},
        "a symlink that leads nowhere has no data to lose", refused={"leads_to": "../../../../srv/other"},
    ),
    row(
        "restorable.check_link", "the target's link", leave_tree, {}, LOCAL,
        empty={"files": {TREE.link[1:]: ""}}, refused={"files": {TREE.link[1:]: Path("current")}},
    ),
    row(
        "restorable.check_left_behind", "the service's open files", leave_tree, {},
        "a service without a process writes nothing", stale={"mode": "a"}, **unanswered("status"),
    ),
    row(
        "restorable.check_release", "the installed version's record", compare_release, {}, LOCAL,
        missing={"files": {RECORD: None}}, empty={"files": {RECORD: ""}}, stale={"files": {"opt/shop/old.js": "edit"}},
        refused={"files": {RECORD: Path("published")}},
    ),
    row("restorable.check_room", "the volume's free space", compare_release, {}, LOCAL, empty={"free_blocks": 0}),
    row(
        "restore_plan.preview_rollback", "the saved places", trust_backup, {},
        "a rollback creates a place that is missing", stale={"moved_to": "elsewhere"},
    ),
    *(
        row("backup.verify_file backup.verify_paths", f"the {part} before {when}", decide, {}, LOCAL, **damages(name))
        for when, decide in (("a rollback", trust_backup), ("the stop", reuse_backup))
        for part, name in PARTS.items()
    ),
]  # fmt: skip
