"""An operator who works with a rollout on a real API server, through `beehive` commands and patches."""

import subprocess

from beehive_demo.children import COMMAND
from tests.support.fleets.scripted_agents import JOBS
from tests.support.samples.noderollouts import ROLLOUTS, decoded
from tests.support.tools.waiting import wait_until

MERGE = "application/merge-patch+json"
_TIMEOUT = 120


class Operator:
    """The user of one rollout."""

    def __init__(self, server, name="north"):
        self.server, self.name = server, name

    def run(self, *arguments, stdin=None, code=0):
        return self.beehive("rollout", *arguments, stdin=stdin, code=code)

    def beehive(self, *arguments, stdin=None, code=0):
        command = (*COMMAND, *arguments, "--kubeconfig", str(self.server.kubeconfig))
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=200, check=False)
        assert done.returncode == code, (done.stdout, done.stderr)
        return done.stdout + done.stderr

    def status(self):
        return decoded(self.server.request("GET", f"{ROLLOUTS}/{self.name}").json()).status

    def wait(self, **expected):
        """Wait until the status has these values, and return it."""
        last = []

        def matches():
            last[:] = [self.status()]
            return all(getattr(last[0], name) == value for name, value in expected.items())

        try:
            wait_until(matches, f"the status {expected}", _TIMEOUT, pause=0.1)
        except Exception as error:
            raise AssertionError(f"{error}: {last}") from None
        return last[0]

    def edit(self, **spec):
        assert self.server.request("PATCH", f"{ROLLOUTS}/{self.name}", {"spec": spec}, kind=MERGE).status == 200

    def jobs(self):
        """Return the jobs by name, without the rollout's name and the suffix."""
        items = self.server.request("GET", JOBS).json()["items"]
        return {one["metadata"]["name"].removeprefix(f"{self.name}-").rpartition("-")[0]: one for one in items}

    def wait_for_events(self, *reasons):
        path = "/api/v1/namespaces/default/events?fieldSelector=involvedObject.kind%3DNodeRollout"
        wait_until(
            lambda: set(reasons) <= {one["reason"] for one in self.server.request("GET", path).json()["items"]},
            f"the Events {reasons}", _TIMEOUT, pause=0.1,
        )  # fmt: skip
