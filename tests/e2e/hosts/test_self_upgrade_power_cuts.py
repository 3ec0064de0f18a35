"""Tests that Beehive's packaged build survives a power loss while it upgrades itself or rolls back.

One host is used throughout. By default the power is cut during the swap, the verification and the restore.
`BEEHIVE_CUTS=all` cuts it in every listed phase.
"""

import os
from collections.abc import Callable, Mapping
from pathlib import Path

import pytest

from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record, all_records, open_records
from modules.upgrader.host.program.tree import digest_of_tree
from tests.support.hosts.edge import OLD as EDGECORE
from tests.support.hosts.forge import HostFactory
from tests.support.hosts.self_upgrade import LIB, NEXT, SelfUpgradingHost, files_of
from tests.support.hosts.shipped import running_keadms
from tests.support.servers.shipped import tarball, tarball_of
from tests.support.servers.standins import standin
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.exhaustive


_ALL = os.environ.get("BEEHIVE_CUTS") == "all"
_PHASES = tuple(Phase)
FORWARD = (Phase.PREPARE, Phase.STOP, Phase.SWAP, Phase.START, Phase.VERIFY)
BACK = (Phase.UNDO_STOP, Phase.UNDO_RESTORE, Phase.UNDO_START, Phase.UNDO_VERIFY)


def last(host: SelfUpgradingHost) -> Record | None:
    """Return the record of the most recent attempt."""
    return next(reversed(all_records(host.layout).values()), None)


def cut_in(host: SelfUpgradingHost, phase: Phase, before: int) -> None:
    """Cut the power and reboot as soon as an attempt numbered above `before` reaches or passes this phase."""

    def there() -> bool:
        record = last(host)
        begun = record is not None and record.number > before
        return begun and record is not None and _PHASES.index(record.phase) >= _PHASES.index(phase)

    wait_until(there, f"the phase {phase.value}", 240, seen=host.explain)
    host.machine.pull_the_plug()
    host.machine.boot()


def settled(host: SelfUpgradingHost, before: int) -> Record:
    """Wait until an attempt numbered above `before` has finished and the agent responds, and return its record.

    A record that was not yet durable may be lost with the power. The agent then starts keadm again.
    """

    def over() -> bool:
        record = last(host)
        is_reported = record is not None and record.number > before and record.result is not None and record.reported
        return is_reported and not open_records(host.layout) and not running_keadms(host) and host.speaks() is not None

    wait_until(over, "the attempt is settled", 240, seen=host.explain)
    record = last(host)
    assert record
    return record


def wrong(host: SelfUpgradingHost, record: Record) -> str:
    """Describe the host's problems after an attempt, or return an empty string if there are none."""
    assert record.result
    ended = record.result.to_version
    plan = record.plan
    digest = plan.new_digest if record.result.step == "Upgrade" else plan.old_digest
    link, tool = (host.machine.path(f"{LIB}/{name}").resolve() for name in ("current", "tool"))
    words = [one for one in host.agent().finished if one.report.uid == plan.uid]
    problems = [
        "" if record.result.ok else f"verdict {record.result}",
        "" if host.speaks() == ended.removeprefix("v") else f"{host.speaks()} answers, not {ended}",
        "" if digest_of_tree(link) == digest else f"the tree of {ended} is not whole",
        "" if tool == link else "tools do not start from what has proved itself",
        "" if len(words) == bool(plan.job) else f"{len(words)} final reports",
        "a lock is left" if host.layout.lock.exists() else "",
        *(f"{left} is left" for left in link.parent.glob(".*")),
        host.machine.run("systemctl", "--failed", "--plain", "--no-legend").strip(),
    ]
    return "; ".join(problem for problem in problems if problem)


class Cuts:
    """A series of power losses on one host, which must always end up running one of two versions."""

    def __init__(self, host: SelfUpgradingHost, layer: Mapping[str, Path]) -> None:
        self.host = host
        self.layer = layer
        self.tried: list[str] = []
        self.wrong: list[str] = []

    def upgrade(self, phase: Phase) -> None:
        """Upgrade to the next version and cut the power in this phase."""
        number = self._number()
        uid = f"{number + 1:08x}-0000-4000-8000-000000000000"
        self.host.request(NEXT, self.layer, uid)
        self._cut(phase, number)

    def roll_back(self, phase: Phase) -> None:
        """Roll back manually and cut the power in this phase."""
        number = self._number()
        caller = self.host.machine.begin("/usr/local/bin/beehive", "keadm", "rollback", "edge")
        self._cut(phase, number)
        caller.wait(60)

    def _number(self) -> int:
        record = last(self.host)
        return record.number if record else 0

    def _cut(self, phase: Phase, number: int) -> None:
        cut_in(self.host, phase, number)
        record = settled(self.host, number)
        assert record.result
        if record.plan.job:
            self.host.final_report()
        self.tried.append(f"{record.plan.event} cut in {phase.value}: ended at {record.result.to_version}")
        if problem := wrong(self.host, record):
            self.wrong.append(f"{self.tried[-1]}: {problem}")


@pytest.mark.timeout(3600 if _ALL else 1200)  # After a source change, the first test builds twice.
def test_power_loss_during_self_upgrade_leaves_a_working_build(
    forge: HostFactory, tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    machine = forge.machine()
    machine.enlarge()
    host = SelfUpgradingHost(machine, standin(EDGECORE), tarball())
    try:
        host.machine.boot()
        host.set_up()
        first = host.speaks()
        cuts = Cuts(host, files_of(tarball_of(NEXT), tmp_path / "next"))
        forward, back = list(FORWARD if _ALL else FORWARD[2::2]), list(BACK if _ALL else BACK[1:2])
        while forward or back:
            if host.speaks() == first and forward:
                cuts.upgrade(forward.pop(0))
            elif back and host.speaks() != first:
                cuts.roll_back(back.pop(0))
            elif host.speaks() != first:  # No rollback phase is left to test.
                assert host.try_script("beehive keadm rollback edge")[0] == 0, host.explain()
            else:
                break
        record_property("cuts", "\n".join(["Beehive itself", *cuts.tried, f"wrong {len(cuts.wrong)}"]))
        assert cuts.wrong == [], host.explain()
        assert len(cuts.tried) >= (7 if _ALL else 2)
    finally:
        host.machine.remove()
