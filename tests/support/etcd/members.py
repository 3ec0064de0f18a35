"""Members, probes and cluster snapshots for the tests of etcdmanager's pure logic."""

from modules.etcdmanager.decide.learners import LearnerClock, LearnerLimits
from modules.etcdmanager.decide.members import Evaluation, Memory, evaluate
from modules.etcdmanager.probe.snapshot import SILENT, STARTING, ClusterSnapshot, Member, Probe

NOW = 1_000_000.0
LIMITS = LearnerLimits()
NODES = {"server-1": "m-1", "server-2": "m-2", "server-3": "m-3"}
URL = ("https://x:2379",)


def member(number: int, *, learner: bool = False, urls: tuple[str, ...] = URL, name: str | None = None) -> Member:
    return Member(number, f"m-{number}" if name is None else name, urls, learner)


def answer(
    number: int, *, leads: int = 1, term: int = 2, learner: bool = False, errors: tuple[str, ...] = (), index: int = 100
) -> Probe:  # fmt: skip
    return Probe(
        member_id=number, leader=leads, term=term, is_learner=learner, errors=errors, index=index, applied=index,
        db_size=41_000_000, version="3.6.16",
    )  # fmt: skip


DEAD = Probe(problem="failed to check etcd member status: https://x:2379 did not respond in 2 s", state=SILENT)
HUNG = Probe(problem="failed to check etcd member status: https://x:2379 stays silent", state=STARTING)
THREE = tuple(member(number) for number in (1, 2, 3))
WELL = {number: answer(number) for number in (1, 2, 3)}


def observed(
    members: tuple[Member, ...] = THREE, probes: dict[int, Probe] | None = None, nodes: dict[str, str] | None = None,
    **more: object,
) -> ClusterSnapshot:  # fmt: skip
    """Build a cluster snapshot. By default a majority has confirmed it."""
    known = WELL if probes is None else probes
    return ClusterSnapshot(members, known, NODES if nodes is None else nodes, **{"fenced": True, **more})  # type: ignore[arg-type]


def evaluated(look: ClusterSnapshot, memory: Memory | None = None, now: float = NOW) -> Evaluation:
    return evaluate(look, memory or Memory(), now, LIMITS)


def idle(number: int, seconds: float, *, match: int = 0, applied: int = 0) -> Memory:
    """Build the state of a learner that last made progress `seconds` ago."""
    return Memory(clocks={number: LearnerClock(f"m-{number}", match, applied, NOW - seconds)})
