"""Who gets a certificate: by a join token, or by the one that the same node has (spec/kubeedge.md 5.8, 5.10)."""

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

from msgspec import Struct

from beehive.environment import Environment
from beehive.errors import RejectedError, UnavailableError
from modules.cloudhub import identity, pki, tokens
from modules.cloudhub.cert_store import CertStore
from modules.cloudhub.secret_store import SecretStore

log = logging.getLogger(__name__)

_REMEMBERED = 1.0
"""Seconds for which tokens are refused by what was read last, unless the Secret is said to have changed."""

Say = Callable[[str, str], None]
"""Logs a sentence about somebody, at most once a minute about each."""


class Applicant(Struct, frozen=True):
    """Who asks for a certificate, as far as it has said before its signing request."""

    node: str
    """The name that it wants to have."""
    authorization: str = ""
    """The header with its token."""
    certificate: Mapping[str, Any] | None = None
    """The one that it has, verified, as `ssl` decodes it."""
    address: str = ""
    """Where it is, which is all that is known of who has no certificate."""


class Issued(Struct, frozen=True):
    """A certificate in DER, or a status and a sentence."""

    certificate: bytes = b""
    status: int = 200
    text: str = ""


class Enrolment:
    """Signs what the caller may be, and nothing else."""

    def __init__(
        self,
        vault: SecretStore,
        keyring: CertStore,
        world: Environment,
        lifetime: float,
        counters: Counter[str],
        say: Say,
    ) -> None:
        self._keyring = keyring
        self._world = world
        self._vault = vault
        self._lifetime = lifetime
        self._counters = counters
        self._say = say
        self._one_at_a_time = asyncio.Lock()
        """Token uses are counted by compare and swap: we need not race against ourselves."""
        self._book: tokens.TokenList | None = None
        self._book_until = 0.0

    def tokens_changed(self) -> None:
        """What was read last refuses nobody any more."""
        self._book_until = 0.0

    def turn_away(self, who: Applicant) -> Issued | None:
        """The answer to who shows neither token nor certificate: its signing request is not waited for."""
        if who.certificate:
            return None
        try:
            tokens.bearer(who.authorization)
        except RejectedError as refusal:
            return self._refuse(401, who, refusal.reason)
        return None

    async def edge(self, who: Applicant, csr: bytes) -> Issued:
        """The answer to `GET /edge.crt`."""
        node = who.node
        try:
            identity.common_name(node)
            use = tokens.Use(node, pki.fingerprint(csr))
        except RejectedError as refusal:
            return self._refuse(400, who, f"failed to sign certs for edgenode {node[:60]}, err: {refusal}")
        try:
            if who.certificate and not who.authorization:
                self._same_node(who.certificate, node)
            else:
                await self._redeem(tokens.bearer(who.authorization), use)
        except RejectedError as refusal:
            return self._refuse(401, who, refusal.reason)
        except UnavailableError as trouble:
            return self._refuse(503, who, f"the token cannot be looked at now: {trouble}")
        self._counters["certificates"] += 1
        log.info("node %s has a new certificate", node)
        authority = self._keyring.authority
        assert authority is not None
        begins = self._keyring.revocations.not_before(node)
        return Issued(pki.sign_node(authority.ca, csr, node, self._world.now(), self._lifetime, begins))

    def _same_node(self, certificate: Mapping[str, Any], node: str) -> None:
        try:
            identity.check_claim(self._keyring.holder(certificate).node, node)
        except RejectedError as refusal:
            raise RejectedError(f"failed to verify the certificate for edgenode: {node}, err: {refusal}") from None

    async def _redeem(self, text: str, use: tokens.Use) -> None:
        """Raises RejectedError for a token that is not good, UnavailableError when nobody can say, whatever the
        reason.
        """
        no: list[RejectedError] = []

        def change(data: Mapping[str, bytes]) -> dict[str, bytes] | None:
            no.clear()
            now, book = self._world.now(), tokens.read(data)
            self._book, self._book_until = book, asyncio.get_running_loop().time() + _REMEMBERED
            try:
                noted = tokens.redeem(book, text, use, now, self._keyring.revocations.not_before(use.node))
            except RejectedError as refusal:
                no.append(refusal)
                return None
            return None if noted is book else tokens.write(noted, now)

        self._screen(text, use)
        async with self._one_at_a_time:
            self._screen(text, use)  # by what was read while it waited
            try:
                await self._vault.update(self._vault.names.tokens, change)
            except RejectedError as trouble:
                raise UnavailableError(trouble.reason) from None
        if no:
            raise no[0]

    def _screen(self, text: str, use: tokens.Use) -> None:
        """Raises RejectedError where the API server need not be asked: anybody can send tokens. It lets nobody in."""
        if asyncio.get_running_loop().time() < self._book_until:
            with contextlib.suppress(tokens.UnlistedTokenError):
                tokens.redeem(self._book, text, use, self._world.now(), self._keyring.revocations.not_before(use.node))

    def _refuse(self, status: int, who: Applicant, text: str) -> Issued:
        self._counters[f"enrolment_{status}"] += 1
        whom = identity.subject_of(who.certificate) if who.certificate else who.address
        self._say(f"certificate {whom}", f"a certificate for node {who.node[:60]!r} was refused ({status}): {text}")
        return Issued(b"", status, text)
