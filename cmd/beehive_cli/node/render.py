"""Format the output of `beehive node list` and `describe`. No I/O is performed."""

from collections.abc import Iterator, Sequence

from beehive.api.nodes.inventory import (
    AGENT_TARGET,
    HEALTHY,
    TARGET_HISTORY,
    UNKNOWN_HEALTH,
    Inventory,
    TargetInfo,
    inventory_of,
)
from beehive.api.nodes.node import HISTORY, Node
from beehive.api.objects.kinds import KINDS
from beehive.api.objects.nodeupgradejob import SKIPPED
from beehive.api.values.version import is_newer, same
from beehive.environment import rfc3339
from beehive_cli.display.formatting import parse_time, relative, since, table, until, wrapped
from beehive_cli.node.summary import HealthSummary, JobEntry, NodeSummary, RevocationSummary
from modules.rules.node_warnings import ownership_warning
from modules.taskmanager.codes import one_line

_NONE = "-"


def list_rows(nodes: Sequence[NodeSummary], now: float, *, wide: bool = False) -> list[list[str]]:
    """Return the cells of the list of nodes, beginning with its header. If any is held, a last column says why."""
    header = ["NAME", "CONNECTED", "READY", "AGENT", "RUNNING", "JOB", "LAST RESULT"]
    has_holds = any(summary.hold is not None for summary in nodes)
    rows = [header + (["ARCH", "CERTIFICATE ENDS", "OS"] if wide else []) + (["HELD"] if has_holds else [])]
    for summary in nodes:
        names = (name for name in summary.targets if name != AGENT_TARGET)
        targets = ",".join(f"{name}={summary.targets[name] or '?'}{_health_mark(summary, name)}" for name in names)
        row = [
            summary.name,
            _connection(summary, now),
            _readiness(summary),
            (summary.agent_version or _NONE) + _health_mark(summary, AGENT_TARGET),
            targets or _NONE,
            _brief(summary.current_job),
            _brief(summary.last_result),
        ]
        row += [summary.architecture or _NONE, _expiry(summary, now), summary.os or _NONE] if wide else []
        rows.append(row + ([_hold(summary)] if has_holds else []))
    return rows


def described(
    node: Node,
    summary: NodeSummary,
    entries: Sequence[JobEntry],
    now: float,
    screen: int | None,
    revocation: RevocationSummary | None = None,
) -> list[str]:
    """Format everything that is known about one node."""
    inventory = inventory_of(node)
    lines = table(_fact_rows(summary, inventory, now) + _revocation_rows(revocation, summary), screen=screen, gap=2)
    if targets := list(_target_rows(node, summary)):
        lines += ["", *table([["TARGET", "VERSION", "HISTORY"], *targets], screen=screen)]
    reported_targets = inventory.targets if inventory else ()
    if backup_rows := [row for target in reported_targets if (row := _way_back_row(target))]:
        lines += ["", *table([["TARGET", "INSTALLED BY", "BACKUPS"], *backup_rows], screen=screen)]
    if entries:
        rows = [
            [
                entry.job,
                (entry.target or summary.default_target or _NONE) if KINDS[entry.kind].needs_target else _NONE,
                entry.change,
                entry.phase,
                since(entry.since, now),
                relative(entry.message, now) or _NONE,
            ]
            for entry in reversed(entries)
        ]
        lines += ["", *table([["JOB", "TARGET", "CHANGE", "PHASE", "AGE", "WHY"], *rows], screen=screen)]
    warnings = (f"Warning in job {entry.job}: {warning.message}." for entry in entries for warning in entry.warnings)
    return [*lines, *wrapped(warnings, screen)]


def _fact_rows(summary: NodeSummary, inventory: Inventory | None, now: float) -> list[list[str]]:
    rows = [["Name:", summary.name], ["Connected:", _connection(summary, now)], ["Ready:", _readiness(summary)]]
    if summary.hold is not None:
        rows.append(["Held:", _hold(summary)])
    rows += [["Health:", f"{name} is {_health_text(health)}"] for name, health in summary.health.items()]
    has_old_agent = summary.connected is not None and not inventory
    unknown = "unknown; the agent is too old to report it" if has_old_agent else _NONE
    rows.append(["Agent:", summary.agent_version or unknown])
    rows.append(["Platform:", ", ".join(filter(None, (summary.os, summary.architecture))) or _NONE])
    if summary.kernel:
        rows.append(["Kernel:", summary.kernel])
    rows += [["Warning:", one_line(ownership_warning(target.name, target.package))] for target in _packaged(inventory)]
    if summary.certificate_ends:
        rows.append(["Certificate:", f"the agent's ends {summary.certificate_ends} ({_expiry(summary, now)})"])
    if inventory:
        for target in inventory.targets:
            for each in target.certificates:
                state = f"ends {rfc3339(each.ends)} ({until(each.ends, now)})" if each.ends else "cannot be read"
                rows.append(["Certificate:", one_line(f"{target.name}'s {each.file} {state}")])
        rows += [["Trusted CA:", one_line(digest)] for digest in inventory.trusted_cas]
    return rows


