"""Judge one host by its Node and the time. It does not matter which work has changed it, or whether that still exists.

To add a problem of hosts, add its topic to `model.py` and `groups.py`, its function to `_JUDGES`, and its sign to
`may_have_problem`.
"""

from collections.abc import Iterator
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.nodes import installed_release
from beehive.api.nodes.inventory import Inventory, connection_of, history_key, history_of, inventory_of
from beehive.api.nodes.last_change import CHANGED_NOTHING, last_change_on
from beehive.api.nodes.node import Node, hold_of, is_ready, ready_changed_at
from beehive.api.nodes.outages import OUTAGES, STATED_BY_HOST, Outage, after_report, outages_on
from beehive.api.nodes.rollout_records import installation_key, installation_on
from beehive.api.nodes.stray_agents import ConnectionReason
from beehive.api.objects.reasons import ReasonCode
from beehive.environment import parse_time
from modules.rules.attention import absence, agents, harm
from modules.rules.attention.model import PATIENCE, Problem, Topic, problem_of
from modules.rules.health import may_be_unhealthy
from modules.rules.soak.running_time import DAY, HOUR

_AFTERMATH = DAY
"""Seconds after a change in which it may be why a service or a Node fails."""
_AFTERMATH_OF_ABSENCE = HOUR
"""The same for a host that leaves, which has many other reasons."""


class _Change(NamedTuple):
    """A change that the Node records."""

    author: str
    ended: float
    key: str | None
    """The `history_key` of its target, or None if it affects all targets, as a reboot does."""
    failure: str | None = None

    def describe(self) -> str:
        outcome = "changed it" if self.failure is None else f"failed there with {self.failure}"
        return f"after {self.author} {outcome}"


def may_have_problem(node: Node) -> bool:
    """Return False for a host that is plainly well. This decodes nothing, so it is quick for a large fleet."""
    connection = connection_of(node)
    if connection and (connection.status != "True" or connection.reason == ConnectionReason.DUPLICATE):
        return True
    has_outages = OUTAGES in (node.metadata.annotations or {})
    return has_outages or not is_ready(node) or may_be_unhealthy(node) or harm.may_be_harmed(node)


def judge(node: Node, now: float) -> Problem | None:
    """Return the host's worst problem.

    A person who holds a host knows about it, so only what the host has stated itself is still reported.
    """
    inventory = inventory_of(node) or Inventory()
    if inventory.is_uninstalled and absence.is_away(node):
        return None
    if hold_of(node) is not None:
        return min(_judge_failed_changes(node, now), key=_order, default=None)
    return min((problem for find in _JUDGES for problem in find(node, now)), key=_order, default=None)


def _order(problem: Problem) -> tuple[object, ...]:
    return problem.order


# ---- what the Node records ------------------------------------------------------------------------------------------


def _list_changes(node: Node) -> list[_Change]:
    """Return the changes that the Node records, the last one first."""
    changes = []
    if last := last_change_on(node):
        key = None if last.is_of_host else history_key(node, last.target)
        changes.append(_Change(last.author, parse_time(last.ended), key, last.failure_code))
    for target in (inventory_of(node) or Inventory()).targets:
        record = installation_on(node, installation_key(node, target.name))
        if record and record.result in (installed_release.SUCCEEDED, installed_release.FAILED):
            failure = record.reason if record.result == installed_release.FAILED else None
            key = history_key(node, target.name)
            if record.reason_code not in CHANGED_NOTHING:
                changes.append(_Change(f"rollout {record.rollout}", parse_time(record.ended), key, failure))
    return sorted(changes, key=lambda change: -change.ended)


def _was_changed(node: Node) -> bool:
    """Return whether Beehive has ever changed the host. Its services are watched from then on."""
    targets = (inventory_of(node) or Inventory()).targets
    return bool(_list_changes(node)) or any(history_of(node, target.name) for target in targets)


def _find_last_change(node: Node, target: str) -> _Change | None:
    return next((change for change in _list_changes(node) if change.key in (None, history_key(node, target))), None)


def follows_change(node: Node, target: str, failed_at: float) -> bool:
    """Return whether the target's last change may be why it has failed at that time."""
    change = _find_last_change(node, target)
    return change is not None and failed_at < change.ended + _AFTERMATH


