"""Set up and run the requested test tiers, and report which ran and which did not.

``make test`` calls ``python -m tests.tiers``, and ``make test-all`` adds ``--all``, which includes the tests marked
``exhaustive``. ``-k EXPRESSION`` selects tests as in pytest, and skips a tier's other checks. A tier that cannot run
counts as failed, with a message that says what to install. To add a tier, add an entry to ``TIERS``.

With ``--resume``, each tier leaves out the tests that have passed in an earlier run (``tests/support/progress.py``).
With ``--shard``, only a part of the files runs (``tests/support/shards.py``).
"""

import argparse
import contextlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO
from xml.etree import ElementTree

from tests.support import progress, shards, stopping
from tests.support.servers import build, shipped
from tests.support.servers.go import BuildError, install_go

BIN = Path(sys.executable).parent
EXHAUSTIVE = {"BEEHIVE_BACK_AND_FORTH": "50", "TESTS_RANDOM_EXAMPLES": "1", "PYTEST_TIMEOUT": "1800"}
"""The variables that make tests repeat more often and property tests try new examples, with the time for it."""
_BY_TEST = ("--dist", "worksteal")
_BY_FILE = ("--dist", "loadfile", "--no-loadscope-reorder", "--longest-first")
NO_TESTS = 5
"""pytest's exit code when nothing was selected."""
FAILURES: list[str] = []
"""The failed tests of all tiers. They are repeated at the end, because a CI system may keep only the last lines."""
TIMES: list[str] = []
"""How long each tier took, and how many of its tests passed."""


@dataclass(frozen=True)
class Tier:
    """One tier of tests."""

    directories: tuple[str, ...]
    workers: int = 3
    """The number of pytest processes. It exceeds the two cores that are assumed, because many tests mostly wait."""
    by_file: bool = False
    """Whether one worker runs all tests of a file, so that the servers which they share start only once."""
    checks: tuple[str, ...] = ()
    """Commands in the virtual environment that must also succeed."""
    programs: Mapping[str, str] = field(default_factory=dict)
    """The Debian package of each required program, by program name."""
    exhaustive_programs: Mapping[str, str] = field(default_factory=dict)
    """The same for the programs that only its exhaustive tests need."""
    servers: bool = False
    """Whether the tier needs the real servers."""
    go: bool = False
    """Whether the tier needs Go, because its tests build programs."""
    artifacts: bool = False
    """Whether no test of the tier can begin without the tarball and the single file."""
    root: bool = False
    """Whether the tier must run as root, to mount disks and boot hosts."""
    background: bool = False
    """Whether the tier runs while the others do, because it mostly waits. Its output is printed last."""
    ordered: bool = False
    """Whether a test may continue the one above it, so that a resumed run must repeat an unfinished file whole."""
    only_exhaustive: bool = False
    """Whether all its tests are exhaustive, so that only `make test-all` runs it."""
    variables: tuple[str, ...] = ()
    """Environment variables that name programs which cannot be installed. The tier is not run by default without
    them.
    """


_HOST_PROGRAMS = {
    "debootstrap": "debootstrap",
    "systemd-nspawn": "systemd-container",
    "mkfs.ext4": "e2fsprogs",
    "mount": "mount",
    "nsenter": "util-linux",
    "ip": "iproute2",
    "docker-registry": "docker-registry",
    "skopeo": "skopeo",
    "buildah": "buildah",
    "objdump": "binutils",
}

