"""Reason codes, the phase that each implies, and which of them a node may report.

A node's report is untrusted input. It may not use the controller's codes, and its text is cut to the schema's limits,
so that no report can make a job's status impossible to write.
"""

import re

from beehive.api.nodeupgradejob import FAILURE, IN_PROGRESS, SKIPPED, SUCCESSFUL
from beehive.text import shortened

ABORTED, ALREADY_AT_VERSION, NEWER, REJECTED = "Aborted", "AlreadyAtVersion", "Newer", "Rejected"
NOT_FOUND, NOT_AN_EDGE_NODE = "NotFound", "NotAnEdgeNode"
NOT_CONNECTED, NOT_READY = "NotConnected", "NotReady"
BUDGET_EXCEEDED, CORDON_FAILED, TIMED_OUT = "BudgetExceeded", "CordonFailed", "TimedOut"
WAITING, QUORUM_AT_RISK = "WaitingConfirmation", "QuorumAtRisk"
DUPLICATE_IDENTITY, NO_LONGER_SELECTED = "DuplicateIdentity", "NoLongerSelected"
DRAIN_FAILED, VERSION_SKEW = "DrainFailed", "VersionSkew"
NO_SUCH_TARGET, AGENT_TOO_OLD = "NoSuchTarget", "AgentTooOld"
NODE_HELD, CHANGED_BY_HAND = "NodeHeld", "ChangedByHand"
UNCHANGED, PULL_SECRET_UNUSABLE = "Unchanged", "PullSecretUnusable"
REBOOT_NOT_ALLOWED, REBOOT_NOT_REQUIRED, REBOOT_FAILED = "RebootNotAllowed", "RebootNotRequired", "RebootFailed"
HOOK_FAILED = "HookFailed"
CONTROL_PLANE_HALTED, CONTROL_PLANE_KEPT = "ControlPlaneHalted", "ControlPlaneKept"
NOT_UNDONE = frozenset({HOOK_FAILED, CONTROL_PLANE_HALTED})
"""The codes with which `Upgrade` fails when no rollback follows."""
DEFERRED = "Deferred"
"""The code of a Pending entry whose host has a hook that said "not now". The host reports it as Busy with a delay."""
BUSY = "Busy"
"""The code of a Pending entry whose node is busy with another attempt. The entry's `reason` names that attempt."""
CANCELLING = "Cancelling"
"""The code of a Pending entry whose node is still working on it after a requeue, and has been told to stop."""
UNEXPLAINED = "Unexplained"
"""The code for a final report with an invalid reason code or a version other than the job's."""
VERIFYING, ROLLBACK_REQUESTED, ROLLING_BACK = "Verifying", "RollbackRequested", "RollingBack"
AFTER_SUCCESS = frozenset({VERIFYING, ROLLBACK_REQUESTED, ROLLING_BACK})
"""The codes of an entry whose host has reported success, and whose result depends on the verification of its Node."""
NODE_UNHEALTHY, ROLLBACK_UNSUPPORTED = "NodeUnhealthy", "RollbackUnsupported"
INVALID, NOTHING_SELECTED = "Invalid", "NothingSelected"

RETRIED = frozenset(
    {
        BUDGET_EXCEEDED,
        NOT_CONNECTED,
        NOT_READY,
        VERSION_SKEW,
        NO_LONGER_SELECTED,
        NO_SUCH_TARGET,
        AGENT_TOO_OLD,
        NODE_HELD,
        REBOOT_NOT_ALLOWED,
    }
)
"""The codes of the Skipped entries that `spec.retry` runs again. Failure and Unknown entries are always retried."""
SATISFIED = frozenset({ALREADY_AT_VERSION, UNCHANGED, REBOOT_NOT_REQUIRED})
"""The codes of the Skipped entries whose node needed nothing."""

