"""Set up and run the requested test tiers, and report which ran and which did not.

Each test target of make calls ``python -m tests.tiers --target NAME``; ``support/runner/selection.py`` says which tests
it has. ``-k EXPRESSION`` selects among them as in pytest. All tiers are prepared before the first test, and a missing
requirement ends the run with a message that says what to do. To add a tier, add an entry to ``TIERS``.

With ``--resume``, each tier leaves out the tests that have passed in an earlier run (``support/runner/progress.py``).
With ``--shard``, only a part of the files runs (``support/runner/shards.py``).
"""

import argparse
import operator
import os
import re
import shutil
import sys
import tempfile
import time
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO
from xml.etree import ElementTree

from tests.support.hosts import python
from tests.support.runner import progress, selection, shards, stopping, system
from tests.support.runner.selection import Target
from tests.support.runner.system import CannotRunError
from tests.support.servers import build, shipped
from tests.support.servers.go import BuildError, install_go

EXHAUSTIVE = {"BEEHIVE_BACK_AND_FORTH": "50", "TESTS_RANDOM_EXAMPLES": "1", "PYTEST_TIMEOUT": "1800"}
"""The variables that make tests repeat more often and property tests try new examples, with the time for it."""
_BY_TEST = ("--dist", "worksteal")
_BY_FILE = ("--dist", "loadfile", "--no-loadscope-reorder", "--longest-first")
NO_TESTS = 5
"""pytest's exit code when nothing was selected."""
LEFT_TO_OTHERS = "CI also runs make static, make test-rootless and make test-root: see tests/README.md"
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
    programs: Mapping[str, str] = field(default_factory=dict)
    """The Debian package of each program that its `root` tests need, by program name."""
    exhaustive_programs: Mapping[str, str] = field(default_factory=dict)
    """The same for the programs that only its exhaustive tests need."""
    servers: bool = False
    """Whether the tier needs the real servers."""
    artifacts: bool = False
    """Whether its `root` tests need the tarball, the single file and the Python for booted hosts."""
    root: bool = False
    """Whether all its tests need root, so that `make test` leaves it out."""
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
    "rsync": "rsync",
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
        programs={"pgrep": "procps", "setpriv": "util-linux", "rsync": "rsync"},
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
            "rsync": "rsync",
            "mkfs.xfs": "xfsprogs",
            "mkfs.ext4": "e2fsprogs",
            "squid": "squid",
            "haproxy": "haproxy",
            "containerd": "containerd",
            "chromium": "chromium",
            "zsh": "zsh",
            "fish": "fish",
        },
        exhaustive_programs={
            "qemu-aarch64-static": "qemu-user-static",
            "semver": "node-semver",
            "dockerd": "docker.io",
            "pass": "pass",
            "gcc": "build-essential",
        },
        servers=True,
        artifacts=True,
    ),
    "hosts": Tier(
        ("tests/e2e/hosts",),
        programs=_HOST_PROGRAMS,
        root=True,
        artifacts=True,
    ),
    "cluster": Tier(
        ("tests/e2e/cluster", "tests/e2e/kubeadm", "tests/e2e/release"),
        workers=0,
        programs=_HOST_PROGRAMS,
        servers=True,
        root=True,
        artifacts=True,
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


def missing_packages(tiers: Iterable[Tier], target: Target) -> list[str]:
    """Return the Debian packages of the required programs that are not installed."""
    programs: dict[str, str] = {}
    for tier in tiers:
        programs |= {**tier.programs, **(tier.exhaustive_programs if target is Target.TEST_ALL else {})}
    return sorted({package for program, package in programs.items() if shutil.which(program) is None})


def unset_variables(tier: Tier) -> list[str]:
    """Return the environment variables that the tier needs and that are not set."""
    return [name for name in tier.variables if not os.environ.get(name)]


def default_tiers() -> list[str]:
    """Return every tier, except those that need environment variables of which none is set."""
    return [name for name, tier in TIERS.items() if not tier.variables or set(tier.variables) & os.environ.keys()]


def first_target(tier: Tier) -> Target:
    """Return the smallest target that has tests of this tier. The later ones have some too."""
    return Target.TEST_ALL if tier.only_exhaustive else Target.TEST_ROOT if tier.root else Target.TEST


def prepare(tiers: Mapping[str, Tier], target: Target) -> None:
    """Install and build what the tiers need. Raise ``CannotRunError`` if that is not possible."""
    for name, tier in tiers.items():
        if unset := unset_variables(tier):
            raise CannotRunError(f"the {name} tier needs {' and '.join(unset)}: see docs/development/contributing.md")
    servers = any(tier.servers for tier in tiers.values())
    try:
        if target is Target.TEST:
            build.provide(build.MAIN_PROGRAMS if servers else ())
            return
        if target is Target.TEST_ROOTLESS:
            install_go()
            build.provide(build.PROGRAMS if servers else ())
            return
        system.require_privileges()
        if packages := missing_packages(tiers.values(), target):
            system.install(packages)
        install_go()
        build.provide(build.PROGRAMS if servers else ())
        if any(tier.artifacts for tier in tiers.values()):
            sys.stderr.write("providing the release artifacts\n")
            with ThreadPoolExecutor() as pool:
                list(pool.map(operator.call, (shipped.tarball, shipped.edge_file, python.installation)))
    except (BuildError, shipped.ShippingError) as problem:
        raise CannotRunError(str(problem)) from problem


def run_all(tiers: Mapping[str, Tier], expression: str, target: Target, logs: Path | None) -> dict[str, str]:
    """Run the tiers in turn. Only `make test` runs its two side by side, because its main paths often wait."""
    if target is not Target.TEST or tiers.keys() != {"unit", "integration"}:
        remaining = (name for name in tiers if not stopping.STOPPED.is_set())
        return {name: run(name, tiers[name], expression, target, logs) for name in remaining}
    with tempfile.TemporaryFile("w+") as output, ThreadPoolExecutor() as pool:
        integration = pool.submit(run, "integration", tiers["integration"], expression, target, logs, output=output)
        unit = run("unit", replace(tiers["unit"], workers=0), expression, target, logs)
        results = {"unit": unit, "integration": integration.result()}
        output.seek(0)
        sys.stdout.write(output.read())
    return results


def run(
    name: str,
    tier: Tier,
    expression: str,
    target: Target = Target.TEST,
    logs: Path | None = None,
    *,
    output: IO[str] | None = None,
) -> str:
    """Run a prepared tier. Return ``passed``, ``failed: WHAT``, ``stopped`` or ``nothing selected``."""
    print(f"== {name}", file=output, flush=True)
    began = time.monotonic()
    count = tier.workers - 1 if target is Target.TEST else tier.workers  # The suite has fewer files, and waits less.
    workers = ("-n", str(count), *(_BY_FILE if tier.by_file else _BY_TEST)) if tier.workers else ()
    with tempfile.TemporaryDirectory() as directory:
        report, log = Path(directory, "junit.xml"), (logs or Path(directory)) / f"{name}.jsonl"
        earlier = progress.read(log)
        options = ("-q", f"--junitxml={report}", "-o", "junit_family=xunit1", *workers)  # It allows record_property.
        plugin = ("-p", progress.__name__, f"--progress={log}", *(["--whole-files"] if tier.ordered else []))
        tests = (*tier.directories, "-k", expression, "-p", selection.__name__, f"--target={target}")
        code = stopping.run([sys.executable, "-m", "pytest", *options, *plugin, *tests], stdout=output)
        FAILURES.extend(_failures(report))
        _note_counts(name, time.monotonic() - began, earlier, progress.read(log)[len(earlier) :])
    if stopping.STOPPED.is_set():
        return "stopped"
    if code == NO_TESTS and expression:
        return "nothing selected"
    if code and not (code == NO_TESTS and progress.passed(earlier)):
        return "failed: pytest"
    return "passed"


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


def _parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="make test")
    parser.add_argument("tiers", nargs="*", metavar="TIERS", help=f"any of {', '.join(TIERS)}")
    parser.add_argument("-k", dest="expression", default="")
    parser.add_argument("--target", type=Target, choices=list(Target), default=Target.TEST)
    parser.add_argument("--resume", choices=progress.RESUME, help="the source whose earlier passes are not repeated")
    parser.add_argument("--shard", type=shards.parse, help="run only this part of the files, such as 2/5")
    asked = parser.parse_args(arguments)
    if asked.shard and (asked.tiers or asked.expression or asked.resume == "any" or asked.target != Target.TEST_ALL):
        parser.error("a shard of make test-all runs whole on one source: leave out TIERS, K and RESUME=any")
    asked.tiers = ["integration" if name == "real" else name for name in asked.tiers]  # its former name
    order = list(Target).index
    available = [name for name, tier in TIERS.items() if order(first_target(tier)) <= order(asked.target)]
    for name in asked.tiers:
        if name not in TIERS:
            parser.error(f"{name} is not a tier: choose from {', '.join(TIERS)}")
        if name not in available:
            parser.error(f"make {asked.target} has no {name} tier: run make {first_target(TIERS[name])} TIERS={name}")
    asked.tiers = asked.tiers or [name for name in default_tiers() if name in available]
    return asked


