"""Stores pending upgrades and the host administrator's decisions in root-only files, so both survive restarts."""

from pathlib import Path

import msgspec
from msgspec import Struct

from beehive.messages.host import ConfirmationResult, GiveConfirmation, Waiting
from modules.upgrader.host.files import Files, read_json
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.names import attempt_key
from modules.upgrader.redaction import one_line, sanitised

_WAITING = "waiting.json"
_NOTHING_WAITING = "there are no valid upgrade tasks to execute"
"""The same message that KubeEdge returns in this case."""


class Decision(Struct, frozen=True, kw_only=True):
    """The host administrator's confirmation or rejection. A rejection is final."""

    confirmed: bool
    reason: str = ""


def wait_for(files: Files, layout: Layout, request: Waiting) -> Waiting:
    """Record that an upgrade awaits confirmation. If this attempt is already waiting, keep its original start time.

    Decisions about other attempts are deleted: a host runs one attempt at a time, and the results of finished attempts
    are stored elsewhere.
    """
    before = load_waiting(layout)
    if before and (before.uid, before.attempt) == (request.uid, request.attempt):
        return before
    files.directory(layout.confirmations)
    for decision in layout.confirmations.glob("word-*.json"):
        if decision != _decision_path(layout, request.uid, request.attempt):
            files.remove(decision)
    files.replace(layout.confirmations / _WAITING, msgspec.json.encode(request))
    return request


def load_waiting(layout: Layout) -> Waiting | None:
    """Return the upgrade that awaits confirmation, if any."""
    return read_json(layout.confirmations / _WAITING, Waiting)


def stop_waiting(files: Files, layout: Layout) -> None:
    """Record that no upgrade awaits confirmation."""
    if layout.confirmations.is_dir():
        files.discard(layout.confirmations / _WAITING)


def save_decision(files: Files, layout: Layout, about: Waiting, *, confirmed: bool, reason: str = "") -> Decision:
    """Persist a decision unless the attempt already has one, and return the one that applies. Raises OSError."""
    before = load_decision(layout, about.uid, about.attempt)
    if before:
        return before
    decision = Decision(confirmed=confirmed, reason=sanitised(reason))
    files.directory(layout.confirmations)
    files.replace(_decision_path(layout, about.uid, about.attempt), msgspec.json.encode(decision))
    return decision


def load_decision(layout: Layout, uid: str, attempt: int) -> Decision | None:
    """Return the decision about this attempt, or None if there is none yet."""
    return read_json(_decision_path(layout, uid, attempt), Decision)


def _decision_path(layout: Layout, uid: str, attempt: int) -> Path:
    return layout.confirmations / f"word-{attempt_key(uid, attempt)}.json"


def decide(host: Host, decision: GiveConfirmation) -> ConfirmationResult:
    """Persist the administrator's decision on the waiting upgrade. Raises OSError if it could not be stored."""
    waiting = load_waiting(host.layout)
    if waiting is None:
        return ConfirmationResult(problem=_NOTHING_WAITING)
    if decision.job and decision.job != waiting.job:
        return ConfirmationResult(
            problem=f"job {one_line(decision.job)[:64]} is not waiting on this host; job {waiting.job} is"
        )
    final = save_decision(host.files, host.layout, waiting, confirmed=decision.confirmed, reason=decision.reason)
    if final.confirmed != decision.confirmed:
        before = "confirmed" if final.confirmed else "rejected"
        problem = f"job {waiting.job} was already {before}, and the first decision is final"
        return ConfirmationResult(job=waiting.job, version=waiting.version, confirmed=final.confirmed, problem=problem)
    return ConfirmationResult(job=waiting.job, version=waiting.version, confirmed=final.confirmed)
