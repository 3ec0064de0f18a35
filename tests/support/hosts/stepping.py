"""The test's side of `tests.support.hosts.inside.stepping`: selects where keadm or the agent pauses, and releases
it.
"""

from pathlib import Path

from tests.support.hosts.cuts import reached
from tests.support.hosts.edge import Edge
from tests.support.tools.waiting import wait_until


class Stepping:
    """The pause control of one host. Processes pause at the points whose name contains `moment`."""

    def __init__(self, moment: str) -> None:
        self.moment = moment
        self._cut = Path()

    def share(self, host: Edge) -> None:
        """Mount the control directory into the host. Call this before its first boot."""
        self._cut = host.machine.directory / "cut"
        self._cut.mkdir()
        host.machine.shared["/cut"] = self._cut
        (self._cut / "stepping").write_text(self.moment)

    def wait(self, host: Edge, seconds: float = 60.0) -> None:
        """Wait until a process has reached the pause point."""
        wait_until(lambda: reached(self._cut), f"the moment {self.moment}", seconds, seen=host.explain)

    def no_more(self) -> None:
        """Disable pausing for processes that start from now on."""
        (self._cut / "stepping").unlink()

    def go(self) -> None:
        """Release the paused process and let it run to its end."""
        (self._cut / "go.new").write_text("1000000")
        (self._cut / "go.new").rename(self._cut / "go")

    def clock(self, wrong: float) -> None:
        """Offset the wall clock of Beehive's processes in the host by this many seconds."""
        beside = self._cut / "clock.new"
        beside.write_text(f"{wrong}\n")
        beside.rename(self._cut / "clock")
