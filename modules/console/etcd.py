"""`beehive etcd status`: show the report that etcdmanager stored in its ConfigMap. No access to etcd is needed."""

import re

import msgspec
from msgspec import Struct

from beehive.environment import from_rfc3339
from beehive.errors import RejectedError, UnavailableError
from modules.console.kube_client import reached
from modules.console.output import table, wrapped
from modules.etcdmanager.report import KEY, MemberLine, Report
from modules.informer.config import Config as ApiConfig
from modules.informer.responses import error_message, succeeded

HEADER = ("NODE", "MEMBER", "ROLE", "VOTER", "LAG", "DB", "WHY")
_PROBE = re.compile(r"failed to check etcd member status: https?://\S+ ")


class _ConfigMap(Struct, frozen=True):
    data: dict[str, str] | None = None


async def fetch(api: ApiConfig, where: str) -> Report:
    """Read the report from the ConfigMap NAMESPACE/NAME. Raise RejectedError or UnavailableError on failure."""
    if not where:
        raise RejectedError(
            "etcdmanager.report is empty, so no report is stored; set it to a ConfigMap's NAMESPACE/NAME"
        )
    namespace, _, name = where.partition("/")
    async with reached(api) as client:
        reply = await client.get(f"/api/v1/namespaces/{namespace}/configmaps/{name}")
    if reply.status == 404:
        raise RejectedError(f"there is no ConfigMap {where}; kubectl apply -f configs/rbac.yaml creates it")
    if not succeeded(reply):
        raise UnavailableError(f"ConfigMap {where}: {error_message(reply)}")
    return read(reply.body, where)


def read(body: bytes, where: str) -> Report:
    """Decode the report from a ConfigMap's JSON. Raise RejectedError if it is missing or invalid."""
    try:
        text = (msgspec.json.decode(body, type=_ConfigMap).data or {}).get(KEY)
        if text is None:
            raise RejectedError(
                f"ConfigMap {where} has no report yet; run the cloud with etcdmanager.endpoints set"
            )  # fmt: skip
        return msgspec.json.decode(text, type=Report)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise RejectedError(f"ConfigMap {where} contains no valid etcd report: {error}") from None


def age(report: Report, now: float) -> float:
    """Return the report's age in seconds, or 0 if its timestamp is in the future."""
    return _since(report.as_of, now)


def _since(timestamp: str, now: float) -> float:
    try:
        return max(0.0, now - from_rfc3339(timestamp))
    except ValueError:
        return float("inf")


def stale(report: Report, now: float) -> str:
    """Return a warning if the report is too old to be trusted, otherwise an empty string."""
    if age(report, now) <= report.heartbeat + 3 * report.period:
        return ""
    return (
        f"ObserverStale: this report is {format_age(age(report, now))} old; check that the cloud is running and can "
        "reach etcd"
    )


def healthy(report: Report, now: float) -> bool:
    """Return whether the report is healthy and current. This determines the exit code."""
    return report.healthy and not stale(report, now)


def lines(report: Report, now: float, screen: int | None = None) -> list[str]:
    """Format the report as text. `screen` is the terminal's width, or None without a terminal."""
    rows = [HEADER, *(_row(one, now) for one in report.members)]
    members = table([[_plain(text) for text in row] for row in rows], screen=screen, gap=2)
    notes = [f"Alarm: {one}" for one in report.alarms]
    notes += [f"Error: {one}" for one in report.troubles]
    if why := stale(report, now):
        notes.append(why)
    notes.append(f"May a node go down now?  {report.may_go_down}")
    notes.append(f"May a member be added?   {'Yes.' if report.may_add == 'yes' else f'No: {report.may_add}.'}")
    summary = wrapped([_plain(_summary(report, now))], screen, 10)
    return [*summary, *members, *wrapped([_plain(one) for one in notes], screen)]


def _plain(text: str) -> str:
    """Replace unprintable characters, so that text from etcd members cannot control the terminal."""
    return "".join(one if one.isprintable() else "?" for one in text)


def _summary(report: Report, now: float) -> str:
    members = f"{report.voters} voter{'s' * (report.voters != 1)}"
    if report.learners:
        members += f", {report.learners} learner{'s' * (report.learners != 1)}"
    leads = f"leader {report.leader}" if report.leader else "no leader"
    return (
        f"CLUSTER   {members}   quorum {report.needed} of {report.voters}   {leads}   term {report.term}   "
        f"as of {format_age(age(report, now))} ago (observer {report.observer})"
    )


def _row(one: MemberLine, now: float) -> tuple[str, ...]:
    why = _PROBE.sub("", one.why)
    if one.last_seen:
        why += f"; last seen {format_age(_since(one.last_seen, now))} ago"
    if one.reason not in ("", "MemberNotLearner", "MemberIsLearner"):
        why = f"{one.reason}: {why}"
    lag = "-" if one.lag is None else f"{one.lag:,}"
    return (one.node, one.member, one.role, one.status, lag, _size(one.db_size), why)


def _size(size: int | None) -> str:
    if size is None:
        return "-"
    return f"{size / 1e6:.0f} MB" if size >= 1e6 else f"{size / 1e3:.0f} kB"


def format_age(seconds: float) -> str:
    """Format a duration such as `3 s`, `2m` or `5h`."""
    if seconds < 120:
        return f"{seconds:.0f} s"
    if seconds < 7200:
        return f"{seconds / 60:.0f}m"
    return f"{seconds / 3600:.0f}h" if seconds < float("inf") else "a long time"