TIERS = {
    "unit": Tier(
        ("tests/unit", "tests/scenarios", "tests/architecture", "tests/compat"),
        checks=(
            "ruff format --check -q .",
            "ruff check -q .",
            "lint-imports",
            "mypy",
            "python -m tests.architecture.complexity",
        ),
    ),
    "integration": Tier(
        ("tests/integration",),
        workers=4,
        by_file=True,
        programs={
            "docker-registry": "docker-registry",
            "skopeo": "skopeo",
            "buildah": "buildah",
            "debootstrap": "debootstrap",
            "objdump": "binutils",
            "setpriv": "util-linux",
            "ip": "iproute2",
            "faketime": "faketime",
            "etcd": "etcd-server",
            "prometheus": "prometheus",
            "lua5.1": "lua5.1",
            "squid": "squid",
            "containerd": "containerd",
            "chromium": "chromium",
            "zsh": "zsh",
            "fish": "fish",
        },
        exhaustive_programs={"qemu-aarch64-static": "qemu-user-static"},
        servers=True,
    ),
    "hosts": Tier(
        ("tests/e2e/hosts",),
        programs=_HOST_PROGRAMS,
        go=True,
        root=True,
    ),
    "cluster": Tier(
        ("tests/e2e/cluster", "tests/e2e/kubeadm", "tests/e2e/release"),
        workers=0,
        programs=_HOST_PROGRAMS,
        servers=True,
        root=True,
        artifacts=True,
        background=True,
        ordered=True,
    ),
    "kubeedge": Tier(
        ("tests/e2e/kubeedge",),
        workers=0,
        programs=_HOST_PROGRAMS,
        servers=True,
        root=True,
        ordered=True,
        variables=("KUBEEDGE_BIN", "KUBEEDGE_CRDS"),
    ),
    "vm": Tier(
        ("tests/e2e/vm",),
        workers=0,
        programs={**_HOST_PROGRAMS, "qemu-system-x86_64": "qemu-system-x86"},
        servers=True,
        root=True,
        artifacts=True,
        ordered=True,
        only_exhaustive=True,
    ),
}
TIERS["platforms"] = replace(
    TIERS["integration"], directories=("tests/e2e/platforms",), workers=0, root=True, only_exhaustive=True
)


class CannotRunError(Exception):
    """A tier's requirement is missing. The message says what to install."""


def missing_packages(tier: Tier) -> list[str]:
    """Return the Debian packages of the required programs that are not installed."""
    return sorted({package for program, package in tier.programs.items() if shutil.which(program) is None})


def unset_variables(tier: Tier) -> list[str]:
    """Return the environment variables that the tier needs and that are not set."""
    return [name for name in tier.variables if not os.environ.get(name)]


def default_tiers() -> list[str]:
    """Return every tier, except those that need environment variables of which none is set."""
    return [name for name, tier in TIERS.items() if not tier.variables or set(tier.variables) & os.environ.keys()]


def prepare(name: str, tier: Tier) -> None:
    """Install and build the tier's missing requirements. Raise ``CannotRunError`` if that is not possible."""
    if tier.root and os.geteuid() != 0:
        raise CannotRunError(f"the {name} tier mounts disks and boots hosts: run it as root")
    if unset := unset_variables(tier):
        raise CannotRunError(f"the {name} tier needs {' and '.join(unset)}: see docs/contributing.md")
    packages = missing_packages(tier)
    if packages:
        _install(name, packages)
    if tier.servers and build.main([]):
        raise CannotRunError(f"the {name} tier needs servers that could not be built (see above)")
    if tier.go:
        try:
            install_go()
        except BuildError as problem:
            raise CannotRunError(f"the {name} tier builds programs with Go: {problem}") from problem
    if tier.artifacts:
        with ThreadPoolExecutor() as pool:
            builds = [pool.submit(make) for make in (shipped.tarball, shipped.edge_file)]
        for failure in filter(None, (one.exception() for one in builds)):
            raise CannotRunError(f"the {name} tier needs the release artifacts: {failure}")


