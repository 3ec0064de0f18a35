"""Keeps the node's certificate valid by renewing it, or by joining again with a token after it has expired."""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable
from itertools import product
from pathlib import Path

import anyio

from beehive.backoff import doubling
from beehive.documents import DocumentError, read_text
from beehive.environment import Environment, rfc3339
from beehive.errors import BeehiveError, RejectedError, UnavailableError
from modules.edgehub import identity, renewal
from modules.edgehub.config import Config
from modules.edgehub.identity import About
from modules.edgehub.renewal import Action, OtherCa

log = logging.getLogger(__name__)

_CHECK_INTERVAL = 60.0
"""The maximum interval between checks in seconds. It is short because the wall clock may jump."""
_FIRST_DELAY = 30.0
_MAX_DELAY = 3600.0


class CertificateRenewer:
    """The background task that renews the certificate. It calls `renewed` once a new one is on disk."""

    def __init__(
        self, config: Config, environment: Environment, counters: Counter[str], renewed: Callable[[], None]
    ) -> None:
        self.problem = ""
        """The current problem with the identity, or empty if there is none."""
        self.clock_is_ahead = False
        """Whether that problem is this host's clock."""
        self._config = config
        self._environment = environment
        self._counters = counters
        self._renewed = renewed
        self._directory = Path(config.identity)
        self._draw = environment.random()
        """This node's random number in [0, 1), which spreads the renewals of a fleet over time."""
        self._other_ca: OtherCa | None = None
        """The CA that the cloud has last announced. If it is not this node's CA, the certificate is renewed early."""
        self._changed = asyncio.Event()
        """Set when the cloud announces another CA, to end the pause between two checks."""
        self._offset: float | None = None
        """The offset from the loop's clock to the cloud's, set if the last certificate showed a wrong wall clock."""

    def _now(self) -> float:
        """Return the wall clock's time, or the estimated time of the cloud if this host's clock is wrong."""
        return self._environment.now() if self._offset is None else _steady() + self._offset

    def ca_announced(self, ca: str) -> None:
        """Record the CA digest that the cloud announced. An empty digest is ignored."""
        if ca and (self._other_ca is None or self._other_ca.digest != ca):
            self._other_ca = OtherCa(ca, self._now())
            self._changed.set()

    async def run(self) -> None:
        """Check the certificate periodically and renew it when due, with backoff on errors, until cancelled."""
        delays = doubling(_FIRST_DELAY, _MAX_DELAY)
        began = _steady()
        while True:
            try:
                about = identity.read(self._directory)
                action = renewal.decide(about, self._now(), self._draw, self._other_ca, _steady() - began)
                if action is not Action.WAIT:
                    await self._obtain_certificate(action, about)
                self.problem = ""
                self.clock_is_ahead = False
                pause = self._until_due()
                delays = doubling(_FIRST_DELAY, _MAX_DELAY)
            except BeehiveError as problem:
                self._log_failure(problem)
                pause = next(delays) * (0.5 + self._environment.random() / 2)
            await self._sleep(pause)

    def _until_due(self) -> float:
        """Return the seconds until the next check, which is sooner than usual if the renewal is due before it."""
        about = identity.read(self._directory)
        left = renewal.due(about, self._draw, self._other_ca) - self._now()
        return min(_CHECK_INTERVAL, max(0.05, left)) if about.ends else _CHECK_INTERVAL

    async def _sleep(self, seconds: float) -> None:
        self._changed.clear()
        with anyio.move_on_after(seconds):
            await self._changed.wait()

    def _log_failure(self, error: BeehiveError) -> None:
        if isinstance(error, identity.NotJoinedError):  # The connect loop already reports that.
            return
        if str(error) != self.problem:
            log.warning("%s", error)
        self.problem = str(error)
        self._counters["renewal_failures"] += 1

    async def _obtain_certificate(self, action: Action, about: About) -> None:
        """Renew or rejoin at each address of the hub until one succeeds. Raises UnavailableError if none does."""
        errors = []
        urls = renewal.places(self._config.cloud or about.cloud, self._config.servers)
        for method, url in product(self._methods_for(action), urls):
            try:
                await self._ask(method, url, about)
            except (RejectedError, UnavailableError) as problem:
                errors.append(str(problem))
            else:
                self._adopt(identity.read(self._directory))
                return

        # Every request has failed. If a wrong clock explains that, the check raises the more helpful error.
        await self._check_clock(about)
        why = "; ".join(dict.fromkeys(errors))
        raise UnavailableError(f"its certificate expires at {rfc3339(about.ends)} and cannot be renewed: {why}")

    def _methods_for(self, action: Action) -> list[Action]:
        """Return the ways of obtaining a certificate that the action stands for, in the order in which to try them."""
        if action is not Action.EITHER:
            return [action]
        if self._config.token_file:
            return [Action.RENEW, Action.JOIN]
        return [Action.RENEW]

    async def _check_clock(self, about: About) -> None:
        """Raise UnavailableError if the certificates look old because this host's clock is ahead."""
        from modules.edgehub import clock  # noqa: PLC0415 - an idle agent does not need it

        config = self._config
        self.clock_is_ahead = False
        for url in filter(None, renewal.places(config.cloud or about.cloud, config.servers)):
            _, context = identity.load(self._directory, ca_file=config.ca_file)
            if why := await clock.why_ahead(url, context, config.proxy, self._environment.now()):
                self.clock_is_ahead = True
                raise UnavailableError(why)

    def _adopt(self, new: About) -> None:
        """Check this host's clock against the new certificate, and announce the renewal."""
        self._counters["renewals"] += 1
        log.info("%s has a new certificate", new.node)
        # The next connection announces the cloud's CA again.
        self._offset = None
        self._other_ca = None

        # The certificate has just been issued, so it shows the cloud's time. If the wall clock disagrees, `_now` counts
        # on from the issue time instead. A clock that is ahead would otherwise cause one renewal after another.
        if renewal.is_wrong(self._environment.now(), new):
            self._offset = renewal.made_at(new) - _steady()
            log.warning("the clock of this host is wrong: the cloud's time is about %s", rfc3339(self._now()))
        self._renewed()

    async def _ask(self, action: Action, url: str, about: About) -> None:
        from modules.edgehub import join  # noqa: PLC0415 - loads cryptography only when it is needed

        config = self._config
        if action is Action.RENEW:
            _, context = identity.load(self._directory, self._environment.now(), config.ca_file)
            await join.renew(self._directory, url, join.Through(context, proxy=config.proxy))
        else:
            token = self._token(about)
            await join.join(url, token, about.node, self._directory, proxy=config.proxy, ca_file=config.ca_file)

    def _token(self, about: About) -> str:
        if not self._config.token_file:
            raise RejectedError(
                "by this host's clock, it has expired; run `beehive edge join` on this host, or set edgehub.tokenFile"
            )
        try:
            with Path(self._config.token_file).open("rb") as file:
                return read_text(file)
        except (OSError, DocumentError) as error:
            raise RejectedError(f"the token for {about.node} cannot be read: {error}") from None


def _steady() -> float:
    """Return the time of the event loop's monotonic clock."""
    return asyncio.get_running_loop().time()
