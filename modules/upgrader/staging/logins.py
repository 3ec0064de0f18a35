"""Holds the registry logins of the latest attempts, in memory only."""

import anyio

from beehive.messages.logins import GiveLogins, RegistryLogin

_MAX_ATTEMPTS = 8
"""An attempt that the host refuses as busy never ends a step, so its logins stay until newer ones replace them."""


class LoginStore:
    """The logins by attempt."""

    def __init__(self) -> None:
        self._logins: dict[tuple[str, int], tuple[RegistryLogin, ...]] = {}
        self._given = anyio.Event()

    def keep(self, given: GiveLogins) -> None:
        """Store an attempt's logins in place of its earlier ones."""
        self.forget(given.uid, given.attempt)
        self._logins[given.uid, given.attempt] = given.logins
        if len(self._logins) > _MAX_ATTEMPTS:
            oldest = next(iter(self._logins))
            del self._logins[oldest]
        self._given.set()
        self._given = anyio.Event()

    def has(self, uid: str, attempt: int) -> bool:
        """Return whether the cloud has sent this attempt's logins to this process."""
        return (uid, attempt) in self._logins

    async def wait_for(self, uid: str, attempt: int) -> tuple[RegistryLogin, ...]:
        """Return the attempt's logins as soon as they are known."""
        while not self.has(uid, attempt):
            await self._given.wait()
        return self._logins[uid, attempt]

    def forget(self, uid: str, attempt: int) -> None:
        """Drop the logins of an attempt that has ended."""
        self._logins.pop((uid, attempt), None)
