"""Ask a host at its turn whether it needs the reboot of a job with `ifRequired`, before it is cordoned and drained.

The question is the task's prefetch, which is no attempt. Nothing is stored, so a new leader asks again. A host that
does not answer "no" is prepared and started, and its own check then decides.
"""

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass

from beehive.api.objects.kind_specs import Reboot, work_of
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.messages.tasks import PrefetchReport, PrefetchTask
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.base import Obstacle, PreparationStep
from modules.taskmanager.cloud.features.reboot.rules import NOT_REQUIRED, is_halted
from modules.taskmanager.cloud.rules.model import Plan, Start
from modules.taskmanager.cloud.rules.ownership import Owner
from modules.taskmanager.cloud.rules.task_spec import task_spec

TIMEOUT_SECONDS = 90.0
_RESEND_SECONDS = 15.0


@dataclass(slots=True)
class _Query:
    """The question for one assignment. Its times are on the event loop's clock."""

    owner: Owner
    expires_at: float
    send_at: float = 0.0
    may_need_reboot: bool | None = None
    """None until the host has answered or the question has expired."""


class RebootQueries(PreparationStep):
    """The step that asks the host."""

    def set_up(self) -> None:
        self._queries: dict[str, _Query] = {}

    def applies_to(self, job: NodeUpgradeJob) -> bool:
        return isinstance(work := work_of(job.spec), Reboot) and work.if_required

    def prepare(self, owners: Mapping[str, Owner]) -> None:
        """Begin a query for each new assignment that needs one, and give up those that have timed out."""
        for node, owner in owners.items():
            if self.is_ready(node, owner):
                continue
            query = self._queries.get(node)
            if query is None or query.owner != owner:
                self._queries[node] = _Query(owner, self._timer.now + TIMEOUT_SECONDS)
            elif query.may_need_reboot is None and query.expires_at <= self._timer.now:
                query.may_need_reboot = True

    def withdraw(self, assignments: Sequence[Start]) -> dict[Start, str]:
        """Withdraw the hosts of a halted job that have not finished any action."""
        states = self._cache.states
        return {
            start: "its policy waits for a host that it has rebooted"
            for start in assignments
            if is_halted(states[start.uid].job)
            if (entry := states[start.uid].entry(start.node)) and not entry.action_flow
        }

    async def act(self, plan: Plan) -> None:
        """Send the questions that are due."""
        for node, query in list(self._queries.items()):
            if query.may_need_reboot is not None or self.is_ready(node, query.owner):
                continue
            if query.send_at <= self._timer.now:
                job = self._cache.states[query.owner.uid].job
                query.send_at = self._timer.now + _RESEND_SECONDS
                task = PrefetchTask(job=job.metadata.name, uid=query.owner.uid, spec=task_spec(job.spec, None, node))
                await self._term.dispatcher.prefetch(node, task)
            self._timer.soon(query.send_at)

    async def on_prefetch_report(self, node: str, report: PrefetchReport) -> bool:
        """Record a host's answer. Return whether the report belongs to a query."""
        query = self._queries.get(node)
        if query is None or query.owner.uid != report.uid:
            return False
        if report.result and query.may_need_reboot is None:
            query.may_need_reboot = report.code != codes.REBOOT_NOT_REQUIRED
        self._timer.soon()
        return True

    def obstacles(self) -> list[tuple[str, Obstacle]]:
        """Skip each host that has answered that it needs no reboot."""
        return [
            (node, NOT_REQUIRED)
            for node, query in self._queries.items()
            if query.may_need_reboot is False and query.owner == self._cache.owners.get(node)
        ]

    def is_ready(self, node: str, owner: Owner) -> bool:
        """Return whether the host may need the reboot, or has been started."""
        state = self._cache.states.get(owner.uid)
        if state is None or state.stopped or not self.applies_to(state.job):
            return True
        entry = state.entry(node)
        query = self._queries.get(node)
        if entry is None or entry.action_flow:
            return True
        return query is not None and query.owner == owner and query.may_need_reboot is True

    def release(self, assigned: Container[str]) -> None:
        """Forget the answers of the nodes that are not assigned."""
        self._queries = {node: query for node, query in self._queries.items() if node in assigned}