def main(arguments: Sequence[str]) -> int:
    """Run the tiers named in ``arguments``. Return 0 if all passed."""
    asked = _parse(arguments)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # or each of the many processes would compile the project again
    os.environ.setdefault("GOGC", "400")  # The servers then use more memory and less CPU.
    if asked.target is Target.TEST_ALL:
        os.environ.update(EXHAUSTIVE | dict(os.environ))
    tiers, split = {name: TIERS[name] for name in asked.tiers}, None
    if asked.shard:
        tiers = {name: tier for name, tier in TIERS.items() if not tier.variables}  # the same on every machine
        split = split_into(asked.shard.of, tiers)
        tiers = limit_to(split.files[asked.shard.number], tiers)
        sys.stdout.write(f"{split.forecast(asked.shard.number)}\n")
    try:
        prepare(tiers, asked.target)
    except CannotRunError as problem:
        sys.stderr.write(f"make {asked.target} ran no test: {problem}\n")
        return 1
    logs = progress.DIRECTORY / str(asked.target) if asked.resume else None
    warning = progress.open_logs(logs, asked.resume) if logs else ""
    with stopping.stoppable():
        results = run_all(tiers, asked.expression, asked.target, logs)
    left = LEFT_TO_OTHERS if asked.target is Target.TEST else ""
    sys.stdout.writelines(f"{line}\n" for line in (*TIMES, warning, *FAILURES, summary(results), left) if line)
    passed = succeeded(results) and not stopping.STOPPED.is_set()
    if split:
        split.record(asked.shard.number, passed=passed)
        sys.stdout.write(f"{split.summary()}\n")
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
