"""Judge etcd by its observers' report and by the turn to go down."""

from collections.abc import Iterator, Mapping

from beehive.api.nodes.node import Node
from beehive.api.objects.etcd import END_TURN, Concern, ConcernCode, EtcdState, Turn
from beehive.environment import parse_time
from beehive.text import one_line
from modules.rules.attention.certificates import RENEW_BY_HAND
from modules.rules.attention.model import ETCD, PATIENCE, Problem, Topic

_STATUS = "beehive etcd status"
_RESTART_SECONDS = 300.0
"""The time in which a server or an observer that somebody has restarted is usually back."""
_SETTLING_SECONDS = 60.0
"""The time for which the other voters may still show the heartbeats that a restarted member has left out."""
_USUAL_FOR_A_WHILE = (ConcernCode.LEARNER, ConcernCode.REMOVAL)
_SUMMARIES_AND_REMEDIES = {
    Topic.ETCD_UNHEALTHY: ("is not healthy", "repair the cause; for a server that is lost, use beehive etcd remove"),
    Topic.ETCD_UNKNOWN: ("is in an unknown state", "check the observers, or run the command with --direct on a server"),
    Topic.ETCD_SPACE: (
        "is running out of space",
        "defragment one member at a time, or raise --quota-backend-bytes; if it was full, run: etcdctl alarm disarm",
    ),
    Topic.ETCD_CERTIFICATE: ("needs a new certificate", f"on one server after another, {RENEW_BY_HAND}"),
    Topic.ETCD_LEARNER: ("has a learner that stays one", "start and promote it, or use beehive etcd remove"),
    Topic.ETCD_REMOVAL: ("cannot remove a member", "remove the cause, or withdraw the request"),
    Topic.ETCD_TURN: ("waits for a server's turn to end", "bring that host back, or end the turn if it is idle or off"),
}
_CONDITION_TEXTS = {"NotAMember": "it is no member of the etcd cluster", "Unhealthy": "its etcd member is unhealthy"}


def judge(state: EtcdState, nodes: Mapping[str, Node], now: float) -> Iterator[Problem]:
    """Yield at most one problem of each topic."""
    concerns = list(state.concerns if state.valid_until is not None else _from_conditions(nodes))
    if state.valid_until is not None and now > state.valid_until:
        concerns.append(Concern(ConcernCode.UNKNOWN, "", "no observer has stored a current report", state.valid_until))
    unexplained = [concern for concern in concerns if not _is_explained(concern, state.turn, now)]
    for code in ConcernCode:
        if alike := [concern for concern in unexplained if concern.code == code]:
            cause = "; ".join(": ".join(filter(None, (concern.name, concern.text))) for concern in alike)
            if code == ConcernCode.UNHEALTHY and state.responding < state.voters:
                cause += (
                    f"; {state.responding} of {state.voters} voters respond, and {state.voters // 2 + 1} are needed"
                )
            problem = _problem(Topic(code), min(concern.since for concern in alike), cause)
            yield problem.with_hosts({concern.name for concern in alike if concern.name})

    # While a job has the node in progress, a delay is that job's problem.
    if (turn := state.turn) and not turn.is_assigned:
        since = parse_time(turn.unassigned or turn.since)
        if now >= since + PATIENCE:
            yield _problem(Topic.ETCD_TURN, since, f"{turn.describe()}, so no job can restart another server")


def _is_explained(concern: Concern, turn: Turn | None, now: float) -> bool:
    if concern.code in _USUAL_FOR_A_WHILE:
        return not concern.since or now < concern.since + PATIENCE
    if concern.is_doubt and now < concern.since + _SETTLING_SECONDS:
        return True
    if concern.code != ConcernCode.UNHEALTHY or turn is None:
        return False
    return turn.is_assigned and turn.node == concern.name and concern.since >= parse_time(turn.since)


def _from_conditions(nodes: Mapping[str, Node]) -> Iterator[Concern]:
    """Yield what K3s and RKE2 say of their members by themselves, for a cluster without observers."""
    for name, node in nodes.items():
        for condition in node.status.conditions or ():
            if condition.type == "EtcdIsVoter" and (text := _CONDITION_TEXTS.get(condition.reason)):
                yield Concern(ConcernCode.UNHEALTHY, name, text, parse_time(condition.last_transition_time))


def _problem(topic: Topic, since: float, cause: str) -> Problem:
    summary, remedy = _SUMMARIES_AND_REMEDIES[topic]
    return Problem(
        kind=ETCD,
        name="etcd",
        uid=ETCD,
        label="etcd",
        topic=topic,
        summary=summary,
        since=since,
        cause=one_line(cause),
        remedy=remedy,
        command=END_TURN if topic == Topic.ETCD_TURN else _STATUS,
        quiet_seconds=_RESTART_SECONDS if topic in (Topic.ETCD_UNHEALTHY, Topic.ETCD_UNKNOWN) else 0.0,
    )
