"""Format the output of `beehive edge status` from the agent's response or its records on disk."""

from collections.abc import Iterator

from msgspec import Struct

from beehive.api.objects.nodeupgradejob import UPGRADE
from beehive.environment import rfc3339
from beehive.messages.attempts import Attempts, CurrentAttempt
from beehive.messages.host import HostState, LastAttempt
from beehive.messages.uplink import Link
from beehive_cli.display.formatting import format_duration

NAME = 12
_STATE = 16
_DAY = 86400


class HostStatus(Struct, frozen=True, kw_only=True):
    """The status of one host. `-o json` prints this structure."""

    agent: str
    """The agent's version, or an empty string if no agent responded."""
    trouble: str
    """Why no agent responded, or which information the agent could not provide."""
    node: HostState | None
    attempts: Attempts | None
    link: Link | None


def lines(status: HostStatus, now: float) -> Iterator[str]:
    """Yield the lines of the status table."""
    if not status.agent:
        yield _row("agent", "not running", f"{status.trouble}; showing its records on disk")
    elif status.trouble:
        yield _row("agent", status.agent, status.trouble)
    if status.link:
        yield _row("node", status.link.node or "has not joined", _certificate(status.link, now))
        yield _row("cloud", *_cloud(status.link, now))
    if status.node:
        yield from _targets(status.node)
    yield from _upgrade(status, now)
    if status.node and status.node.last:
        yield _row("last", _last(status.node.last))
    if status.link:
        yield _row("reports", f"{status.link.waiting} waiting")
    if status.attempts and status.attempts.fault:
        yield _row("journal", status.attempts.fault)


def _row(name: str, state: str, more: str = "") -> str:
    return f"{name:<{NAME}}{state:<{_STATE if more else 0}}{more}".rstrip()


def _certificate(link: Link, now: float) -> str:
    if not link.node:
        return "beehive edge join --cloud https://… --token-file FILE"
    if link.clock_is_ahead:
        return "this host's clock is ahead of the hub's; set it: timedatectl set-ntp true"
    joined = f"joined {_days(now - link.joined)} ago" if 0 < link.joined <= now else ""
    if not link.certificate_ends:
        return joined
    left = link.certificate_ends - now
    if left <= 0:
        advice = "join again with a token: beehive edge join"
        return f"certificate expired {_days(-left)} ago; {advice}, if the clock is right ({rfc3339(now)})"
    validity = (
        f"certificate valid for {_days(left)}" if left >= _DAY else f"certificate expires in {format_duration(left)}"
    )
    return f"{joined}, {validity}" if joined else validity


def _days(seconds: float) -> str:
    days = int(seconds // _DAY)
    return f"{days} day{'s' if days > 1 else ''}" if days else format_duration(seconds)


def _cloud(link: Link, now: float) -> tuple[str, str]:
    if link.connected:
        latency = f", {max(1, round(link.latency * 1000))} ms" if link.latency else ""
        return "connected", f"{link.url}, for {format_duration(now - link.since)}{latency}"
    since = f" (for {format_duration(now - link.since)})" if link.since else ""
    return "not connected", f"{link.trouble}{since}"


def _targets(node: HostState) -> Iterator[str]:
    """Yield a row for the default target, unless the host has only others, and one for each further target."""
    others = [target for target in node.targets if target.service != node.service]
    has_only_others = bool(others) and len(others) == len(node.targets)
    if not has_only_others:
        yield _row("version", node.version or "no answer", _service(node))
    for target in others:
        runs = f"active, pid {target.pid}" if target.active else "not active"
        yield _row("target", f"{target.name} ", f"{target.version or 'no answer'}, {target.service}.service {runs}")


def _service(node: HostState) -> str:
    runs = f"active, pid {node.pid}" if node.active else "not active"
    digest = node.digest.removeprefix("sha256:")
    known = f", digest sha256:{digest[:4]}…{digest[-4:]}" if digest else ""
    return f"{node.service}.service {runs}{known}"


def _upgrade(status: HostStatus, now: float) -> Iterator[str]:
    """Yield the rows about the work in progress on the host.

    A task that waits for a confirmation comes first, and then the agent's current attempt. Without either, another
    operation may hold the host, such as a keadm that was started by hand.
    """
    attempt = status.attempts and status.attempts.in_hand
    waiting = status.node and status.node.waiting
    label = "task" if attempt and attempt.work else "upgrade"
    if waiting:
        expires = f", expires in {format_duration(attempt.owner_left)}" if attempt and attempt.owner_left else ""
        asked = f"asked {format_duration(now - waiting.since)} ago{expires}"
        yield _row(
            label, f"waiting for you: job {waiting.job} wants {_named(waiting.target)}{waiting.version} ({asked})"
        )
        yield _row(
            "", f'beehive edge confirm {waiting.job}      or      beehive edge reject {waiting.job} --reason "…"'
        )
    elif attempt:
        yield _row(label, _current_attempt(attempt))
    elif status.node and status.node.holder:
        yield _row("upgrade", f"in progress: {status.node.holder}")
    else:
        yield _row("upgrade", "none")


def _current_attempt(attempt: CurrentAttempt) -> str:
    step = f"{'in' if attempt.begun else 'before'} {attempt.step}"
    if attempt.work and attempt.step == UPGRADE:  # The step that does the work has this name in every kind.
        step = "in progress" if attempt.begun else "about to begin"
    before = f"{attempt.from_version} → " if attempt.from_version not in ("", attempt.version) else ""
    change = attempt.work or f"{before}{attempt.version}"
    reason = f"; {attempt.reason}" if attempt.reason else ""
    return f"job {attempt.job}, attempt {attempt.attempt}: {_named(attempt.target)}{change}, {step}{reason}"


def _named(target: str) -> str:
    return f"{target} " if target else ""


def _last(last: LastAttempt) -> str:
    date, _, time_of_day = rfc3339(last.at).partition("T")
    hours_and_minutes = time_of_day[:5]
    reason = f": {last.reason}" if last.reason else ""
    without_versions = {"ConfigUpdate": "configuration", "Reboot": "reboot"}
    change = without_versions.get(last.event, " → ".join(dict.fromkeys((last.from_version, last.to_version))))
    return (
        f"{_named(last.target)}{change}, {last.result}, {date} {hours_and_minutes} UTC, "
        f"{format_duration(last.seconds)}{reason}"
    )
