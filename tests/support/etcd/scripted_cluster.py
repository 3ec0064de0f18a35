"""A scripted etcd cluster that replaces the etcd client.

Its responses match those of real etcd. tests/integration/etcdmanager/test_membership.py runs the same scenarios on real
members.
"""

from collections.abc import Mapping
from types import SimpleNamespace

import msgspec
import pytest

from beehive.errors import UnavailableError
from modules.etcdmanager import module as shell
from modules.etcdmanager.change import one_change
from modules.etcdmanager.change.etcd_writes import DONE, Outcome
from modules.etcdmanager.change.learner_records import key, write_k3s, write_own
from modules.etcdmanager.config import Config
from modules.etcdmanager.decide.learners import LearnerClock
from modules.etcdmanager.decide.next_change import Action, Evict, Promote, Remove
from modules.etcdmanager.probe.client import Listing, ProbeResult
from modules.etcdmanager.probe.snapshot import ClusterSnapshot, Member, Probe, Progress


class ScriptedCluster:
    """A fake for both `Etcd` and `Changes`, with the voters `m-1` … `m-n`. The first voter is the leader."""

    def __init__(self, size: int = 3) -> None:
        self.members: dict[int, Member] = {}
        self.probes: dict[int, Probe] = {}
        """Probe results that replace a member's healthy response."""
        self.leader = 1
        self.term = 2
        self.index = 100
        self.progress: Progress | None = None
        self.problem = ""
        """If set, no endpoint responds, and this is the error."""
        self.fenced = True
        self.local = 1
        """The member at `localEndpoint`."""
        self.outcomes: list[Outcome] = []
        """The outcomes of the next membership changes. When it is empty, changes succeed."""
        self.actions: list[Action] = []
        self.probed: list[frozenset[int]] = []
        self.looks = 0
        self.k3s: bytes | None = None
        self.own: dict[str, bytes] = {}
        self.endpoint_problems: dict[str, str] = {}
        self.kept = 0
        self.channels = SimpleNamespace(reloads=0)
        for number in range(1, size + 1):
            self.add(number)

    def add(self, number: int, *, learner: bool = False, name: str | None = None) -> None:
        self.members[number] = Member(number, name or f"m-{number}", ("https://x:1",), learner)

    # ---- the Etcd interface -----------------------------------------------------------------------------------------

    async def probe_cluster(
        self, nodes: Mapping[str, str], removals: frozenset[str], leaving: frozenset[int]
    ) -> ProbeResult:
        self.looks += 1
        if self.problem:
            raise UnavailableError(self.problem)
        asked = [one for one in self.members.values() if one.client_urls and (self.fenced or one.id not in leaving)]
        self.probed.append(frozenset(one.id for one in asked))
        members = tuple(self.members.values())
        probes = {one.id: self.probes.get(one.id) or self._good(one) for one in asked}
        progress = self.progress if any(one.is_learner for one in members) else None
        observed = ClusterSnapshot(
            members, probes, nodes, progress, removals, 0, dict(self.endpoint_problems), self.fenced
        )
        return ProbeResult(observed, Listing(members, 0, self.fenced, self.k3s, 1, dict(self.own)))

    def _good(self, member: Member) -> Probe:
        return Probe(
            member_id=member.id, leader=self.leader, term=self.term, is_learner=member.is_learner, index=self.index,
            applied=self.index,
        )  # fmt: skip

    async def local_member(self) -> int:
        return self.local

    async def close(self) -> None:
        """Do nothing, as there are no connections."""

    # ---- the Changes interface --------------------------------------------------------------------------------------

    async def apply_change(self, action: Action, leader: Member) -> Outcome:
        assert leader.id == self.leader
        self.actions.append(action)
        outcome = self.outcomes.pop(0) if self.outcomes else Outcome(DONE)
        if outcome.kind == DONE:
            self.apply(action)
        return outcome

    def apply(self, action: Action) -> None:
        if isinstance(action, Promote):
            self.members[action.id] = msgspec.structs.replace(self.members[action.id], is_learner=False)
        elif isinstance(action, Evict | Remove):
            del self.members[action.id]
        else:
            self.leader, self.term = action.id, self.term + 1

    async def write_progress(self, clocks: Mapping[int, LearnerClock], listing: Listing, leader: Member) -> None:
        self.own = {key(one): write_own(clock) for one, clock in clocks.items()}
        for one, clock in clocks.items():
            self.k3s = write_k3s(one, clock)
            self.kept += 1


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> ScriptedCluster:
    """Replace the module's etcd client with a scripted cluster."""
    made = ScriptedCluster()

    def etcd(_: Config) -> ScriptedCluster:
        return made

    def changes(_: Config, __: object) -> ScriptedCluster:
        return made

    monkeypatch.setattr(shell, "EtcdClient", etcd)
    monkeypatch.setattr(one_change, "Changes", changes)
    return made
