"""Tests killing the agent, keadm or both at each step and phase of an upgrade, all on one host.

By default the three cases take turns from one pause point to the next. `BEEHIVE_CUTS=all` tries each at every point.
"""

import itertools
import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import pytest

from beehive.messages.tasks import TaskReport
from modules.clients.file_digests import digest_of
from tests.support.hosts.cuts import reached
from tests.support.hosts.edge import NEW, OLD, Edge
from tests.support.hosts.forge import HostFactory
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.exhaustive


AGENT, TOOL = "agent", "tool"
BAD = "v1.24.0"
WHO = ((AGENT,), (TOOL,), (AGENT, TOOL))
FORWARD = ("prepare", "stop", "save", "swap", "start", "verify")
BACK = ("undo-stop", "undo-restore", "undo-start", "undo-verify")
STEPS = ("before step Check", "after step Check", "before step BackUp", "after step BackUp", "before step Upgrade")
_ALL = os.environ.get("BEEHIVE_CUTS") == "all"


@dataclass(frozen=True)
class Kill:
    """Which processes to kill, and at which pause point."""

    who: tuple[str, ...]
    moment: str
    good: bool = True
    """Whether the new version works."""


def kills() -> Iterator[Kill]:
    """Yield the kills to try in this run."""
    moments = [f"{when} _perform {phase}" for phase in FORWARD for when in ("before", "after")]
    undo = [f"{when} _perform {phase}" for phase in BACK for when in ("before", "after")]
    turn = itertools.cycle(WHO)
    for moment in (*moments, *undo):
        for who in WHO if _ALL else (next(turn),):
            yield Kill(who, moment, good=moment in moments)
    for step in STEPS if _ALL else STEPS[1::2]:
        yield Kill((AGENT,), step)


@pytest.fixture
def host(forge: HostFactory) -> Iterator[Edge]:
    """Yield a booted idle host whose agent restarts quickly after a crash and supports pause points."""
    made = Edge(forge.machine(), soak=0.3)
    made.install(standin(OLD))
    quick = made.machine.path("/etc/systemd/system/beehive-edge.service.d/quick.conf")
    quick.parent.mkdir()
    quick.write_text("[Service]\nRestartSec=0.2\nReadWritePaths=/cut\n")
    cut = made.machine.directory / "cut"
    cut.mkdir()
    made.machine.shared["/cut"] = cut
    made.machine.boot()
    yield made
    made.machine.remove()


def tried(host: Edge, number: int, kill: Kill) -> TaskReport:
    """Run one upgrade with one kill, and return the agent's final report."""
    before, cut = host.running(), host.machine.directory / "cut"
    version = (NEW if before == OLD else OLD) if kill.good else BAD
    program = standin(version, Variant.GOOD if kill.good else Variant.CRASHING)
    for left in ("at", "go"):
        (cut / left).unlink(missing_ok=True)
    (cut / "stepping").write_text(kill.moment)
    host.give_to_agent(program, uid=f"{number:08x}-0000-4000-8000-000000000000", version=version, allow_downgrade=True)
    host.machine.run("systemctl", "start", "beehive-edge")
    wait_until(lambda: reached(cut), f"the moment {kill.moment}", 60, seen=host.explain)
    (cut / "stepping").unlink()
    for one in kill.who:
        host.machine.kill_main({AGENT: "beehive-edge.service", TOOL: host.unit}[one])
    (cut / "go").write_text("1000")
    wait_until(lambda: host.agent().attempt is None, f"a final report after {kill}", 90, seen=host.explain)
    return next(kept.report for kept in host.agent().finished if kept.report.uid == host.uid)


def wrong(host: Edge, kill: Kill, before: str, begun: Sequence[str], report: TaskReport) -> str:
    """Describe the problems after a kill, or return an empty string if there are none."""
    version = (NEW if before == OLD else OLD) if kill.good else BAD
    steps = [(one.action, one.status) for one in report.results]
    good = [("Check", "True"), ("BackUp", "True"), ("Upgrade", "True")]
    wanted = good if kill.good else [*good[:2], ("Upgrade", "False"), ("RollBack", "True")]
    ends = version if kill.good else before
    record = host.record()
    problems = [
        "" if steps == wanted else f"reported {steps}: {[one.reason for one in report.results]}",
        "" if host.running() == ends else f"{host.running() or 'nothing'} runs, not {ends}",
        "" if digest_of(host.layout.executable) == digest_of(standin(ends)) else "another program lies on the disk",
        "" if begun.count(version) == 1 else f"started: {list(begun)}",
        "a lock is left" if host.layout.lock.exists() else "",
        "" if record and record.result else "no verdict",
        host.machine.run("systemctl", "--failed", "--plain", "--no-legend").strip(),
    ]
    return "; ".join(problem for problem in problems if problem)


@pytest.mark.timeout(1500)
def test_attempt_completes_after_any_kill(host: Edge) -> None:
    bystander = host.machine.show("bystander.service", "MainPID", "NRestarts")
    found = {}
    for number, kill in enumerate(kills()):
        before, starts = host.running(), len(host.starts())
        report = tried(host, number, kill)
        wait_until(lambda: host.state(host.unit) != "active", "the tool has ended", 30, seen=host.explain)
        problem = wrong(host, kill, before, host.starts()[starts:], report)
        host.machine.run("systemctl", "stop", "beehive-edge")
        if problem:
            found[f"{' and '.join(kill.who)} {kill.moment}"] = problem
    assert found == {}, host.explain()
    assert host.machine.show("bystander.service", "MainPID", "NRestarts") == bystander
