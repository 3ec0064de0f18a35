"""Runs the real keadm or agent with pause points: `python -m tests.support.hosts.inside.stepping ARGUMENTS` replaces
`beehive`.

Pause points ("moments") lie before and after each of keadm's file and service operations, before each fsync, and before
and after each keadm phase and agent step. Each line of /cut/stepping selects the moments whose name contains it; an
empty file selects all except those of phases. At a selected moment the process writes its number and name to /cut/at
and waits until /cut/go reaches that number. Meanwhile a test can copy the disk, cut the power or kill processes.
"""

import functools
import os
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from beehive_cli.root import run as beehive
from modules.upgrader.agent.steps import StepRunner
from modules.upgrader.attempt.executor import Executor
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.host.files import Files
from modules.upgrader.host.services.systemd import SystemdServices
from modules.upgrader.keadm import main

CUT = Path("/cut")
_DISK = ("write", "copy", "make", "link", "hard_link", "rename", "sync", "remove", "make_directory", "remove_tree")
_SERVICES = ("start", "stop")


class PausePoints:
    """The counter of pause points."""

    def __init__(self) -> None:
        self.number = 0
        self.only = (CUT / "stepping").read_text().split("\n")

    def pause(self, name: str) -> None:
        """Announce this pause point if it is selected, and wait until the test releases it."""
        if threading.current_thread() is not threading.main_thread():  # Background syncs have no fixed order.
            return
        if not any(wanted in name for wanted in self.only):
            return
        at, beside = CUT / "at", CUT / "at.new"
        beside.write_text(f"{self.number} {name}")
        beside.rename(at)
        go = CUT / "go"
        while not (go.exists() and int(go.read_text() or "-1") >= self.number):
            time.sleep(0.002)
        self.number += 1


def _named(one: Path | Phase) -> str:
    return one.name if isinstance(one, Path) else one.value


def around(moments: PausePoints, owner: Any, name: str, *, after: bool) -> None:
    """Wrap a function with a pause point before it and, optionally, after it."""
    function: Callable[..., Any] = getattr(owner, name)

    @functools.wraps(function)
    def paused(*arguments: Any, **named: Any) -> Any:
        about = next((f" {_named(one)}" for one in arguments if isinstance(one, Path | Phase)), "")
        moments.pause(f"before {name}{about}")
        done = function(*arguments, **named)
        if after:
            moments.pause(f"after {name}{about}")
        return done

    setattr(owner, name, paused)


def around_steps(moments: PausePoints) -> None:
    """Add pause points before and after each step of the agent."""
    function = StepRunner.run

    @functools.wraps(function)
    async def paused(self: StepRunner) -> Any:
        moments.pause(f"before step {self._task.step}")
        done = await function(self)
        moments.pause(f"after step {self._task.step}")
        return done

    setattr(StepRunner, "run", paused)  # noqa: B010 - avoids a direct assignment to a method


def run() -> int:
    """Install the pause points, run the command and return its exit code."""
    moments, arguments = PausePoints(), sys.argv[1:]
    if arguments[:1] != ["keadm"]:
        around_steps(moments)
        return beehive(arguments)
    if moments.only == [""]:
        around(moments, os, "fsync", after=False)
        for name in _DISK:
            around(moments, Files, name, after=True)
        for name in _SERVICES:
            around(moments, SystemdServices, name, after=True)
    else:
        around(moments, Executor, "_perform", after=True)
    return main(arguments[1:])


if __name__ == "__main__":
    sys.exit(run())
