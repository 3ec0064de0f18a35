"""Take the turn to go down for the removal of a live voter, and give it back once a later probe has seen the result."""

from beehive.api.etcd import Turn, decode_turn, encode_turn
from beehive.environment import parse_time, rfc3339
from beehive.messages.kubernetes import SwapTurn, Unreachable
from beehive.module import Endpoint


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
        is_repeated = self.current is not None and self.current.member == member
        wanted = encode_turn(Turn(since=rfc3339(now), member=member))
        if problem := await self._swap(endpoint, self.stored if is_repeated else "", wanted):
            return problem
        if self.stored == wanted:
            return None
        return self.current.describe() if self.current else "the turn has just changed"

    async def end_if_older(self, endpoint: Endpoint, moment: float) -> None:
        """End the turn of a removal that began before this moment, even if another observer has taken it."""
        if (turn := self.current) and turn.member and parse_time(turn.since) <= moment:
            await self._swap(endpoint, self.stored, "")

    async def _swap(self, endpoint: Endpoint, old: str, new: str) -> str | None:
        """Replace the record if it is `old`, and remember what is stored. Return the error, if any."""
        response = await endpoint.ask(SwapTurn(old=old, new=new))
        if isinstance(response, Unreachable):
            return response.reason
        self.stored = response
        return None
