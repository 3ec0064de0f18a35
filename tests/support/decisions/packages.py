"""The rows for the packages' checks. The commands' answers are given here, and tests/e2e has the real programs."""

import contextlib
from pathlib import Path
from unittest import mock

from msgspec.structs import replace

from beehive.errors import UnavailableError
from modules.upgrader.kinds.packages import programs, target
from modules.upgrader.kinds.packages.apt import Apt
from modules.upgrader.kinds.packages.commands import Commands, Output
from modules.upgrader.kinds.packages.dnf import host_dnf
from modules.upgrader.kinds.packages.model import Package, join_names
from tests.support.decisions.table import LOCAL, lay, row, with_directory
from tests.support.fakes.memory_host import FILE, NEW, OLD, MemoryHost

INSTALLED, HOLDS, PLAN, REMOVALS = "${Status}\n", "${Conffiles}", "--simulate install", "--simulate --ignore-hold"
DNF_REMOVALS, DNF_HOLDS, DNF_PLAN = "--allowerasing", "--disablerepo=* install", "--assumeno install"


def listing(version):
    return "".join(f"{name}\tall\t{version}\tinstall ok installed\n" for name in ("app", "lib"))


APT = {
    INSTALLED: listing("1.22.0"),
    HOLDS: "lib\tall\t1.22.0\tinstall ok installed\t\f",
    "--print-architecture": "amd64",
    "apt-config shell": "PLACE=/nonexistent",
    " policy ": "     1.23.0 500\n        500 file:/srv ./ Packages\n",
    PLAN: "Inst lib [1.22.0] (1.23.0 local [all])\nInst app [1.22.0] (1.23.0 local [all])\n",
}
"""The output for a part of a command line. Any other command succeeds without output."""
DNF = dict.fromkeys((DNF_REMOVALS, DNF_HOLDS), Output(1, "Upgrading:\n lib  noarch  1.23.0-1  @commandline  6 k\n"))


@contextlib.contextmanager
def answered(answers):
    def run(_commands, *argv, cwd=None, **_):
        line = " ".join(map(str, argv))
        found = next((answer for part, answer in answers.items() if part in line), None)
        if isinstance(found, Exception):
            raise found
        if found is None and "download" in argv:
            lay(cwd, {"file.deb": argv[-1]})
        return found if isinstance(found, Output) else Output(0, found or "")

    with (
        mock.patch.multiple(
            Commands,
            run=run,
            change=lambda own, argv, _: run(own, *argv),
            take_lock=lambda *_: contextlib.nullcontext(),
        ),
        mock.patch("shutil.which", lambda name, **_: name if name in ("dpkg-query", "dnf-3") else None),
        mock.patch("modules.upgrader.kinds.packages.dpkg.paths_in", return_value=[]),
    ):
        yield


@with_directory
def prepare(root, answers=None, later=None, owner="app", damage=None, reserve=0):
    """Fetch as the Check step does, and verify as keadm does before the stop. `later` has the answers that it gets."""
    host = MemoryHost(root, target=replace(FILE, install="package", packages=("app",)))
    host.config = replace(host.config, limits=replace(host.config.limits, reserve_bytes=reserve))
    with answered(APT | (answers or {})):
        with (
            mock.patch.object(host.layout, "is_simulated", False),
            mock.patch.object(target, "owner_of", return_value=owner),
        ):
            packages = target.check_target(host, 60)
        name = target.fetch_upgrade(host, packages, OLD, NEW, from_image=False).name
    for pattern, content in (damage or {}).items():
        lay(root, dict.fromkeys(host.layout.package_store.glob(pattern), content))
    with mock.patch.multiple(programs, is_kubelet=lambda _: True, extract_programs=mock.Mock()):
        programs.check_packaged_kubelet(host, OLD, NEW)
    with answered(APT | (later or {})):
        packages.verify(packages.load(name))


