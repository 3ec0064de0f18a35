"""Is the event loop turning, and how long do messages wait? Found out by a timer and a thread, at no cost to a message.

A timer of the loop that comes late is a stall. The thread looks while it lasts: the task that is running and the stack
of the loop's thread tell who holds the loop, and where. Or nobody holds it, and the machine has no CPU for it: the
kernel counts how long a thread was ready to run and did not. While the interpreter's lock is held (a look for garbage,
a decoder) the thread cannot look; such a stall is told when it is over.
"""

import asyncio
import sys
import threading
import time
from collections.abc import Iterator, Mapping
from io import FileIO
from types import FrameType

from beehive.inbox import Inbox
from beehive.notify import ServiceManager
from beehive.supervisor import Supervisor

_LOOKS = 10
"""Looks within the limit: a stall may begin just after one, and seems shorter by the time between two."""
_ALL_STOOD = "the whole process stood still"


class Ages:
    """How old the oldest message of each inbox is, without a time in any message.

    A mark says how many messages had ever been put into an inbox at a moment. If one of them is still there, then the
    oldest is at least as old as that mark; so a figure is short by at most the time between two marks.
    """

    def __init__(self, inboxes: Mapping[str, Inbox]) -> None:
        self._inboxes = inboxes
        self._marks: dict[str, list[tuple[float, int]]] = {name: [] for name in inboxes}

    def mark(self, now: float) -> None:
        """Remember how much has come; at most one mark for each message that waits is kept."""
        for name, inbox in self._inboxes.items():
            marks = [(when, come) for when, come in self._marks[name] if come > inbox.gone]
            come = inbox.gone + len(inbox.queue)
            if inbox.queue and (not marks or come > marks[-1][1]):
                marks.append((now, come))
            self._marks[name] = marks

    def oldest(self, now: float) -> dict[str, float]:
        """Seconds, 0 for an inbox where nothing waits."""
        return {
            name: next((now - when for when, come in marks if come > self._inboxes[name].gone), 0.0)
            for name, marks in self._marks.items()
        }


class Starved:
    """How long a thread was ready to run and had no CPU, by the kernel's own count (`schedstat`)."""

    def __init__(self, thread: int) -> None:
        self._path = f"/proc/self/task/{thread}/schedstat"
        self._before = 0

    def begin(self) -> None:
        """Count from now on."""
        self._before = self._count()

    def seconds(self) -> float:
        """Since then; 0 where the kernel does not count it."""
        return (self._count() - self._before) / 1e9

    def _count(self) -> int:
        try:
            with FileIO(self._path) as file:
                return int(file.read(128).split()[1])
        except (OSError, ValueError, IndexError):
            return 0


class Watchdog:
    """Watches one loop until it is closed. Must be made on the loop's own thread.

    As long as the loop turns it tells `manager` so, which ends a process that is silent for too long.
    """

    def __init__(
        self,
        supervisor: Supervisor,
        loop: asyncio.AbstractEventLoop,
        limit: float = 2.0,
        every: float | None = None,
        manager: ServiceManager | None = None,
    ) -> None:
        self.ages = Ages(supervisor.bus.inboxes)
        self.stalls = 0
        """How often the loop did not turn for `limit` seconds."""
        self.delay = 0.0
        """Seconds by which the last timer came late."""
        self._supervisor, self._loop = supervisor, loop
        self._manager = manager or ServiceManager()
        every = every or min(1.0, limit / _LOOKS)
        self._limit, self._every = limit, min(every, self._manager.every or every)
        self._said = self._told = 0.0
        """When the service manager heard of us; when the timer of the last stall that was told was due."""
        self._telling = threading.Lock()
        self._loops_thread = threading.get_ident()
        self._starved = Starved(threading.get_native_id())
        self._end = threading.Event()
        self._set_timer(time.monotonic(), 0.0)
        threading.Thread(target=self._watch, name="watchdog", daemon=True).start()

    @property
    def stalled(self) -> float:
        """Seconds of those stalls in all, with one that still lasts."""
        due, before = self._state
        late = time.monotonic() - due
        return before + late if late > self._limit and not self._end.is_set() else before

    def close(self) -> None:
        """Stop watching; on the loop's own thread."""
        self._end.set()
        self._timer.cancel()

    def _set_timer(self, now: float, stalled: float) -> None:
        self._state = now + self._every, stalled
        """When the timer is due, and the seconds of the stalls before: other threads read both at once."""
        self._timer = self._loop.call_later(self._every, self._turn)

    def _turn(self) -> None:
        (due, stalled), now = self._state, time.monotonic()
        self.delay = max(0.0, now - due)
        is_stall = self.delay > self._limit
        self._set_timer(now, stalled + is_stall * self.delay)
        if is_stall:
            self._tell(due, "?", f"?: {_ALL_STOOD}")
        self.ages.mark(now)
        self._say_that_it_turns()

    def _say_that_it_turns(self) -> None:
        now = time.monotonic()
        if self._manager.every and now - self._said >= self._manager.every - self._every:
            self._said = now
            self._manager.say("WATCHDOG=1")

    def _watch(self) -> None:
        """Wakes a little after each timer is due, and once more at the limit if that has not come."""
        grace = self._limit / _LOOKS
        while not self._end.wait(max(grace, self._state[0] + grace - time.monotonic())):
            now, due = time.monotonic(), self._state[0]
            if now < due or due == self._told:
                continue
            self._starved.begin()
            left = due + self._limit - now
            if not self._end.wait(max(0.0, left)) and self._state[0] == due:
                self._blame(due, seen_late=left < 0)

    def _blame(self, due: float, seen_late: bool) -> None:
        module, where = self._who()
        if (starved := self._starved.seconds()) > (time.monotonic() - due) / 2:
            where += f", without a CPU for {starved:.1f}s of it: the machine is overloaded"
        elif seen_late:
            where += f", or just before: {_ALL_STOOD}"
        self._tell(due, module, where)

    def _tell(self, due: float, module: str, where: str) -> None:
        """Once for each stall, by whoever comes first: the thread or the timer."""
        with self._telling:
            if due <= self._told:
                return
            self._told, self.stalls = due, self.stalls + 1
        self._supervisor.observer.blocked(module, time.monotonic() - due, where)

    def _who(self) -> tuple[str, str]:
        """The module, and where it stands: its own innermost line, and the innermost of all if that is another."""
        frames = list(_stack(sys._current_frames().get(self._loops_thread)))
        if not frames:
            return "?", "?"
        task = asyncio.current_task(self._loop)
        packages = {keeper.name: _package(keeper.module) for keeper in self._supervisor.keepers if keeper.module}
        name = task.get_name() if task else ""
        if name not in packages:
            found = (one for frame in frames for one, package in packages.items() if _is_in(frame, package))
            name = next(found, name or "?")
        own = next((frame for frame in frames if _is_in(frame, packages.get(name, "?"))), frames[0])
        inside = "" if own is frames[0] else f" (in {_place(frames[0])})"
        return name, _place(own) + inside


def _stack(frame: FrameType | None) -> Iterator[FrameType]:
    """Innermost first."""
    while frame:
        yield frame
        frame = frame.f_back


def _package(module: object) -> str:
    """`modules.taskmanager` for whatever lies below it."""
    return ".".join(type(module).__module__.split(".")[:2])


def _is_in(frame: FrameType, package: str) -> bool:
    name: str = frame.f_globals.get("__name__", "")
    return name == package or name.startswith(f"{package}.")


def _place(frame: FrameType) -> str:
    return f"{frame.f_globals.get('__name__', frame.f_code.co_filename)}:{frame.f_lineno} in {frame.f_code.co_name}"
