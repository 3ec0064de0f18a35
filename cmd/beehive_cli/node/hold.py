"""`beehive node hold` and `release`: the patch of a Node's hold annotation, and what the command reports."""

from beehive.api.nodes.node import HOLD, Node, has_cordon, hold_of
from beehive.errors import RejectedError
from beehive_cli.cluster.resource import Patch

MAX_REASON_LENGTH = 200


def check_reason(reason: str) -> str:
    """Return the reason without surrounding space. Raise RejectedError unless it is one short line."""
    text = reason.strip()
    if len(text) > MAX_REASON_LENGTH or not text.isprintable():
        raise RejectedError(
            f"--reason must be one line of at most {MAX_REASON_LENGTH} characters. Nothing was changed."
        )
    return text


def hold(node: Node, reason: str) -> Patch:
    """Return the patch that holds the node. A held node keeps its reason unless a new one is given."""
    current = hold_of(node)
    is_unchanged = current is not None and reason in ("", current)
    return {} if is_unchanged else {"metadata": {"annotations": {HOLD: reason}}}


def release(node: Node) -> Patch:
    """Return the patch that releases the node."""
    return {} if hold_of(node) is None else {"metadata": {"annotations": {HOLD: None}}}


def describe_hold(node: Node) -> str:
    """Say that the node is held, and whether a job had started it before."""
    name = node.metadata.name
    is_started = has_cordon(node)
    started = " A job has started it already, and will finish unless it is aborted." if is_started else ""
    return (
        f"Node {name} is held: no job or rollout will start it.{started} To end that, run: beehive node release {name}"
    )
