"""Access the hub's Secrets through the informer. Compare-and-swap ensures that concurrent replicas create each once."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from beehive.errors import PeerFailedError, RejectedError, RequestTimeoutError, UnavailableError
from beehive.message import Request
from beehive.messages.kubernetes import GetSecret, Patched, PutSecret, Rejected, Unreachable
from modules.cloudhub import pki, revocations
from modules.cloudhub.config import Secrets
from modules.cloudhub.pki import Authority, Pair
from modules.cloudhub.revocations import Revocations

Ask = Callable[[Request[Any]], Awaitable[Any]]
Change = Callable[[Mapping[str, bytes]], dict[str, bytes] | None]
"""A function from a Secret's data to its new data, or to None for no change. It is called again after a conflict."""

_MAX_CONFLICTS = 20


class SecretStore:
    """The reader and writer of the hub's Secrets.

    Every method raises UnavailableError if the API server is unreachable, and RejectedError if the server rejects a
    write or a Secret's content is invalid.
    """

    def __init__(self, ask: Ask, names: Secrets) -> None:
        self._ask = ask
        self.names = names

    async def authority(self, now: float) -> Authority:
        """Return the CA, creating it if there is none."""

        def change(data: Mapping[str, bytes]) -> dict[str, bytes] | None:
            if "cadata" in data or "cakeydata" in data:
                return None
            made = pki.make_ca(now)
            return {**data, "cadata": made.certificate, "cakeydata": made.key}

        data = await self.update(self.names.ca, change)
        return self._authority(data)

    async def change_authority(self, change: Callable[[Authority], Authority]) -> Authority:
        """Replace the CA with the result of `change`, such as `pki.rotate`. Raise RejectedError if there is no CA."""

        def changed(data: Mapping[str, bytes]) -> dict[str, bytes]:
            made = change(self._authority(data))
            rest = {"trusted": b"".join(made.trusted), "crosses": b"".join(made.crosses)}
            return {**data, "cadata": made.ca.certificate, "cakeydata": made.ca.key, **rest}

        return self._authority(await self.update(self.names.ca, changed))

    def _authority(self, data: Mapping[str, bytes]) -> Authority:
        ca = Pair(data.get("cadata", b""), data.get("cakeydata", b""))
        try:
            pki.check_ca(ca)
            rest = [pki.split(data.get(key, b"")) for key in ("trusted", "crosses")]
        except RejectedError as error:
            raise RejectedError(f"the Secret {self.names.ca} holds no usable CA: {error}") from None
        return Authority(ca, *rest)

    async def revocations(self) -> Revocations:
        """Return the revocation list."""
        return revocations.read(await self.update(self.names.revoked, lambda _: None))

    async def server(self, ca: Pair, advertised: tuple[str, ...], now: float) -> Pair:
        """Return the hub's certificate, reissuing it if it does not cover these names or is close to expiry."""

        def pair(data: Mapping[str, bytes]) -> Pair:
            return Pair(data.get("cloudcoredata", b""), data.get("cloudcorekeydata", b""))

        def change(data: Mapping[str, bytes]) -> dict[str, bytes] | None:
            if pki.is_good_server(ca, pair(data), advertised, now):
                return None
            made = pki.make_server(ca, advertised, now)
            return {**data, "cloudcoredata": made.certificate, "cloudcorekeydata": made.key}

        return pair(await self.update(self.names.server, change))

    async def update(self, name: str, change: Change) -> Mapping[str, bytes]:
        """Apply `change` to a Secret, retrying on conflicts, and return the data that is stored in the end."""
        for _ in range(_MAX_CONFLICTS):
            found = await self._asked(GetSecret(name=name))
            if isinstance(found, Unreachable):
                raise UnavailableError(found.reason)
            wanted = change(found.data)
            if wanted is None:
                data: Mapping[str, bytes] = found.data
                return data
            answer = await self._asked(PutSecret(name=name, data=wanted, resource_version=found.resource_version))
            if isinstance(answer, Patched):
                return wanted
            if isinstance(answer, Unreachable):
                raise UnavailableError(answer.reason)
            if isinstance(answer, Rejected):
                raise RejectedError(f"the API server refuses to write the Secret {name}: {answer.reason}")
        raise UnavailableError(f"the Secret {name} changes too often")

    async def _asked(self, request: Request[Any]) -> Any:
        try:
            return await self._ask(request)
        except (RequestTimeoutError, PeerFailedError) as error:
            raise UnavailableError(str(error)) from None
