"""PkiAdmin's operations on tokens, revocations and the CA, against in-memory Secrets with compare-and-swap."""

from typing import Any

import pytest

from beehive.environment import Environment
from beehive.errors import RejectedError
from beehive.messages.kubernetes import PutSecret
from beehive_cli.token.pki_admin import PkiAdmin
from modules.cloudhub.config import Secrets as Names
from modules.cloudhub.credentials import pki, tokens
from modules.cloudhub.credentials.secret_store import SecretStore
from modules.cloudhub.credentials.tokens import Use
from tests.support.hub.loopback import Secrets

NOW = 1_800_000_000.0


def admin(secrets: Secrets) -> PkiAdmin:
    async def ask(request: Any) -> Any:
        return secrets.put(request) if isinstance(request, PutSecret) else secrets.get(request)

    numbers = iter(range(1000))
    return PkiAdmin(SecretStore(ask, Names()), Environment(now=lambda: NOW, new_id=lambda: f"id-{next(numbers)}"))


def book(secrets: Secrets) -> tokens.TokenList:
    found = tokens.read(secrets.stored["beehive-tokens"][1])
    assert found is not None
    return found


async def test_token_is_valid_until_revoked_and_is_not_stored() -> None:
    secrets = Secrets()
    ours = admin(secrets)
    text = await ours.create("edge-a", 1, 3600.0)
    jwt = text.partition(".")[2]
    assert tokens.redeem(book(secrets), jwt, Use("edge-a", "key"), NOW) is not None
    assert jwt not in str(secrets.stored)
    (known,) = await ours.all()
    assert (known.id, known.node, known.uses, known.expires) == ("id-0", "edge-a", 1, NOW + 3600)
    await ours.revoke(known.id)
    with pytest.raises(RejectedError, match="the token was revoked"):
        tokens.redeem(book(secrets), jwt, Use("edge-a", "key"), NOW)
    with pytest.raises(RejectedError, match="there is no join token 'id-0'"):
        await ours.revoke("id-0")


@pytest.mark.parametrize(
    ("node", "lifetime", "message"),
    [("Bad Name", 60.0, "is not a valid node name"), ("a" * 254, 60.0, "at most 253"),
     ("edge-a", 0.0, "at least one second"), ("", -5.0, "at least one second")],
)  # fmt: skip
async def test_unusable_token_is_rejected(node: str, lifetime: float, message: str) -> None:
    secrets = Secrets()
    with pytest.raises(RejectedError, match=message):
        await admin(secrets).create(node, 1, lifetime)
    assert secrets.stored == {}


async def test_revoke_without_tokens_suggests_create() -> None:
    with pytest.raises(RejectedError, match="beehive token create"):
        await admin(Secrets()).revoke("x")
    assert await admin(Secrets()).all() == ()


async def test_node_revocations_accumulate_with_reasons() -> None:
    secrets = Secrets()
    ours = admin(secrets)
    assert await ours.revoked() == ()
    await ours.revoke_node("edge-b", "stolen")
    await ours.revoke_node("edge-a", "")
    assert [(one.node, one.before, one.reason) for one in await ours.revoked()] == [
        ("edge-a", NOW + 1, ""),
        ("edge-b", NOW + 1, "stolen"),
    ]
    with pytest.raises(RejectedError, match="is not a valid node name"):
        await ours.revoke_node("Edge_A", "")


async def test_corrupt_revocation_list_is_not_overwritten() -> None:
    secrets = Secrets()
    secrets.write("beehive-revoked", {"revoked": b"{"})
    with pytest.raises(RejectedError, match="cannot be read"):
        await admin(secrets).revoke_node("edge-a", "")
    assert secrets.stored["beehive-revoked"][1] == {"revoked": b"{"}


async def test_retire_drops_all_earlier_cas() -> None:
    secrets = Secrets()
    ours = admin(secrets)
    first = (await ours.authority()).ca
    second = (await ours.rotate()).ca
    made = await ours.rotate()
    assert made.trusted == (second.certificate, first.certificate)
    assert len(made.crosses) == 2
    assert await ours.authority() == made
    for pair in (first, second, made.ca):
        pki.check_ca(pair)
    assert await ours.retire() == pki.Authority(made.ca)
    with pytest.raises(RejectedError, match="there is no earlier CA to retire"):
        await ours.retire()
    assert await ours.authority() == pki.Authority(made.ca)
