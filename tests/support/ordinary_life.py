"""Things that happen to a service, each with what the agent must make of it.

`tests/unit/modules/upgrader/agent/test_ordinary_life.py` plays them on the model of systemd that the simulated year
uses, and `tests/e2e/hosts/test_ordinary_life.py` on the real one.
"""

import signal
from typing import NamedTuple


class Case(NamedTuple):
    unit: str
    """The lines of the unit's `[Service]` section beside `ExecStart`."""
    steps: tuple[str, ...]
    """`exit N`, `time limit`, `stop` or `restart`. The unit restarts as its lines say."""
    causes: tuple[str, ...]
    """Why each run has ended, as the agent reads it from the journal."""
    state: str
    failure: str = ""
    """The beginning of the failure that the agent reports."""

    @property
    def kill_signal(self):
        return signal.SIGINT if "KillSignal=SIGINT" in self.unit else signal.SIGTERM


ALWAYS = "Restart=always"
CASES = {
    "time-limit": Case(ALWAYS, ("time limit",), ("time limit",), "Healthy"),
    "exit-0": Case(ALWAYS, ("exit 0", "exit 0"), ("exited",) * 2, "Healthy"),
    "keeps-exiting": Case(ALWAYS, ("exit 0",) * 3, ("exited",) * 3, "Healthy", "keeps exiting"),
    "exit-0-for-good": Case("Restart=no", ("exit 0",), ("exited",), "Down", "exited by itself"),
    "sigint-restart": Case(f"{ALWAYS}\nKillSignal=SIGINT", ("restart",), ("requested",), "Healthy"),
    "sigint-stop": Case(f"{ALWAYS}\nKillSignal=SIGINT", ("stop",), ("requested",), "Down"),
    "crash": Case(ALWAYS, ("exit 3",), ("failed",), "Healthy", "exited with code 3"),
    "crash-for-good": Case("Restart=no", ("exit 3",), ("failed",), "Down", "exited with code 3"),
    "crash-then-exit-0": Case(ALWAYS, ("exit 3", "exit 0"), ("failed", "exited"), "Healthy", "exited with code 3"),
    "crash-then-restart": Case(ALWAYS, ("exit 3", "restart"), ("failed", "requested"), "Healthy", "exited with code 3"),
}
