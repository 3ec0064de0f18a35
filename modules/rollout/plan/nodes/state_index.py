"""Keep a rollout's nodes grouped by state, stage and pool, so that a pass can count them without visiting them."""

from collections import Counter, defaultdict
from typing import NamedTuple

from modules.rollout.plan.nodes.spread import Place, ShuffledNodes
from modules.rules.skew import Turn


class Pool(NamedTuple):
    """What decides which stage may take a node that waits for the version, and how early. A fleet has few pools."""

    stages: tuple[str, ...]
    """The stages that its labels fit."""
    is_available: bool
    is_ready: bool
    turn: Turn
    former_stage: str
    """The stage of this revision that had it before a retry, or an empty string."""
    is_repair: bool = False
    """Whether an abandoned release has left it broken."""
    runs_abandoned: bool = False


class Classified(NamedTuple):
    """Everything by which one node is indexed."""

    state: str
    stage: str | None
    """The stage label of the job that has started or skipped it."""
    place: Place
    pool: Pool | None
    """None unless a stage may take it."""
    is_selected: bool
    is_reverting: bool
    vacated: str | None = None
    """The stage that had upgraded its host before that was reinstalled, if it can be started again now. It is
    also the stage that has upgraded it without repairing it."""
    is_of_predecessor: bool = False
    """Whether its record is from one of `Snapshot.failed_predecessors`."""
    is_left_broken: bool = False


class StateIndex:
    """The classified nodes. `inputs` is all that their classification depends on, apart from their own facts."""

    def __init__(self, inputs: tuple[object, ...] = (), salt: str = "") -> None:
        self.inputs = inputs
        self.nodes: dict[str, Classified] = {}
        self.by_state: dict[str, set[str]] = defaultdict(set)
        """By state, the selected nodes."""
        self.by_stage: dict[str, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
        """By stage and state, the nodes that the stage has started or skipped, whether they are selected or not."""
        self.places: dict[str, Counter[Place]] = defaultdict(Counter)
        """By stage, how many of those nodes each place has."""
        self.pools: dict[Pool, ShuffledNodes] = defaultdict(lambda: ShuffledNodes(salt))
        self.reverting: set[str] = set()
        """The selected nodes that have yet to return from an abandoned release."""
        self.of_predecessors: set[str] = set()
        self.left_broken: set[str] = set()
        self.vacated: Counter[str] = Counter()
        """By stage, how many of the hosts that it upgraded have been reinstalled since, and can be started."""

    def put(self, name: str, new: Classified | None) -> None:
        """Move a node to its new groups, or with None remove it."""
        old = self.nodes.get(name)
        if old == new:
            return
        if old is not None:
            self._remove(name, old)
        if new is not None:
            self._add(name, new)

    def _add(self, name: str, classified: Classified) -> None:
        self.nodes[name] = classified
        if classified.is_selected:
            self.by_state[classified.state].add(name)
        if classified.is_reverting:
            self.reverting.add(name)
        if classified.is_of_predecessor:
            self.of_predecessors.add(name)
        if classified.is_left_broken:
            self.left_broken.add(name)
        if classified.vacated:
            self.vacated[classified.vacated] += 1
        if classified.stage is not None:
            self.by_stage[classified.stage][classified.state].add(name)
            self.places[classified.stage][classified.place] += 1
        if classified.pool is not None:
            self.pools[classified.pool].add(name, classified.place)

    def _remove(self, name: str, classified: Classified) -> None:
        del self.nodes[name]
        self.by_state[classified.state].discard(name)
        self.reverting.discard(name)
        self.of_predecessors.discard(name)
        self.left_broken.discard(name)
        if classified.vacated:
            self.vacated[classified.vacated] -= 1
        if classified.stage is not None:
            self.by_stage[classified.stage][classified.state].remove(name)
            self.places[classified.stage][classified.place] -= 1
        if classified.pool is not None:
            self.pools[classified.pool].remove(name, classified.place)
