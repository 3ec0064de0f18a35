"""Run the demo's etcd scenario: a server joins and fails, and an upgrade waits until it is back."""

import json
import time
from collections.abc import Callable
from pathlib import Path

from beehive.api.nodes.node import ETCD_LABEL
from beehive.api.objects import nodeupgradejob as api
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.api.objects.reasons import ReasonCode
from beehive.errors import RuntimeFailedError
from beehive_cli.display.formatting import columns
from beehive_cli.etcd import status
from beehive_demo.children import wait_until
from beehive_demo.cluster import ETCD_REPORT, Cluster
from beehive_demo.etcd_members import Members
from beehive_demo.runner import Outcome, ScenarioRunner
from beehive_demo.scenarios import NEW, Scenario
from modules.etcdmanager.config import Config
from modules.etcdmanager.publish.conditions import CONDITION

_TIMEOUT = 90.0
_OUTAGE = 3.0
"""Seconds for which the job is seen waiting."""
_MEANINGS = {
    "NotAMember": "etcd does not know it",
    "MemberIsLearner": "it copies etcd's data, and does not vote yet",
    "MemberNotLearner": "it is a full member, and votes",
    "Unhealthy": "its member does not answer",
}


class EtcdRunner(ScenarioRunner):
    """A runner whose hosts are etcd's servers. Every state that it prints was read from the API server."""

    def __init__(self, scenario: Scenario, directory: Path, cluster: Cluster, members: Members) -> None:
        super().__init__(scenario, directory, cluster)
        self._members = members
        self._joiner = self.hosts[members.joiner]
        self.states: list[str] = []
        """The reasons that the joining Node's condition has had."""
        self.waited: dict[str, str] = {}
        """Why each node waited for the quorum while the voter was down."""
        self._phases: dict[str, str] = {}
        """The phase that was last printed for each node."""
        self._waits_since = 0.0
        """The job's age in seconds when the last node began to wait for the quorum."""
        self._is_down = False
        self._print_line: Callable[[str], None] = print
        self._pause = 0.0

    def set_up(self) -> None:
        for name, host in self.hosts.items():
            host.run_beside(self._members.script(name, host.directory) if name in self._members.founders else "")
        super().set_up()
        for name in self.hosts:
            self.cluster.label(name, {ETCD_LABEL: "true"}, {Config().member_annotation: name})

    def play(self, print_line: Callable[[str], None], pause: float = 0.0) -> Outcome:
        """Run the scenario, and stay in each state for `pause` seconds. Raise RuntimeFailedError if one is missed."""
        self._print_line = print_line
        self._pause = pause
        joiner = self._joiner
        name = self._joiner.name
        print_line(f" 1. {' and '.join(self._members.founders)} are voters. {name} has a Node, but has not joined.")
        self._await("NotAMember")
        print_line(f" 2. {name} joins as a learner.")
        self._members.add_learner()
        joiner.run_beside(self._members.script(name, joiner.directory))
        joiner.stop_program()
        joiner.start_program()
        self._await("MemberIsLearner")
        print_line(" 3. The demo turns etcdmanager.promoteLearners on, and Beehive promotes the learner.")
        self._allow_promotion()
        self._await("MemberNotLearner")
        print_line(f" 4. {name} loses power.")
        joiner.cut_power()
        self._is_down = True
        self._await("Unhealthy")
        self._show_status(healthy=False)
        print_line(f" 5. A job is to upgrade all servers to {NEW}.")
        outcome = self.run(self._follow)
        if not outcome.deviations():
            self._show_status(healthy=True)
        return outcome

    def _await(self, reason: str) -> None:
        """Wait until the joining Node's etcd condition has this reason, and print it."""

        def condition() -> dict[str, str]:
            conditions = self.cluster.node(self._joiner.name)["status"]["conditions"]
            return next(
                (entry for entry in conditions if (entry["type"], entry.get("reason")) == (CONDITION, reason)), {}
            )

        reached = wait_until(condition, _TIMEOUT, f"The state {reason} of {self._joiner.name}")
        self.states.append(reached["reason"])
        self._print_line(f"    {self._joiner.name}  {CONDITION}={reached['status']}  {reason}: {_MEANINGS[reason]}")
        time.sleep(self._pause)

    def _allow_promotion(self) -> None:
        cloud = self.cluster.cloud
        settings = json.loads(cloud.config.read_bytes())
        settings["etcdmanager"]["promoteLearners"] = True
        cloud.config.write_text(json.dumps(settings, indent=1), encoding="utf-8")
        cloud.end()
        cloud.start()
        cloud.wait_until_ready(_TIMEOUT)

    def _show_status(self, *, healthy: bool) -> None:
        began = time.time()
        screen = columns()

        def lines() -> list[str]:
            """Return the report's lines once it is from after `began` and has the expected health."""
            report = status.read(self.cluster.etcd_report(), ETCD_REPORT)
            is_current = report.healthy == healthy and not status.age(report, began)
            width = screen and screen - 4  # The lines are indented by four columns.
            return status.lines(report, time.time(), width) if is_current else []

        shown = wait_until(lines, _TIMEOUT, "A new report on etcd")
        for line in ("", "$ beehive etcd status", *shown, ""):
            self._print_line(f"    {line}".rstrip())

    def _follow(self, job: NodeUpgradeJob, seconds: float) -> None:
        """Print the job's progress and check that no node starts while the voter is down. Then bring the voter back."""
        for entry in job.status.node_status or ():
            name = entry.node_name
            if self._is_down and entry.phase != api.PENDING:
                raise RuntimeFailedError(f"{name} did not wait while a voter was down. Please report this as a bug.")
            if self._is_down and entry.reason_code == ReasonCode.QUORUM_AT_RISK and name not in self.waited:
                self.waited[name] = entry.reason
                self._waits_since = seconds
                self._print_line(f"    {name}  waits: {entry.reason}")
            if entry.phase != self._phases.get(name, api.PENDING):
                self._phases[name] = entry.phase
                self._print_line(f"    {name}  {entry.phase}")
        all_wait = self.waited.keys() >= set(self._members.founders)
        if self._is_down and all_wait and seconds > self._waits_since + _OUTAGE + self._pause:
            self._print_line(f" 6. {self._joiner.name} returns, and the job goes on with one server at a time.")
            self._is_down = False
            self._joiner.start_program()
            self._await("MemberNotLearner")
            self._joiner.start_agent()
