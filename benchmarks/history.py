"""`make bench NAME=history [NODES=500,5000] [YEARS=1,10] [SEED=1] [ROUNDS=3]`: all reading work in a fleet with a past.

A real kube-apiserver holds the Nodes of `fleet.py` and the jobs of `past.py`. The shipped program runs each command
that reads the cluster, in alternating order, and its CPU time and peak memory count. kubectl is the yardstick. The same
program then serves the page and the webhook, as `history_servers.py` describes.

`RELEASE=0.9.0` also measures that release, with the shortest past only, because its cost grows with the square of the
jobs. `SOURCE=1` runs the sources instead of building them.
"""

import os
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from beehive_demo.children import COMMAND
from benchmarks import history_servers, past
from benchmarks.measure import Goal, ratio, spread, table, write
from tests.compat.released import RELEASES, Release, Released
from tests.support.fakes.edges import names
from tests.support.fleets.scripted_agents import RolloutEnvironment
from tests.support.servers import shipped
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.build import KUBECTL, build

_BOTH, _STATUS = "kubectl get nodes,nuj", "beehive status"
_JOBS = ("job-0-75", "job-0-3")
"""A job over the whole fleet, and a small one."""
_DESCRIBES = (
    *(f"beehive job describe {job}" for job in _JOBS),
    "beehive rollout describe north",
    "beehive node describe {well}",
    "beehive node describe {off}",
    "beehive reboot-policy list",
)
_NEXT = "--version v1.24.0 --selector kubernetes.io/os=linux"
_OTHERS = (
    "node list",
    "job list",
    "rollout list",
    "etcd status",
    "version",
    f"rollout plan next {_NEXT}",
    f"job plan {_NEXT}",
    f"rollout resume {past.SUSPENDED} --dry-run",
    "node release {held} --dry-run",
    "rollout undo north --dry-run",
    "rollout watch north",
    "job retry job-0-75 --dry-run",
    "job rollback job-0-75 --dry-run",
    "job watch job-0-75",
    f"job create next {_NEXT} --dry-run",
)
_OF_SETTINGS = "beehive rollout plan settings --set modules.edgeHub.heartbeat=20 --selector kubernetes.io/os=linux"
"""No release has this command yet."""
_NO_JOBS = Goal("CPU", "beehive job list -l none", "kubectl get nuj -l none", 4, at_least=False)
GOALS = (
    *(
        Goal(unit, command, _BOTH, bound, at_least=False)
        for command in (_STATUS, "beehive doctor")
        for unit, bound in (("CPU", 1), ("memory", 2))
    ),
    *(Goal("CPU", command, _STATUS, 0.5, at_least=False) for command in _DESCRIBES),
    *(Goal("CPU", f"beehive job describe {job}", f"beehive job logs {job}", 2, at_least=False) for job in _JOBS),
    _NO_JOBS,
)
COMMANDS = (
    *dict.fromkeys(command for goal in GOALS for command in (goal.under, goal.over)),
    *(f"beehive {words}" for words in _OTHERS),
)
_MEASURE = """
import os, subprocess, sys
child = subprocess.Popen(sys.argv[1:], stdout=subprocess.DEVNULL)
_, status, used = os.wait4(child.pid, 0)
print(os.waitstatus_to_exitcode(status), used.ru_utime + used.ru_stime, used.ru_maxrss / 1000)
"""
"""A child starts with its parent's peak memory, so a small process starts the command."""
_FINDS_PROBLEMS = (_STATUS, "beehive doctor", "beehive etcd status")
_NOW = "now"
_MAX_GROWTH_OF_ONE_OBJECT = 3
"""How much more the view of one Node or rollout may cost in the largest fleet than in the smallest."""
type Figures = dict[str, dict[str, list[float]]]
"""By unit and work, the figure of each round."""
type Program = Sequence[str]


class Case(NamedTuple):
    """One column of the tables."""

    source: str
    nodes: int
    years: int

    def __str__(self) -> str:
        return f"{self.source}, {self.nodes:,} Nodes, {self.years} y"


def _run_commands(
    field: RolloutEnvironment, beehive: Program, commands: Sequence[str]
) -> Iterator[history_servers.Cost]:
    programs = {"beehive": beehive, "kubectl": [str(build(KUBECTL))]}
    hosts = {"held": past.held_node(field.nodes), **history_servers.hosts_of(field)}
    environment = {**os.environ, "KUBECONFIG": str(field.server.kubeconfig)}
    for command in commands:
        program, *words = command.format(**hosts).split()
        call = [sys.executable, "-S", "-c", _MEASURE, *programs[program], *words]
        done = subprocess.run(call, env=environment, capture_output=True, text=True, check=True)
        code, seconds, megabytes = map(float, done.stdout.split())
        assert code == 0 or (code == 1 and command in _FINDS_PROBLEMS), f"{command}: {done.stderr}"
        yield history_servers.Cost(command, seconds, megabytes)


