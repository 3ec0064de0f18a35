"""List what a report shows that may need a person. `modules.rules.attention` decides whether it does."""

from collections.abc import Iterator

from msgspec.structs import replace

from beehive.api.objects.etcd import Concern, ConcernCode, EtcdState, Turn
from beehive.environment import parse_time
from modules.etcdmanager.decide.voter_checks import COUNTING
from modules.etcdmanager.publish.gate_input import lifetime, probed_at
from modules.etcdmanager.publish.report import MemberLine, Report

_QUOTA_WARNING = 0.8


def state_of(report: Report | None, turn: Turn | None) -> EtcdState:
    if report is None:
        return EtcdState(turn=turn)
    concerns = (replace(concern, since=parse_time(report.first_seen.get(_key(concern)))) for concern in _list(report))
    return EtcdState(
        concerns=tuple(concerns),
        valid_until=probed_at(report) + stale_after(report),
        turn=turn,
        voters=report.voters,
        responding=report.responding,
    )


def stale_after(report: Report) -> float:
    """Return the age in seconds at which the report shows that its observer has stopped."""
    is_of_first_release = report.nodes is None  # 0.1.0 wrote an unchanged report only at each heartbeat.
    return report.heartbeat + 3 * report.period if is_of_first_release else lifetime(report)


def dated(report: Report, previous: Report | None) -> Report:
    """Return the report with the beginning of each concern, which so survives a change of the observer."""
    earlier = previous.first_seen if previous else {}
    current = {key: earlier.get(key, report.as_of) for key in map(_key, _list(report))}
    return replace(report, first_seen=current if report.members else earlier | current)


def _key(concern: Concern) -> str:
    return f"{concern.code}/{concern.name}"


def _list(report: Report) -> Iterator[Concern]:
    if report.unknown not in ("", COUNTING):
        yield Concern(ConcernCode.UNKNOWN, "", report.unknown)
    yield from (Concern(ConcernCode.UNHEALTHY, "", f"alarm {alarm}") for alarm in report.alarms)
    yield from (Concern(ConcernCode.CERTIFICATE, "", warning) for warning in report.warnings)
    for row in report.members:
        yield from _of_member(row)


def _of_member(row: MemberLine) -> Iterator[Concern]:
    name = row.member if row.node == "-" else row.node
    if row.is_leaving:
        yield Concern(ConcernCode.REMOVAL, name, row.why or "its removal has been requested")
    if row.role == "learner":
        yield Concern(ConcernCode.LEARNER, name, f"{row.why}, and no other member can join meanwhile")
    elif row.is_unjoined_node():
        yield Concern(ConcernCode.UNHEALTHY, name, "it is not a member; join it again, or delete its Node")
    elif row.is_doubtful or row.status != "True":
        yield Concern(ConcernCode.UNHEALTHY, name, row.why, is_doubt=row.status == "True")
    if row.db_size and row.quota and row.db_size >= _QUOTA_WARNING * row.quota:
        text = f"its database uses {100 * row.db_size // row.quota} % of its quota of {row.quota / 1e6:,.0f} MB"
        yield Concern(ConcernCode.SPACE, name, text)