def _revocation_rows(revocation: RevocationSummary | None, summary: NodeSummary) -> list[list[str]]:
    if revocation is None:
        return []
    if revocation.unknown:  # A connected host is not revoked, and one without an agent has nothing to revoke.
        return [["Revoked:", f"unknown; {revocation.unknown}"]] if summary.connected is False else []
    reason = f" ({revocation.reason})" if revocation.reason else ""
    readmitted = "; its Pod may join again" if revocation.readmitted else ""
    return [["Revoked:", f"the certificates from before {revocation.before}{reason}{readmitted}"]]


def _health_mark(summary: NodeSummary, name: str) -> str:
    """Return the suffix of a target's version, such as `(Degraded)`, or an empty string.

    An unknown health is not marked while the agent is disconnected.
    """
    health = summary.health.get(name)
    if health is None or (health.state == UNKNOWN_HEALTH and not summary.connected):
        return ""
    if health.state != HEALTHY:
        return f"({health.state})"
    return "(Recovered)" if health.failure else ""


def _health_text(health: HealthSummary) -> str:
    earlier = (
        f"; a failure since its last change: {health.failure}" if health.failure not in ("", health.reason) else ""
    )
    series = f"; it has had one {health.repeating} after another since its upgrade" if health.repeating else ""
    return ": ".join(filter(None, (health.state, health.reason))) + earlier + series


def _packaged(inventory: Inventory | None) -> list[TargetInfo]:
    return [target for target in inventory.targets if target.package] if inventory else []


def history(node: Node, summary: NodeSummary) -> dict[str, list[str]]:
    """Return the upgrades of each target as `old->new`, oldest first. The default target's name may be unknown."""
    annotations = node.metadata.annotations or {}
    texts = {
        key.removeprefix(TARGET_HISTORY): text for key, text in annotations.items() if key.startswith(TARGET_HISTORY)
    }
    if HISTORY in annotations:
        texts[summary.default_target] = annotations[HISTORY]
    return {name: list(map(one_line, filter(None, text.split(";")))) for name, text in texts.items()}


def _target_rows(node: Node, summary: NodeSummary) -> Iterator[list[str]]:
    upgrades = history(node, summary)
    for name in {**summary.targets, **upgrades}:
        title = f"{name} (default)".strip() if name == summary.default_target else name
        yield [title, summary.targets.get(name) or _NONE, ", ".join(upgrades.get(name, ())) or _NONE]


def backups(target: TargetInfo) -> list[str]:
    """Return the versions of the target's backups, with `(withdrawn)` after any that the host was taken back from.

    Such a backup exists because a rollback also saves the version that it replaces.
    """
    record = target.installation
    withdrawn = [target.withdrawn]
    if record and (record.rollback or is_newer(record.from_version, record.runs)):  # Its last change went back.
        withdrawn.append(record.from_version)
    # A version that runs again is no longer withdrawn.
    withdrawn = [version for version in withdrawn if not same(version, target.version)]
    versions = []
    for version in target.backups or ():
        is_withdrawn = any(same(version, withdrawn_version) for withdrawn_version in withdrawn)
        versions.append(f"{version} (withdrawn)" if is_withdrawn else version)
    return versions


def _way_back_row(target: TargetInfo) -> list[str]:
    """Return the rollout that installed the running version and the backups, or nothing if the host has neither."""
    record = target.installation
    if record and same(record.runs, target.version):
        origin = f"rollout {record.rollout}, revision {record.revision}"
        if record.rollback:
            origin += " (rollback)"
    elif target.backups:
        origin = _NONE
    else:
        return []
    cells = (target.name, origin, ", ".join(backups(target)) or _NONE)
    return list(map(one_line, cells))


def _hold(summary: NodeSummary) -> str:
    return _NONE if summary.hold is None else summary.hold or "yes"


def _connection(summary: NodeSummary, now: float) -> str:
    if summary.connected is None:
        return "never"
    return "yes" if summary.connected else f"not for {since(summary.connected_changed, now)}"


def _readiness(summary: NodeSummary) -> str:
    parts = ["yes" if summary.ready else "no"]
    if summary.cordoned:
        parts.append("cordoned")
    if summary.reboot_pending:
        parts.append("reboot pending")
    if summary.reboot_unknown:
        parts.append("reboot unknown")
    return ", ".join(parts)


def _expiry(summary: NodeSummary, now: float) -> str:
    at = parse_time(summary.certificate_ends)
    return _NONE if at is None else until(at, now)


def _brief(entry: JobEntry | None) -> str:
    if entry is None:
        return _NONE
    warnings = f" (warning: {', '.join(warning.code for warning in entry.warnings)})" if entry.warnings else ""
    result = entry.reason_code or entry.phase
    if entry.phase == SKIPPED and entry.reason_code:  # A code such as BudgetExceeded would look like its own failure.
        result = f"{SKIPPED} ({entry.reason_code})"
    return f"{entry.job}: {result}{warnings}"
