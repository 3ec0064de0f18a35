"""Keep the API server's version while the skew policy needs it. It changes without any event, so it is polled."""

from beehive.messages.apiserver import GetServerVersion
from modules.taskmanager.cloud.features.base import Feature
from modules.taskmanager.cloud.features.skew.rules import SkewFacts
from modules.taskmanager.cloud.lookup import Lookup
from modules.taskmanager.cloud.rules.model import Plan
from modules.taskmanager.cloud.rules.result import Ok, Result

_REFRESH_SECONDS = 5.0
_VALID_SECONDS = 15.0


class ServerVersion(Feature):
    """The API server's version. It stays valid for a while, even if reading it again fails."""

    asks = (GetServerVersion,)

    def set_up(self) -> None:
        self._lookup = Lookup[None, str](
            self._term, lambda _: True, _REFRESH_SECONDS, ok_for=_REFRESH_SECONDS, on_result=self._record
        )
        self._facts = SkewFacts()
        self._valid_until = 0.0

    def observe(self) -> SkewFacts:
        return self._facts if self._timer.now < self._valid_until else SkewFacts()

    async def act(self, plan: Plan) -> None:
        if plan.needs_api_server_version:
            self._lookup.ask(None, GetServerVersion(), wakes=self._timer.now >= self._valid_until)

    def _record(self, _: None, result: Result[str]) -> None:
        if isinstance(result, Ok):
            self._facts = SkewFacts(result.value)
            self._valid_until = self._timer.now + _VALID_SECONDS
        self._timer.soon()