def _list_outages(node: Node, now: float) -> dict[str, Outage]:
    """Return the outages that stand according to the last inventory."""
    inventory = inventory_of(node) or Inventory()
    outages = after_report(node, inventory, now)
    if absence.is_away(node):  # What the agent has reported before a failure shows no repair.
        outages |= {
            name: outage
            for name, outage in outages_on(node).items()
            if outage.code in STATED_BY_HOST
            and name not in outages
            and absence.moved_at(node) <= parse_time(outage.since) + PATIENCE
        }
    return outages


# ---- the problems ---------------------------------------------------------------------------------------------------


def _judge_failed_changes(node: Node, now: float) -> Iterator[Problem]:
    for name, outage in _list_outages(node, now).items():
        if outage.code in STATED_BY_HOST:
            yield _problem_of_outage(node, name, outage)


def _judge_services(node: Node, now: float) -> Iterator[Problem]:
    for name, outage in _list_outages(node, now).items():
        if outage.code in STATED_BY_HOST or (outage.state and (outage.author or _was_changed(node))):
            yield _problem_of_outage(node, name, outage)


def describe_outage(node: Node, name: str | None, now: float) -> str | None:
    """Say how a target is broken, without any cause. Return None if it is not, or if a failed change has left it so."""
    outage = _list_outages(node, now).get(name or "")
    return f"{name} is {outage.state}" if outage and outage.state and not outage.author else None


def _problem_of_outage(node: Node, name: str, outage: Outage) -> Problem:
    since = parse_time(outage.since)
    state = f"{name} is {outage.state}" if outage.state else "it may be out of service"
    topic = Topic.ROLLBACK_FAILED if outage.code == ReasonCode.ROLLBACK_FAILED else Topic.BROKEN
    change = _Change(outage.author, since, None, outage.failure) if outage.author else _find_last_change(node, name)
    if change and since and not change.ended - PATIENCE <= since <= change.ended + _AFTERMATH:
        change = None
    return replace(_problem(node, topic, since, state, change), target=name or None)


def _judge_node(node: Node, now: float) -> Iterator[Problem]:
    """Report a Node that has stopped being Ready soon after a change, while its host is there."""
    if is_ready(node) or absence.is_away(node) or not (changes := _list_changes(node)):
        return
    change = changes[0]
    lapsed_at = parse_time(ready_changed_at(node))
    if (
        lapsed_at <= change.ended + _AFTERMATH
        and now >= max(change.ended, lapsed_at, absence.moved_at(node)) + PATIENCE
    ):
        yield _problem(node, Topic.BROKEN, lapsed_at, "its Node is not Ready", change)


def _judge_absence(node: Node, now: float) -> Iterator[Problem]:
    """Report a host that has left during a failed change, or soon after one that has succeeded."""
    if not absence.is_away(node) or not (changes := _list_changes(node)):
        return
    change = changes[0]
    left_at = absence.moved_at(node)
    has_failed = change.failure is not None
    if not has_failed and agents.is_away_from_ready_node(node, now):  # The host works, and only its agent is away.
        return
    is_related = left_at <= change.ended if has_failed else 0 < left_at < change.ended + _AFTERMATH_OF_ABSENCE
    is_failed_reboot = has_failed and change.key is None  # That is no usual absence.
    if is_related and (is_failed_reboot or absence.is_overdue(node, now)):
        yield _problem(node, Topic.LOST, left_at, "it is not connected", change)


def _judge_steadiness(node: Node, _now: float) -> Iterator[Problem]:
    """Report a service that recovers each time, but fails again and again since its upgrade."""
    for target in (inventory_of(node) or Inventory()).targets:
        health = target.health and harm.with_boot_loop(target.health)
        if not (health and health.harm and health.harm_repeats and _was_changed(node)):
            continue
        state = f"{target.name} has had one {health.harm} after another since its upgrade"
        if health.failure:
            state += f" (it {health.failure})"
        change = _find_last_change(node, target.name)
        is_suspect = change and change.key and change.failure is None
        problem = problem_of(node, Topic.UNSTEADY, health.failed_at, state)
        yield replace(problem, target=target.name, suspect=change.author if change and is_suspect else "")


def _problem(node: Node, topic: Topic, since: float, state: str, change: _Change | None) -> Problem:
    if change is None:
        return problem_of(node, topic, since, state)
    problem = problem_of(node, topic, since, f"{state} {change.describe()}")
    return replace(problem, suspect=change.author if change.failure is None else "")


_JUDGES = (_judge_services, _judge_node, _judge_absence, _judge_steadiness, agents.judge)