def measure(field: RolloutEnvironment, beehive: Program, commands: Sequence[str], rounds: int) -> Figures:
    figures: Figures = {"CPU": defaultdict(list), "memory": defaultdict(list)}
    for turn in range(rounds):
        with past.with_leader(field.server):
            costs = [*_run_commands(field, beehive, commands[::-1] if turn % 2 else commands)]
            costs += history_servers.open_views(field, beehive)
        for cost in (*costs, *history_servers.review_jobs(field, beehive)):
            figures["CPU"][cost.work].append(cost.seconds)
            figures["memory"][cost.work].append(cost.megabytes)
    return figures


def _cpu(figures: Figures, work: str) -> float:
    return spread(figures["CPU"][work]).median


def _verdict(value: float, bound: float) -> str:
    return f"{value:.2f} {'met' if value <= bound else 'missed'}"


def _growth_table(results: dict[Case, Figures], works: Sequence[str]) -> str:
    """Compare each case with the smallest fleet and with the shortest past. No cost may grow faster than they do."""
    nodes, years = min(case.nodes for case in results), min(case.years for case in results)
    pairs = [
        (case, base)
        for case in results
        for base in (case._replace(nodes=nodes), case._replace(years=years))
        if base != case
    ]

    def growth(work: str, case: Case, base: Case) -> str:
        if work not in results[case]["CPU"]:
            return "-"
        is_of_one_object = work in history_servers.OF_ONE_OBJECT and case.nodes != base.nodes
        bound = _MAX_GROWTH_OF_ONE_OBJECT if is_of_one_object else case.nodes * case.years / (base.nodes * base.years)
        return f"{_verdict(_cpu(results[case], work) / _cpu(results[base], work), bound)} (<= {bound:g})"

    head = [
        f"{case} / {f'{base.nodes:,} Nodes' if case.nodes != base.nodes else f'{base.years} y'}" for case, base in pairs
    ]
    rows = [[work, *(growth(work, *pair) for pair in pairs)] for work in works]
    return table(["growth of the CPU time", *head], rows) if pairs else ""


def show(results: dict[Case, Figures]) -> None:
    def cost(figures: Figures, work: str) -> str:
        if work not in figures["CPU"]:
            return "-"
        return f"{_cpu(figures, work):.3f} s, {spread(figures['memory'][work]).median:.0f} MB"

    works, head = list([*results.values()][-1]["CPU"]), list(map(str, results))
    costs = [[work, *(cost(figures, work) for figures in results.values())] for work in works]
    goals = [
        [
            f"{goal.text}: {goal.over} / {goal.under} <= {goal.bound}",
            *(_verdict(ratio(goal, figures[goal.text]).median, goal.bound) for figures in results.values()),
        ]
        for goal in GOALS
    ]
    print(table(["median", *head], costs), table(["goal", *head], goals), _growth_table(results, works), sep="\n\n")


def main(programs: dict[str, Program], counts: list[int], ages: list[int], seed: int, rounds: int) -> None:
    """Measure, and print the tables."""
    results = {}
    for count in counts:
        with tempfile.TemporaryDirectory(prefix="beehive-bench-") as name:
            server = ApiServer.started(Path(name))
            try:
                field = RolloutEnvironment(server, Path(name), ())
                past.create_present(field, names(count))
                for years in range(1, max(ages) + 1):
                    past.create_year(field, years - 1, seed)
                    for source, program in programs.items():
                        if years == min(ages) or (years in ages and source == _NOW):
                            commands = (*COMMANDS, _OF_SETTINGS) if source == _NOW else COMMANDS
                            results[Case(source, count, years)] = measure(field, program, commands, rounds)
            finally:
                server.remove()
    write("history", {str(case): figures for case, figures in results.items()})
    show(results)


def _program(release: Release | None, directory: Path) -> Program:
    if os.environ.get("SOURCE"):
        return Released(release, directory).beehive if release else COMMAND
    return [str(shipped.unpacked(release) / "usr/local/lib/beehive/beehive")]


def _programs(directory: Path) -> dict[str, Program]:
    releases = {release.version: release for release in RELEASES}
    earlier = {version: _program(releases[version], directory)} if (version := os.environ.get("RELEASE")) else {}
    return {**earlier, _NOW: _program(None, directory)}


def _numbers(variable: str, default: str) -> list[int]:
    return [int(text) for text in os.environ.get(variable, default).split(",")]


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="beehive-source-") as _source:
        _sizes = _numbers("NODES", "500,5000"), _numbers("YEARS", "1,10")
        main(_programs(Path(_source)), *_sizes, *_numbers("SEED", "1"), *_numbers("ROUNDS", "3"))
