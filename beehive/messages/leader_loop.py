"""The message loop of a module that reconciles stored objects while its process leads."""

import asyncio
from collections.abc import Awaitable, Callable

import anyio

from beehive.message import Lagged, Message
from beehive.messages.kubernetes import LeadershipChanged, StoreRestored
from beehive.messages.leadership import Leadership, Transition
from beehive.module import Endpoint

_RETRY_DELAY = 5.0


class LeaderLoop:
    """Calls `reconcile` after events, and every `period` seconds. Its argument says whether caches may be out of date.

    `reconcile` returns whether it has succeeded. If it has not, it is called again soon.
    """

    def __init__(self, reconcile: Callable[[bool], Awaitable[bool]], period: float) -> None:
        self.leadership = Leadership()
        self.pause = 0.5
        """The least number of seconds between two calls."""
        self._reconcile = reconcile
        self._period = period
        self._is_due = asyncio.Event()
        self._is_stale = True

    def wake(self) -> None:
        """Reconcile soon."""
        self._is_due.set()

    async def run(self, endpoint: Endpoint, handle: Callable[[Message], bool]) -> None:
        """Run until the inbox is closed.

        `handle` receives every event except `LeadershipChanged` and `Lagged`.
        It returns whether the event makes it necessary to reconcile.
        """
        async with anyio.create_task_group() as group:
            group.start_soon(self._work)
            endpoint.ready()
            async for envelope in endpoint.messages():
                event = envelope.body
                if isinstance(event, LeadershipChanged):
                    transition = self.leadership.update(event.until)
                    # Another process may lead between two terms, and change the objects meanwhile.
                    if transition is not Transition.RENEWED:
                        self._resync()
                elif isinstance(event, Lagged):
                    self._resync()
                elif isinstance(event, StoreRestored):
                    handle(event)
                    self._resync()
                else:
                    needs_reconcile = handle(event)
                    if needs_reconcile:
                        self.wake()
            group.cancel_scope.cancel()

    def _resync(self) -> None:
        """Reconcile soon, and treat the caches as out of date then."""
        self._is_stale = True
        self.wake()

    async def _work(self) -> None:
        """Call `reconcile` whenever the loop is woken or the period has passed, as long as this process leads."""
        while True:
            with anyio.move_on_after(self._period):
                await self._is_due.wait()
            self._is_due.clear()
            if not self.leadership.is_held():
                continue
            # The flag is cleared before the call, so that an event which arrives during the call sets it again.
            is_stale = self._is_stale
            self._is_stale = False
            if await self._reconcile(is_stale):
                await asyncio.sleep(self.pause)
            else:
                self._resync()
                await asyncio.sleep(max(self.pause, _RETRY_DELAY))
