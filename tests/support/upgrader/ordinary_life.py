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
    """`exit N`, a signal, `time limit`, `stop`, `restart`, or `hang` for a restart that times out."""
    causes: tuple[str, ...]
    """Why each run has ended, as the agent reads it from the journal."""
    state: str
    failure: str = ""
    """The beginning of the failure that the agent reports."""

    @property
    def interruptions(self):
        """How many exits and restarts the agent must count."""
        exits = self.causes.count("exited") if ALWAYS in self.unit else 0
        return exits, self.causes.count("requested") + self.causes.count("time limit")

    @property
    def kill_signal(self):
        return signal.SIGINT if "KillSignal=SIGINT" in self.unit else signal.SIGTERM


ALWAYS = "Restart=always"
CASES = {
    "time-limit": Case(ALWAYS, ("time limit",), ("time limit",), "Healthy"),
    "exit-0": Case(ALWAYS, ("exit 0", "exit 0"), ("exited",) * 2, "Healthy"),
    "keeps-exiting": Case(ALWAYS, ("exit 0",) * 3, ("exited",) * 3, "Healthy", "keeps exiting"),
    "exit-0-for-good": Case("Restart=no", ("exit 0",), ("exited",), "Down", "exited by itself"),
    "sighup": Case("Restart=on-failure", ("SIGHUP",), ("exited",), "Down", "was killed by SIGHUP"),
    "sigpipe": Case("IgnoreSIGPIPE=no", ("SIGPIPE",), ("exited",), "Down", "was killed by SIGPIPE"),
    "sigsegv": Case(ALWAYS, ("SIGSEGV",), ("failed",), "Healthy", "was killed by SIGSEGV"),
    "hang": Case(f"{ALWAYS}\nKillSignal=SIGCONT\nTimeoutStopSec=1", ("hang",), ("requested",), "Healthy"),
    "sigint-restart": Case(f"{ALWAYS}\nKillSignal=SIGINT", ("restart",), ("requested",), "Healthy"),
    "sigint-stop": Case(f"{ALWAYS}\nKillSignal=SIGINT", ("stop",), ("requested",), "Down"),
    "crash": Case(ALWAYS, ("exit 3",), ("failed",), "Healthy", "exited with code 3"),
    "crash-for-good": Case("Restart=no", ("exit 3",), ("failed",), "Down", "exited with code 3"),
    "crash-then-exit-0": Case(ALWAYS, ("exit 3", "exit 0"), ("failed", "exited"), "Healthy", "exited with code 3"),
    "crash-then-restart": Case(ALWAYS, ("exit 3", "restart"), ("failed", "requested"), "Healthy", "exited with code 3"),
}
