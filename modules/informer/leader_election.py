"""Acquire, renew and release the Lease as `lease.py` decides. Writers read the expiry time synchronously."""

import asyncio
import logging
import math
import socket
import uuid
from collections.abc import Callable

import msgspec

from beehive.api.lease import Lease
from beehive.environment import Environment
from beehive.errors import UnavailableError
from modules.informer import lease as rules
from modules.informer.client import Client
from modules.informer.config import Config
from modules.informer.responses import Reply, sentence, succeeded

_THIS_PROCESS = f"{socket.gethostname()}_{uuid.uuid4()}"
_log = logging.getLogger("beehive.informer")
_read = msgspec.json.Decoder(Lease).decode


class Leadership:
    """This process's participation in leader election."""

    def __init__(self, client: Client, config: Config, world: Environment, tell: Callable[[float], None]) -> None:
        self.candidate = True
        """False during shutdown: the Lease is no longer acquired, but it is still renewed while held."""
        self.trouble = ""
        """Why the Lease cannot be read or written. Empty if there is no error."""
        self._client = client
        self._world = world
        self._tell = tell
        self._elect = config.leader_election
        self._told = 0.0
        self._standing = rules.Standing()
        self._terms = rules.Terms(
            name=config.lease.name,
            namespace=config.namespace,
            identity=config.lease.identity or _THIS_PROCESS,
            duration=config.lease.duration,
            deadline=config.lease.renew_deadline,
            retry=config.lease.retry_period,
        )
        self._path = f"/apis/coordination.k8s.io/v1/namespaces/{config.namespace}/leases"

    def grant(self) -> float:
        """Return the event loop time at which leadership expires, or 0.0 if this process is not the leader."""
        return self._standing.grant

    async def run(self, on_trouble: Callable[[], None]) -> None:
        """Take part in the election until cancelled. Call `on_trouble` whenever `trouble` changes."""
        while True:
            before = self.trouble
            await (self._turn() if self._elect else self._lead_alone())
            if self.trouble != before:
                _log.warning("%s", self.trouble) if self.trouble else _log.info("the Lease is in order again")
                on_trouble()
            await asyncio.sleep(self._pause())

    async def release(self) -> None:
        """Release the Lease at shutdown so that another process can lead at once. Wait for at most one second."""
        leading = self._standing.grant > 0
        self._lose("this process ends", logging.INFO)
        if leading and self._elect:
            try:
                async with asyncio.timeout(1.0):
                    await self._give_back()
            except (UnavailableError, TimeoutError) as error:
                why = error.reason if isinstance(error, UnavailableError) else "no answer in time"
                _log.warning("the Lease could not be released and will run out: %s", why)

    async def _give_back(self) -> None:
        """Clear the Lease's holder if it is this process. Retry a conflict, which an interrupted renewal can cause."""
        while (lease := self._standing.lease) and lease.spec.holder_identity == self._terms.identity:
            body = msgspec.json.encode(rules.released(lease, self._world.now()))
            if (await self._client.replace(f"{self._path}/{self._terms.name}", body)).status != 409:
                return
            await self._look()

    async def _lead_alone(self) -> None:
        self._standing = rules.Standing(grant=math.inf)
        self._publish()

    async def _turn(self) -> None:
        try:
            if not (self._standing.grant and self._standing.lease):
                await self._look()
            await self._act(rules.decide(self._standing, self._terms, _clock(), self._world.now()))
        except UnavailableError as error:
            self.trouble = f"the Lease {self._terms.namespace}/{self._terms.name}: {error.reason}"
            if self._standing.grant and _clock() >= self._standing.grant:
                self._lose(f"it could not be renewed for {self._terms.deadline:g} s")

    async def _act(self, decision: rules.Decision) -> None:
        match decision:
            case rules.Acquire():
                if self.candidate:
                    await self._write(decision.lease)
            case rules.Renew():
                await self._write(decision.lease)
            case rules.Lost():
                self._lose(decision.why)
            case rules.Wait():
                pass

    async def _look(self) -> None:
        reply = await self._client.get(f"{self._path}/{self._terms.name}", timeout=self._patience())
        if reply.status == 404:
            self._standing = rules.seen(self._standing, None, _clock())
        elif succeeded(reply):
            self._standing = rules.seen(self._standing, _decoded(reply), _clock())
            self.trouble = ""
        else:
            raise self._refused(reply)

    async def _write(self, lease: Lease, again: bool = True) -> None:
        body, sent, lease_before = msgspec.json.encode(lease), _clock(), self._standing.lease
        if lease.metadata.resource_version:
            reply = await self._client.replace(f"{self._path}/{lease.metadata.name}", body, timeout=self._patience())
        else:
            reply = await self._client.create(self._path, body, timeout=self._patience())
        if succeeded(reply):
            self.trouble = ""
            self._lead(_decoded(reply), sent)
            return
        await self._look()  # the Lease may have been changed, taken over or deleted
        decision = rules.decide(self._standing, self._terms, _clock(), self._world.now())
        if isinstance(decision, rules.Lost):
            self._lose(decision.why)
        elif isinstance(decision, rules.Renew) and reply.status == 409 and again:
            # An earlier renewal was applied but its response was lost. Retry now, because that timeout used most of the
            # leadership period and a delay would use the rest.
            await self._write(decision.lease, again=False)
            return
        if reply.status != 409 and self._standing.lease == lease_before:
            raise self._refused(reply)

    def _lead(self, lease: Lease, sent: float) -> None:
        first = not self._standing.grant
        self._standing = rules.granted(self._standing, lease, sent, _clock(), self._terms)
        if self._standing.grant <= _clock():
            self._lose("its renewal came too late")
            return
        if first:
            _log.info("this process leads as %s", self._terms.identity)
        self._publish()

    def _lose(self, why: str, level: int = logging.WARNING) -> None:
        leading = self._standing.grant > 0
        self._standing = rules.lost(self._standing)
        if leading:
            _log.log(level, "this process leads no more: %s", why)
            self._publish()

    def _publish(self) -> None:
        self._tell(self._standing.grant)

    def _patience(self) -> float:
        """Return a Lease call's timeout, which leaves time for a retry and never extends past the leadership expiry."""
        terms = self._terms
        patience = max(1.0, terms.deadline * 0.4)
        return max(0.01, min(patience, self._standing.grant - _clock())) if self._standing.grant else patience

    def _pause(self) -> float:
        grant = self._standing.grant
        pause = self._terms.retry * (0.8 + 0.4 * self._world.random())
        return min(pause, max(0.0, grant - _clock())) if 0 < grant < math.inf else pause

    def _refused(self, reply: Reply) -> UnavailableError:
        if reply.status == 404:
            namespace = self._terms.namespace
            return UnavailableError(f"there is no namespace {namespace}: kubectl create namespace {namespace}")
        hint = "; apply configs/rbac.yaml" if reply.status == 403 else ""
        return UnavailableError(sentence(reply) + hint)


def _decoded(reply: Reply) -> Lease:
    try:
        return _read(reply.body)
    except msgspec.MsgspecError as error:
        raise UnavailableError(f"it cannot be read: {error}") from None


def _clock() -> float:
    return asyncio.get_running_loop().time()
