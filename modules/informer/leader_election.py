"""Acquire, renew and release the Lease as `lease.py` decides. Writers read the expiry time synchronously."""

import asyncio
import logging
import math
import socket
import uuid
from collections.abc import Callable

import anyio
import msgspec

from beehive.api.objects.lease import Lease
from beehive.environment import Environment
from beehive.errors import UnavailableError
from modules.clients.kube.client import Client
from modules.clients.kube.responses import Reply, error_message, succeeded
from modules.informer import lease as election
from modules.informer.config import Config

_THIS_PROCESS = f"{socket.gethostname()}_{uuid.uuid4()}"
_log = logging.getLogger("beehive.informer")
_read = msgspec.json.Decoder(Lease).decode


class LeaderElector:
    """This process's participation in leader election."""

    def __init__(
        self, client: Client, config: Config, environment: Environment, on_change: Callable[[float], None]
    ) -> None:
        self.candidate = True
        """False during shutdown: the Lease is no longer acquired, but it is still renewed while held."""
        self.last_error = ""
        """Why the Lease cannot be read or written. Empty if there is no error."""
        self._client = client
        self._environment = environment
        self._on_change = on_change
        self._elect = config.leader_election
        self._state = election.ElectionState()
        self._settings = election.ElectionSettings(
            name=config.lease.name,
            namespace=config.namespace,
            identity=config.lease.identity or _THIS_PROCESS,
            duration=config.lease.duration,
            deadline=config.lease.renew_deadline,
            retry=config.lease.retry_period,
        )
        self._path = f"/apis/coordination.k8s.io/v1/namespaces/{config.namespace}/leases"

    def leader_until(self) -> float:
        """Return the event loop time at which leadership expires, or 0.0 if this process is not the leader."""
        return self._state.leader_until

    async def run(self, on_status: Callable[[], None]) -> None:
        """Take part in the election until cancelled. Call `on_status` whenever `last_error` changes."""
        while True:
            before = self.last_error
            if self._elect:
                await self._try_acquire_or_renew()
            else:
                await self._lead_without_election()
            if self.last_error != before:
                if self.last_error:
                    _log.warning("%s", self.last_error)
                else:
                    _log.info("the Lease is accessible again")
                on_status()
            await anyio.sleep(self._delay())

    async def release(self) -> None:
        """Release the Lease at shutdown so that another process can lead at once. Wait for at most one second."""
        leading = self._state.leader_until > 0
        self._lose("it is shutting down", logging.INFO)
        if leading and self._elect:
            try:
                with anyio.fail_after(1.0):
                    await self._clear_holder()
            except (UnavailableError, TimeoutError) as error:
                reason = error.reason if isinstance(error, UnavailableError) else "the request timed out"
                _log.warning("the Lease could not be released and will expire: %s", reason)

    async def _clear_holder(self) -> None:
        """Clear the Lease's holder if it is this process. Retry a conflict, which an interrupted renewal can cause."""
        while True:
            lease = self._state.lease
            if lease is None or lease.spec.holder_identity != self._settings.identity:
                return
            body = msgspec.json.encode(election.released(lease, self._environment.now()))
            reply = await self._client.replace(f"{self._path}/{self._settings.name}", body)
            if reply.status != 409:
                return
            await self._get_lease()

    async def _lead_without_election(self) -> None:
        self._state = election.ElectionState(leader_until=math.inf)
        self._publish()

    async def _try_acquire_or_renew(self) -> None:
        try:
            # The leader knows the Lease from its last write, so it renews without reading first.
            if not (self._state.leader_until and self._state.lease):
                await self._get_lease()
            await self._act(election.decide(self._state, self._settings, _clock(), self._environment.now()))
        except UnavailableError as error:
            self.last_error = f"the Lease {self._settings.namespace}/{self._settings.name}: {error.reason}"
            if self._state.leader_until and _clock() >= self._state.leader_until:
                self._lose(f"the Lease could not be renewed for {self._settings.deadline:g} s")

    async def _act(self, decision: election.Decision) -> None:
        match decision:
            case election.Acquire():
                if self.candidate:
                    await self._write(decision.lease)
            case election.Renew():
                await self._write(decision.lease)
            case election.Lost():
                self._lose(decision.reason)
            case election.Wait():
                pass

    async def _get_lease(self) -> None:
        reply = await self._client.get(f"{self._path}/{self._settings.name}", timeout=self._request_timeout())
        if reply.status == 404:
            self._state = election.observed(self._state, None, _clock())
        elif succeeded(reply):
            self._state = election.observed(self._state, _decoded(reply), _clock())
            self.last_error = ""
        else:
            raise self._describe_rejection(reply)

    async def _write(self, lease: Lease, retry: bool = True) -> None:
        """Create or replace the Lease, and lead if that succeeds.

        After a failure, read the Lease to learn whether leadership is lost. Raise UnavailableError if the failure was
        not a conflict and the Lease is unchanged, since no other candidate explains it then.
        """
        body = msgspec.json.encode(lease)
        sent = _clock()
        lease_before = self._state.lease
        if lease.metadata.resource_version:
            reply = await self._client.replace(
                f"{self._path}/{lease.metadata.name}", body, timeout=self._request_timeout()
            )
        else:
            reply = await self._client.create(self._path, body, timeout=self._request_timeout())
        if succeeded(reply):
            self.last_error = ""
            self._lead(_decoded(reply), sent)
            return

        await self._get_lease()  # the Lease may have been changed, taken over or deleted
        decision = election.decide(self._state, self._settings, _clock(), self._environment.now())
        if isinstance(decision, election.Lost):
            self._lose(decision.reason)
        elif isinstance(decision, election.Renew) and reply.status == 409 and retry:
            # An earlier renewal was applied but its response was lost. Retry now, because that timeout used most of the
            # leadership period and a delay would use the rest.
            await self._write(decision.lease, retry=False)
            return
        if reply.status != 409 and self._state.lease == lease_before:
            raise self._describe_rejection(reply)

    def _lead(self, lease: Lease, sent: float) -> None:
        """Start or extend leadership after a successful write that was sent at the time `sent`."""
        is_new_term = not self._state.leader_until
        self._state = election.acquired(self._state, lease, sent, _clock(), self._settings)
        if self._state.leader_until <= _clock():
            self._lose("the Lease was renewed too late")
            return
        if is_new_term:
            _log.info("this process became the leader as %s", self._settings.identity)
        self._publish()

    def _lose(self, reason: str, level: int = logging.WARNING) -> None:
        leading = self._state.leader_until > 0
        self._state = election.lost(self._state)
        if leading:
            _log.log(level, "this process is no longer the leader: %s", reason)
            self._publish()

    def _publish(self) -> None:
        self._on_change(self._state.leader_until)

    def _request_timeout(self) -> float:
        """Return a Lease call's timeout, which leaves time for a retry and never extends past the leadership expiry."""
        settings = self._settings
        timeout = max(1.0, settings.deadline * 0.4)
        if not self._state.leader_until:
            return timeout
        time_left = self._state.leader_until - _clock()
        return max(0.01, min(timeout, time_left))

    def _delay(self) -> float:
        """Return the seconds until the next attempt: the retry period with jitter, but not past the expiry."""
        leader_until = self._state.leader_until
        delay = self._settings.retry * (0.8 + 0.4 * self._environment.random())
        can_expire = 0 < leader_until < math.inf
        if not can_expire:
            return delay
        time_left = max(0.0, leader_until - _clock())
        return min(delay, time_left)

    def _describe_rejection(self, reply: Reply) -> UnavailableError:
        if reply.status == 404:
            namespace = self._settings.namespace
            return UnavailableError(f"there is no namespace {namespace}: kubectl create namespace {namespace}")
        hint = "; apply configs/rbac.yaml" if reply.status == 403 else ""
        return UnavailableError(error_message(reply) + hint)


def _decoded(reply: Reply) -> Lease:
    try:
        return _read(reply.body)
    except msgspec.MsgspecError as error:
        raise UnavailableError(f"the response cannot be decoded: {error}") from None


def _clock() -> float:
    return asyncio.get_running_loop().time()