def _install(name: str, packages: list[str]) -> None:
    wanted = f"the {name} tier needs {' and '.join(packages)}: run `apt-get install {' '.join(packages)}` as root"
    if os.geteuid() != 0 or shutil.which("apt-get") is None:
        raise CannotRunError(wanted)
    sys.stderr.write(f"installing {' '.join(packages)}\n")
    # At runlevel 1 the packages start no service.
    environment = {**os.environ, "DEBIAN_FRONTEND": "noninteractive", "RUNLEVEL": "1"}
    for command in (["apt-get", "update"], ["apt-get", "install", "-y", "--no-install-recommends", *packages]):
        done = subprocess.run(
            command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise CannotRunError(f"{wanted}; doing so failed: {done.stderr.strip()[-500:]}")


def run(name: str, tier: Tier, expression: str, exhaustive: bool = False, logs: Path | None = None) -> str:
    """Prepare and run a tier. Return ``passed``, ``failed``, ``stopped``, ``nothing selected`` or why it cannot run."""
    sys.stdout.write(f"== {name}\n")
    sys.stdout.flush()
    try:
        prepare(name, replace(tier, programs={**tier.programs, **tier.exhaustive_programs}) if exhaustive else tier)
    except CannotRunError as problem:
        return f"failed: {problem}"
    return _test(name, tier, expression, exhaustive, logs)


def run_all(tiers: Mapping[str, Tier], expression: str, exhaustive: bool, logs: Path | None = None) -> dict[str, str]:
    """Run the tiers in order, with the first background tier beside the others. Return each tier's result."""
    beside = next((name for name in tiers if tiers[name].background), "") if len(tiers) > 1 else ""
    with ThreadPoolExecutor() as pool, tempfile.TemporaryFile("w+", errors="replace") as output:
        started: Future[str] | None = None
        if beside:
            with contextlib.suppress(CannotRunError):  # it then takes its turn, and `run` reports the problem
                prepare(beside, tiers[beside])
                started = pool.submit(_test, beside, tiers[beside], expression, exhaustive, logs, output)
        results = {
            name: run(name, tiers[name], expression, exhaustive, logs)
            for name in tiers
            if not (started and name == beside) and not stopping.STOPPED.is_set()
        }
        if started:
            results[beside] = started.result()
            output.seek(0)
            sys.stdout.write(f"== {beside}\n{output.read()}")
    return {name: results[name] for name in tiers if name in results}


def _test(
    name: str, tier: Tier, expression: str, exhaustive: bool, logs: Path | None, output: IO[str] | None = None
) -> str:
    began = time.monotonic()
    selection = ["-k", expression] if expression else []
    checks = () if expression else tier.checks
    broken = [check.split()[0] for check in checks if _code([str(BIN / check.split()[0]), *check.split()[1:]])]
    selection += [] if exhaustive else ["-m", "not exhaustive"]
    workers = ("-n", str(tier.workers), *(_BY_FILE if tier.by_file else _BY_TEST)) if tier.workers else ()
    with tempfile.TemporaryDirectory() as directory:
        report, log = Path(directory, "junit.xml"), (logs or Path(directory)) / f"{name}.jsonl"
        earlier = progress.read(log)
        options = ("-q", f"--junitxml={report}", "-o", "junit_family=xunit1", *workers)  # It allows record_property.
        plugin = ("-p", progress.__name__, f"--progress={log}", *(["--whole-files"] if tier.ordered else []))
        code = _code([sys.executable, "-m", "pytest", *options, *plugin, *tier.directories, *selection], output)
        FAILURES.extend(_failures(report))
        _note_counts(name, time.monotonic() - began, earlier, progress.read(log)[len(earlier) :])
    if stopping.STOPPED.is_set():
        return "stopped"
    if code == NO_TESTS and expression:
        return "nothing selected"
    if code and not (code == NO_TESTS and progress.passed(earlier)):
        broken.append("pytest")
    return f"failed: {', '.join(broken)}" if broken else "passed"


def _note_counts(name: str, seconds: float, earlier: list[progress.Entry], now: list[progress.Entry]) -> None:
    failed = sum(one.outcome == progress.FAILED for one in now)
    before = f", {len(progress.passed(earlier))} passed earlier" if earlier else ""
    TIMES.append(f"{name}: {progress.duration(seconds)}, {len(progress.passed(now))} passed, {failed} failed{before}")
    repeated = progress.passed(earlier + now) & {one.name for one in earlier if one.outcome == progress.FAILED}
    TIMES.extend(f"PASSED ONLY WHEN REPEATED {test}" for test in sorted(repeated))


def _failures(report: Path) -> list[str]:
    """Return a line for each failed test in a JUnit report, with its message and the place that raised it."""
    lines = []
    for case in ElementTree.parse(report).iter("testcase") if report.exists() else ():
        for problem in (*case.iter("failure"), *case.iter("error")):
            message = " ".join(problem.get("message", "").split())[:300]
            places = re.findall(r"^(\S+\.py:\d+): ", problem.text or "", re.MULTILINE)
            lines.append(f"FAILED {case.get('name')} at {', '.join(places[:2]) or case.get('classname')}: {message}")
    return lines


def _code(command: list[str], output: IO[str] | None = None) -> int:
    return stopping.run(command, stdout=output, stderr=output)


def summary(results: Mapping[str, str]) -> str:
    """Return the summary line, with each tier's result and the tiers that were left out."""
    ran = ", ".join(f"{name} {result}" for name, result in results.items())
    left_out = [
        f"{name} (set {' and '.join(unset)})" if (unset := unset_variables(tier)) else name
        for name, tier in TIERS.items()
        if name not in results
    ]
    return f"tiers: {ran}; not run: {', '.join(left_out) or 'none'}"


def succeeded(results: Mapping[str, str]) -> bool:
    """Return whether something ran and nothing failed."""
    return "passed" in results.values() and set(results.values()) <= {"passed", "nothing selected"}


def split_into(count: int, tiers: Mapping[str, Tier]) -> shards.Split:
    """Split the files of these tiers into shards. A tier with several workers is taken to use both cores."""
    seconds = {}
    for tier in tiers.values():
        speed = 2 if tier.workers else 1
        seconds |= {file: alone / speed for file, alone in shards.seconds_by_file(tier.directories).items()}
    return shards.Split(seconds, count)


def limit_to(files: Sequence[str], tiers: Mapping[str, Tier]) -> dict[str, Tier]:
    """Return the tiers that have any of these files, each with only those."""
    limited = {}
    for name, tier in tiers.items():
        if own := sorted(file for file in files if any(map(Path(file).is_relative_to, tier.directories))):
            limited[name] = replace(tier, directories=tuple(own))
    return limited


def main(arguments: Sequence[str]) -> int:
    """Run the tiers named in ``arguments``. Return 0 if all passed."""
    parser = argparse.ArgumentParser(prog="make test")
    parser.add_argument("tiers", nargs="*", metavar="TIERS", help=f"any of {', '.join(TIERS)}")
    parser.add_argument("-k", dest="expression", default="")
    parser.add_argument("--all", action="store_true", help="include the exhaustive tests")
    parser.add_argument("--resume", choices=progress.RESUME, help="the source whose earlier passes are not repeated")
    parser.add_argument("--shard", type=shards.parse, help="run only this part of the files, such as 2/5")
    asked = parser.parse_args(arguments)
    if asked.shard and (asked.tiers or asked.expression or asked.resume == "any" or not asked.all):
        parser.error("a shard of make test-all runs whole on one source: leave out TIERS, K and RESUME=any")
    asked.tiers = ["integration" if name == "real" else name for name in asked.tiers]  # its former name
    if unknown := [name for name in asked.tiers if name not in TIERS]:
        parser.error(f"{unknown[0]} is not a tier: choose from {', '.join(TIERS)}")
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # or each of the many processes would compile the project again
    os.environ.setdefault("GOGC", "400")  # The servers then use more memory and less CPU.
    if asked.all:
        os.environ.update(EXHAUSTIVE | dict(os.environ))
    names = asked.tiers or [name for name in default_tiers() if asked.all or not TIERS[name].only_exhaustive]
    tiers, split = {name: TIERS[name] for name in names}, None
    if asked.shard:
        tiers = {name: tier for name, tier in TIERS.items() if not tier.variables}  # the same on every machine
        split = split_into(asked.shard.of, tiers)
        tiers = limit_to(split.files[asked.shard.number], tiers)
        sys.stdout.write(f"{split.forecast(asked.shard.number)}\n")
    logs = progress.DIRECTORY / ("test-all" if asked.all else "test") if asked.resume else None
    warning = progress.open_logs(logs, asked.resume) if logs else ""
    with stopping.stoppable():
        results = run_all(tiers, asked.expression, asked.all, logs)
    sys.stdout.writelines(f"{line}\n" for line in (*TIMES, warning, *FAILURES, summary(results)) if line)
    passed = succeeded(results) and not stopping.STOPPED.is_set()
    if split:
        split.record(asked.shard.number, passed=passed)
        sys.stdout.write(f"{split.summary()}\n")
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