_SKIPS = frozenset(
    {ABORTED, ALREADY_AT_VERSION, NEWER, REJECTED, NO_SUCH_TARGET, UNCHANGED, REBOOT_NOT_ALLOWED, REBOOT_NOT_REQUIRED}
)
_FAILURES = frozenset(
    {
        "CheckFailed", "WaitingConfirmationFailed", "BackUpFailed", "UpgradeFailed", "ConfirmationExpired",
        "Interrupted", "RolledBack", "RollbackFailed", "PullFailed", REBOOT_FAILED, *NOT_UNDONE, UNEXPLAINED,
    }
)  # fmt: skip
_CONTROLLERS = frozenset(
    {
        NOT_FOUND,
        NOT_AN_EDGE_NODE,
        NO_LONGER_SELECTED,
        NOT_CONNECTED,
        NOT_READY,
        BUDGET_EXCEEDED,
        CORDON_FAILED,
        DRAIN_FAILED,
        VERSION_SKEW,
        TIMED_OUT,
        DUPLICATE_IDENTITY,
        ROLLBACK_UNSUPPORTED,
        AGENT_TOO_OLD,
        NODE_HELD,
        CHANGED_BY_HAND,
        PULL_SECRET_UNUSABLE,
        CONTROL_PLANE_KEPT,
    }
)
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff\ud800-\udfff]+")
"""Characters that move a terminal's cursor, break a line, change the text direction or cannot be encoded."""
MAX_REASON_LENGTH = 256
_MAX_VERSION_LENGTH = 63
_MAX_QUOTED_LENGTH = 40


def is_final(code: str) -> bool:
    """Return whether a node may use this code in a final report. The empty code means success."""
    return not code or code in _SKIPS or code in _FAILURES


def quoted(text: str) -> str:
    """Shorten, escape and quote an untrusted string for use in a message."""
    return repr(text if len(text) <= _MAX_QUOTED_LENGTH else f"{text[:_MAX_QUOTED_LENGTH]}…")


def phase_of(code: str) -> str:
    """Return the phase of an entry whose node sent a final report with this code."""
    if not code:
        return SUCCESSFUL
    return SKIPPED if code in _SKIPS else FAILURE


def is_reported_by_node(phase: str, code: str) -> bool:
    """Return whether this phase and code come from the node's final report. Only a retry reopens such an entry."""
    return phase == SUCCESSFUL or (phase in (FAILURE, SKIPPED) and code not in _CONTROLLERS)


def one_line(text: str, max_length: int = MAX_REASON_LENGTH) -> str:
    """Reduce untrusted text to one line of at most `max_length` characters."""
    if not text:
        return ""
    line = (text if text.isprintable() else _CONTROL.sub(" ", text)).strip()
    return shortened(line, max_length)


def nodes(count: int) -> str:
    """Format a count as `1 node` or `2 nodes`."""
    return "1 node" if count == 1 else f"{count:,} nodes"


def clean_version(text: str) -> str:
    """Sanitise an untrusted version string for display."""
    return one_line(text, _MAX_VERSION_LENGTH)


def explain(phase: str, code: str, version: str) -> str:
    """Return the default message for an entry that has no reason of its own."""
    if phase == SUCCESSFUL:
        return f"upgraded to {version}"
    if phase == IN_PROGRESS and code == WAITING:
        return "waiting for the host administrator's confirmation"
    return _MESSAGES.get(code, code).format(version=version)


_MESSAGES = {
    ABORTED: "the job was aborted before the upgrade began",
    ALREADY_AT_VERSION: "already at {version}",
    REBOOT_NOT_ALLOWED: "its host does not allow reboots; set upgrader.allowReboot there",
    REBOOT_NOT_REQUIRED: "no reboot is pending",
    UNCHANGED: "it already has these settings",
    NEWER: "runs a newer version, and allowDowngrade is false",
    REJECTED: "the host administrator rejected the upgrade",
    NOT_FOUND: "the Node does not exist",
    NOT_AN_EDGE_NODE: "the node is not an edge node (label node-role.kubernetes.io/edge)",
    NO_SUCH_TARGET: "its host does not have the job's target",
    AGENT_TOO_OLD: "its agent is too old for this job",
    NODE_HELD: "an operator holds it",
    CHANGED_BY_HAND: "somebody has taken {version} off this host",
    NO_LONGER_SELECTED: "its labels no longer matched the selector when it was due to start",
    NOT_CONNECTED: "not connected when it was due to start",
    NOT_READY: "not Ready when it was due to start",
    BUDGET_EXCEEDED: "not started because the job's failure budget was exceeded",
    TIMED_OUT: "no report before the deadline",
    QUORUM_AT_RISK: "etcd needs this node for its quorum",
    CANCELLING: "still running an attempt that was requeued; a cancel was sent",
    VERIFYING: "the host reported success; verifying its Node",
    ROLLBACK_UNSUPPORTED: "its agent is too old for a rollback job; run `beehive keadm rollback edge` on the host",
    UNEXPLAINED: "failed without a known reason",
}
