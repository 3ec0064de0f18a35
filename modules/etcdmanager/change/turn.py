"""An observer's I/O around the turn, which the removal of a live voter needs. `modules.rules.etcd_turn` decides."""

from beehive.api.objects.etcd import Turn, decode_turn
from beehive.messages.kubernetes import SwapTurn, Unreachable
from beehive.module import Endpoint
from modules.rules.etcd_turn import RemovalDue, RemovalsSeen, Swap, TurnState, step


class RemovalTurn:
    """An observer's access to the turn. The requests raise RequestTimeoutError or PeerFailedError."""

    def __init__(self) -> None:
        self.stored = ""
        """The record as it was last read."""

    @property
    def current(self) -> Turn | None:
        return decode_turn(self.stored)

    async def take(self, endpoint: Endpoint, member: str, now: float) -> str | None:
        """Take the turn, or renew it for the same member. Return why that is not possible."""
        for swap in self._swaps_for(RemovalDue(now=now, member=member)):
            if problem := await self._swap(endpoint, swap):
                return problem
            if self.stored == swap.new:
                return None
        return self.current.describe() if self.current else "the turn has just changed"

    async def end_if_older(self, endpoint: Endpoint, moment: float) -> None:
        """End the turn of a removal that began before this moment, even if another observer has taken it."""
        for swap in self._swaps_for(RemovalsSeen(moment)):
            await self._swap(endpoint, swap)

    def _swaps_for(self, event: RemovalDue | RemovalsSeen) -> list[Swap]:
        _, actions = step(TurnState(stored=self.stored, problem=None), event)
        return [action for action in actions if isinstance(action, Swap)]

    async def _swap(self, endpoint: Endpoint, swap: Swap) -> str | None:
        """Replace the record if it is `old`, and remember what is stored. Return the error, if any."""
        response = await endpoint.ask(SwapTurn(old=swap.old, new=swap.new))
        if isinstance(response, Unreachable):
            return response.reason
        self.stored = response
        return None
