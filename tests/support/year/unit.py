"""A model of one systemd service: what `systemctl show` and the journal say after each thing that can happen to it."""

import itertools
import json
import signal

from modules.upgrader.host.services import run_ends, systemd

_RUNS = itertools.count(1)
_NO_SUCH_PROCESS = 2**23
"""Above the kernel's highest PID, so that the agent finds no real process."""
_JOURNAL_LINES = 40


class SimulatedUnit:
    """A `ServiceManager` for one unit. Its answers are systemd's text, which the agent's own code parses."""

    def __init__(self, clock):
        self._clock = clock
        self._journal = []
        self.has_probe = False
        self.probe_faults = 0
        """The number of causes for which its probe fails now."""
        self.boot()

    def boot(self):
        """Begin a boot. The unit is not started yet."""
        self.is_host_stopping = False
        self.started_at = 0.0
        self._lines = 0
        self._earlier_journal, self._journal = self._journal, []
        self._shown = {"ActiveState": "inactive", "NRestarts": 0}

    @property
    def is_running(self):
        return self._shown["ActiveState"] == "active"

    @property
    def awaits_restart(self):
        return self._shown.get("SubState") == "auto-restart"

    # ---- what happens to the unit -----------------------------------------------------------------------------------

    def run(self):
        """Start the unit, or let its restart delay end."""
        restarts = self._shown["NRestarts"] + 1 if self.awaits_restart else 0
        if restarts:
            self._log(f"Scheduled restart job, restart counter is at {restarts}.")
        number = next(_RUNS)
        self.started_at = self._clock()
        self._shown = {
            "ActiveState": "active",
            "MainPID": _NO_SUCH_PROCESS + number,
            "NRestarts": restarts,
            "InvocationID": f"{number:032x}",
        }

    def exit(self, code, *, restarts=True):
        """Let the process exit by itself."""
        if code:
            self._log(f"Main process exited, code=exited, status={code}/FAILURE")
        self._log("Failed with result 'exit-code'." if code else "Deactivated successfully.")
        self._end(1, code, restarts=restarts, has_failed=bool(code))

    def die_of(self, number, *, restarts=True):
        """Let a signal end the process."""
        has_failed = number not in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM, signal.SIGPIPE)
        if has_failed:
            self._log(f"Main process exited, code=killed, status={int(number)}/{number.name[3:]}")
        self._log("Failed with result 'signal'." if has_failed else "Deactivated successfully.")
        self._end(2, number, restarts=restarts, has_failed=has_failed)

    def kill_after_stop_timeout(self):
        """Run `systemctl stop` on a process that hangs."""
        self._log("Stopping the service...")
        self._log("Main process exited, code=killed, status=9/KILL")
        self._log("Failed with result 'timeout'.")
        self._end(2, signal.SIGKILL, restarts=False, has_failed=True)

    def reach_time_limit(self):
        self._log("Service reached runtime time limit. Stopping.")
        self._log("Failed with result 'timeout'.")
        self._end(2, signal.SIGTERM, restarts=True, has_failed=True)

    def request_stop(self, kill_signal=signal.SIGTERM):
        """Run `systemctl stop`."""
        if self.is_running:
            self._log("Stopping the service...")
            self._log("Deactivated successfully.")
            self._end(2, kill_signal, restarts=False, has_failed=False)
        elif self.awaits_restart:
            self._shown |= {"ActiveState": "inactive", "SubState": "dead"}

    def _end(self, code, status, *, restarts, has_failed):
        if self.is_host_stopping:  # The queued stop job ends with the run.
            self._log("Stopped the service.")
        state = "activating" if restarts else "failed" if has_failed else "inactive"
        self._shown |= {
            "ActiveState": state,
            "SubState": "auto-restart" if restarts else "dead",
            "MainPID": 0,
            "ExecMainCode": code,
            "ExecMainStatus": int(status),
        }

    def _log(self, message):
        self._lines += 1
        entry = {
            "MESSAGE": message,
            "INVOCATION_ID": self._shown["InvocationID"],
            "__MONOTONIC_TIMESTAMP": str(int(self._clock() * 1e6) + self._lines),
        }
        self._journal = [*self._journal[-_JOURNAL_LINES:], json.dumps(entry)]

    # ---- what the agent asks ----------------------------------------------------------------------------------------

    def status(self, service):
        return systemd.read_status("\n".join(f"{name}={value}" for name, value in self._shown.items()))

    def ends(self, service, boot=None):
        return run_ends.read_ends(f"{service.name}.service", self._earlier_journal if boot else self._journal)

    def is_shutting_down(self):
        return self.is_host_stopping