@with_directory
def install(root, answers=None):
    with answered(APT | {INSTALLED: listing("1.23.0")} | (answers or {})):
        Apt(Commands(MemoryHost(root), 60), root, root).install({Package("app", "1.23.0"): Path("app.deb")})


@with_directory
def ask_dnf(root, answers=None):
    with answered(DNF | (answers or {})):
        dnf, file = host_dnf(Commands(MemoryHost(root), 60), root, root), Path("lib.rpm")
        return join_names([*dnf.removals([file], ()), *dnf.held({Package("lib", "1.23.0-1"): file})])


@with_directory
def plan_with_dnf(root, answers=None):
    offered = {"repoquery": "updates lib noarch 1.23.0-1\n", DNF_PLAN: DNF[DNF_HOLDS]}
    with answered(offered | (answers or {})):
        host_dnf(Commands(MemoryHost(root), 60), root, root).resolve(["lib"], "1.23.0", None)


def answering(command, when="answers", **more):
    """A command that was killed gives the missing answer."""
    faults = {"missing": Output(-9, ""), "refused": Output(2, "", "E: denied"), "late": UnavailableError("timed out")}
    return {fault: {when: {command: answer}} for fault, answer in (faults | more).items()}


UNEXPLAINED = {"empty": Output(1, ""), "refused": Output(1, "", "Error: rpmdb open failed in /var/lib/rpm")}
NONE = "a command that succeeds and lists nothing has found nothing"
ROWS = [
    row(
        "packages.check_target", "the program's owner", prepare, {}, "any failure of the query gives no owner",
        missing={"owner": ""}, stale={"owner": "other"},
    ),
    row("packages.check_target", "the installed packages", prepare, {}, LOCAL, **answering(INSTALLED, empty="")),
    row(
        "packages.check_space", "the free space", prepare, {}, "check_disk_space has the other faults",
        missing={"reserve": 2**62},
    ),
    row(
        "packages.require_success", "the offered versions", prepare, {},
        **answering(" policy ", empty="", stale="     1.22.0 500\n"),
    ),
    row("packages.refuse_removals", "apt's plan", prepare, {}, NONE, **answering(PLAN, stale="Remv other\n")),
    row("packages.fetch", "the file for a rollback", prepare, {}, LOCAL, **answering("download lib=1.22.0", empty="")),
    row(
        "packages.check_plan", "apt's plan before the stop", prepare, {}, NONE,
        **answering(REMOVALS, "later", stale="Remv other\n"),
    ),
    row(
        "packages.check_holds packages.refuse_held", "dpkg's holds", prepare, {}, NONE,
        **answering(HOLDS, "later", stale=APT[HOLDS].replace("install ok", "hold ok")),
    ),
    row(
        "packages.verify packages.check_unchanged", "the packages before the stop", prepare, {},
        **answering(INSTALLED, "later", empty="", stale=listing("1.22.1")),
    ),
    *(
        row(
            "packages.check_files packages.check_packaged_kubelet", f"the stored {name}", prepare, {}, LOCAL,
            **{fault: {"damage": {f"{name}/*": content}} for fault, content in contents.items()},
        )
        for contents in [{"missing": None, "empty": "", "stale": "{}", "refused": Path()}]
        for name in ("files", "transactions")
    ),
    row(
        "packages.require_change", "apt's result", install, {}, **answering("--reinstall"),
        empty={"answers": {INSTALLED: ""}}, stale={"answers": {INSTALLED: APT[INSTALLED]}},
    ),
    row("packages.refuse_kernels", "what the files provide", ask_dnf, {}, NONE, **answering("--provides")),
    row(
        "packages.removals", "dnf's plan", ask_dnf, {}, LOCAL, **answering(DNF_REMOVALS, empty=Output(1, "")),
    ),
    row("packages.require_usable", "dnf's plan", plan_with_dnf, {}, LOCAL, **answering(DNF_PLAN, **UNEXPLAINED)),
    row("packages.held", "dnf's version locks", ask_dnf, {}, LOCAL, **answering(DNF_HOLDS, **UNEXPLAINED)),
]  # fmt: skip
