"""The hosts of the rollout simulation: what each runs, which backups it keeps, and what its agent reports.

The inventory comes from the agent's own functions. This file also runs on release 0.2.0, which has none.
"""

from collections import Counter
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from beehive.api.nodes import inventory as inventory_api
from beehive.api.nodes.inventory import Inventory, TargetInfo
from beehive.messages.tasks import FEATURES
from tests.compat.internals import internal

try:
    from modules.upgrader.versions import provenance
except ImportError:
    provenance = None

try:
    from modules.upgrader.attempt.operation import Operation

    _ROLLBACK = {"operation": Operation.ROLLBACK}
except ImportError:  # Releases up to 0.5.0.
    _ROLLBACK = {"event": "Rollback"}

Health = getattr(inventory_api, "Health", None)
Counts = getattr(inventory_api, "Counts", None)
Plan = internal("modules.upgrader.tool.record:Plan")
versions_to_delete = internal("modules.upgrader.tool.prune:outdated")

CURRENT, SECOND, FIRST = "current", "0.2.0", "0.1.0"
FIFTH, SIXTH = "0.5.0", "0.6.0"
"""The agents. That of 0.6.0 has no counts, and that of 0.5.0 cannot say what happens around a target. That of 0.2.0
reports only versions, and that of 0.1.0 nothing."""
BY_ROLLOUT, BY_UNDO, BY_HAND = "rollout", "undo", "hand"
EXIT = "exited with code 3"
BROKER = "broker"
"""A second target, whose version the Node does not show."""


class Change(NamedTuple):
    """What happened to a host's program, for an oracle."""

    old: str
    new: str
    by: str


@dataclass
class Program:
    """One target of a host."""

    version: str
    backups: list[str] = field(default_factory=list)
    """Newest first."""
    plans: list[Plan] = field(default_factory=list)
    changes: list[Change] = field(default_factory=list)
    health: dict = field(default_factory=lambda: {"state": "Healthy"})
    since: Counter = field(default_factory=Counter)
    """The fields of the agent's `Counts` since the last change. `tests/support/year` has the agent's own counting."""
    failures: int = 0
    failed_after: int = 0
    answer: Any = None

    def crash(self, now: float, *, restarts: bool = False) -> None:
        state = {"state": "Healthy"} if restarts else {"state": "Down", "reason": EXIT}
        self.health = state | {"failure": EXIT, "failed_at": int(now)}
        self.failures, self.failed_after, self.answer = self.failures + 1, self.since["seconds"], None

    def install(self, version: str, by: str, *, rollback: bool = False, origin: Any = None) -> None:
        """Run keadm with success."""
        old, self.version = self.version, version
        self.health = {"state": "Healthy"}
        self.since, self.failures, self.failed_after, self.answer = Counter(), 0, 0, None
        self.changes.append(Change(old, version, by))
        about = (_ROLLBACK if rollback else {}) | ({"origin": origin} if origin else {})
        self.plans.append(
            Plan(uid="", from_version=old, to_version=version, old_digest="", new_digest="", backup=old, **about)
        )
        self.backups = [old, *(one for one in self.backups if one != old)]
        last = provenance.find_installation(self.plans) if provenance else None
        pruned = versions_to_delete(self.backups, {old, version, *([last.way_back] if last else [])})
        self.backups = [one for one in self.backups if one not in pruned]


@dataclass
class Host:
    agent: str
    programs: dict[str, Program]
    state: str = "Up"
    """The `Health.host` that today's agent reports."""
    steady_since: int = 1
    has_kubernetes: bool = False
    """Whether its default target carries the Kubernetes version, as K3s does."""
    features: tuple[str, ...] = FEATURES
    past: dict = field(default_factory=dict)
    usual_absence: int = 0

    def count(self, kind: str) -> None:
        for program in self.programs.values():
            program.since[kind] += 1
            program.answer = None

    def pass_time(self, seconds: int, *, is_there: bool) -> None:
        for program in self.programs.values():
            runs = is_there and self.state == "Up" and program.health.get("state") in ("Healthy", "Degraded")
            program.since["seconds" if runs else "away"] += seconds

    def answer(self) -> None:
        for program in self.programs.values() if Counts else ():
            program.answer = inventory_api.RunCounts(
                since=Counts(**program.since),
                past=Counts(**self.past),
                failures=program.failures,
                clean_seconds=program.since["seconds"] - program.failed_after,
            )

    def program(self, target: str | None = None) -> Program:
        return self.programs[target or "edgecore"]

    def inventory(self, asked_at: float = 0.0) -> Inventory | None:
        if self.agent == FIRST:
            return None
        targets = tuple(self._target(name, program, asked_at) for name, program in self.programs.items())
        return Inventory(capabilities=self.features, targets=targets, default_target="edgecore")

    def _target(self, name: str, program: Program, asked_at: float) -> TargetInfo:
        more = {}
        if self.agent in (CURRENT, SIXTH, FIFTH) and provenance:
            more = {
                "backups": tuple(program.backups),
                "installation": provenance.find_installation(program.plans),
                "withdrawn": provenance.find_withdrawn(program.plans, program.version),
            }
        if self.agent in (CURRENT, SIXTH, FIFTH) and Health:
            around = {"host": self.state, "steady_since": self.steady_since if asked_at else 0}
            if self.agent == CURRENT and Counts:
                counts = program.answer if asked_at else None
                around |= {"counts": counts, "usual_absence": self.usual_absence, "is_new": not self.past}
            is_reported = self.agent != FIFTH and "host" in Health.__struct_fields__
            more["health"] = Health(**program.health, asked_at=asked_at or 0, **(around if is_reported else {}))
        if self.has_kubernetes and name == "edgecore":
            more["kubernetes"] = True
        return TargetInfo(name=name, version=program.version, shown_by_node=name == "edgecore", **more)
