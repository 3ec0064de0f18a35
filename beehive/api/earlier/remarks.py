"""Read the remarks that releases up to 0.7.0 state only as text."""

from beehive.api.objects.nodeupgradejob import CHECK, ActionResult
from beehive.api.objects.remarks.codes import Remark
from beehive.api.objects.remarks.text import read_remarks


def in_messages(reason: str, results: tuple[ActionResult, ...]) -> tuple[Remark, ...]:
    """Return the remarks in a result's message and in that of its last action. Those of a check only predict."""
    of_action = results[-1].reason if results and results[-1].action != CHECK else ""
    return read_remarks(reason, of_action) if reason or of_action else ()
