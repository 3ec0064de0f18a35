"""Keep the API server's version while the skew policy needs it. It changes without any event, so it is polled."""

import math

from beehive.messages.apiserver import GetServerVersion
from modules.taskmanager.cloud.requests import AsyncRequests, ServerVersionRead
from modules.taskmanager.cloud.requeue import RequeueTimer

_REFRESH_SECONDS = 5.0
_VALID_SECONDS = 15.0


class ServerVersion:
    """The API server's version, for one leader term."""

    def __init__(self, requests: AsyncRequests, timer: RequeueTimer) -> None:
        self._requests = requests
        self._timer = timer
        self._version: str | None = None
        self._valid_until = self._refresh_at = 0.0

    def current(self) -> str | None:
        """Return the version, or None if it has not been read recently."""
        return self._version if self._timer.now < self._valid_until else None

    def refresh(self) -> None:
        """Read the version if that is due. The response causes a reconcile."""
        if self._refresh_at <= self._timer.now:
            self._refresh_at, term = math.inf, self._requests.term
            self._requests.ask(GetServerVersion(), lambda one, _: ServerVersionRead(term=term, answer=one))
        elif self._refresh_at < math.inf and self.current() is None:
            self._timer.soon(self._refresh_at)

    def handle_response(self, result: ServerVersionRead) -> None:
        self._refresh_at = self._timer.now + _REFRESH_SECONDS
        if isinstance(result.answer, str):
            self._version, self._valid_until = result.answer, self._timer.now + _VALID_SECONDS
