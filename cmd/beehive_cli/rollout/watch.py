"""`beehive rollout watch`: redraw the stages in place on a terminal, or otherwise print one line per change."""

import contextlib
import os
import sys
import time
from collections.abc import Callable, Iterator

import anyio
from rich.console import Console
from rich.live import Live
from rich.text import Text

from beehive.api.objects import noderollout as api
from beehive.api.objects import rollout_revisions
from beehive.api.objects.noderollout import NodeRollout
from beehive.api.objects.waits import waits_of
from beehive.errors import RejectedError
from beehive_cli.display.drawing import EscapingConsole
from beehive_cli.display.waits import describe_waits
from beehive_cli.rollout import render
from beehive_cli.rollout.client import Rollouts

_FINAL = (api.COMPLETED, api.FAILED, api.ROLLED_BACK, api.INVALID)
Show = Callable[[NodeRollout], None]


def has_settled(rollout: NodeRollout) -> bool:
    """Return whether the rollout has ended, and no edit or request is about to change that."""
    status = rollout.status
    is_current = status.observed_generation >= rollout.metadata.generation
    if not is_current or status.phase not in _FINAL:
        return False
    return status.phase == api.INVALID or not _has_open_request(rollout)


def _has_open_request(rollout: NodeRollout) -> bool:
    """Return whether a retry or an undo has been requested, and the controller has yet to act on it.

    The controller does not remove the annotations. A retry or a repeated undo begins a new attempt, so its annotation
    then no longer matches. A first undo keeps the attempt, and has been acted on once the status shows a rollback.
    """
    status = rollout.status
    if (
        rollout_revisions.is_requested(rollout, status, api.RETRY)
        or rollout_revisions.requested_undo(rollout, status, api.AGAIN) is not None
    ):
        return True
    is_undone = status.failure is not None and status.failure.returns_nodes
    return rollout_revisions.requested_undo(rollout, status) is not None and not is_undone


async def watch(rollouts: Rollouts, name: str, timeout: float | None) -> bool:
    """Display the rollout until it has settled, and return whether it is Completed. Raise RejectedError on timeout."""
    try:
        with anyio.fail_after(timeout):
            async with contextlib.aclosing(rollouts.follow(name, _warn)) as following:
                with display(EscapingConsole()) as show:
                    async for rollout in following:
                        show(rollout)
                        if has_settled(rollout):
                            return rollout.status.phase == api.COMPLETED
    except TimeoutError:
        raise RejectedError(
            f"Rollout {name} has not ended within {timeout:g} s. To see why, run: beehive rollout describe {name}"
        ) from None
    return False


def display(console: Console) -> contextlib.AbstractContextManager[Show]:
    """Choose the display. Redraw in place only on a terminal, and not if NO_COLOR, CI or TERM=dumb is set."""
    plain = any(os.environ.get(name) for name in ("NO_COLOR", "CI")) or os.environ.get("TERM") == "dumb"
    return _redrawn(console) if console.is_terminal and not plain else _lines(console)


@contextlib.contextmanager
def _redrawn(console: Console) -> Iterator[Show]:
    latest: list[NodeRollout] = []

    def drawn() -> Text:
        return Text("\n".join(render.overview(latest[0], time.time(), console.width)) if latest else "")

    def show(rollout: NodeRollout) -> None:
        latest[:] = [rollout]
        live.refresh()

    with Live(console=console, refresh_per_second=1, get_renderable=drawn) as live:
        yield show


@contextlib.contextmanager
def _lines(console: Console) -> Iterator[Show]:
    printed = ""
    warned: set[str] = set()

    def show(rollout: NodeRollout) -> None:
        nonlocal printed
        status = rollout.status
        stage = f'stage "{status.stage}"' if status.stage else ""
        done = f"{status.done} updated" if status.done else ""
        state = "  ".join(
            filter(None, (rollout.metadata.name, status.phase or "is created, and has yet to start", stage, done))
        )
        if state + status.waiting != printed:  # Unlike the line, this does not change with the time alone.
            printed = state + status.waiting
            line = "  ".join((state, *describe_waits(waits_of(status), time.time())))
            console.print(line, soft_wrap=True, markup=False, emoji=False)
        for warning in render.host_warnings(rollout) if status.phase in _FINAL else ():
            if warning not in warned:
                warned.add(warning)
                console.print(warning, soft_wrap=True, markup=False, emoji=False)

    yield show


def _warn(text: str) -> None:
    print(text, file=sys.stderr, flush=True)
